"""Results and event files of earlier releases give the same timeline as today's."""

from __future__ import annotations

import json

import pytest

from sage_results.recording.recording import Operation, build_recording
from sage_results.recording.run import RECORDINGS_FILE_NAME, RUN_FILE_NAME, RecordedTest, Run
from sage_results.recording.verdict import Outcome

FAULT = {"fault": "f", "kind": "raylet killed", "targets": ["a"]}


def record(directory, times, end_event="interrupted"):
    events_by_file = {
        "journal": [
            {"monotonic": 1, "event": "begin", "operation": "start"},
            {"monotonic": 2, "event": end_event, "operation": "start"},
        ],
        "faults": [
            {"monotonic": 3, "event": "inject", **FAULT},
            {"monotonic": 5, "event": "effective", **FAULT, **times},
        ],
    }
    for name, events in events_by_file.items():
        (directory / name).write_text("\n".join(map(json.dumps, events)))
    return build_recording(0, 10, journal_path=directory / "journal", fault_log_path=directory / "faults")


@pytest.mark.parametrize("keys", [["acted"], ["acted", "injected_at"], ["injected_at"]])
def test_the_time_of_an_injection_is_read_under_either_name(tmp_path, keys):
    [fault] = record(tmp_path, {key: {"a": 4} for key in keys}).faults
    assert fault.injected_at == {"a": 4}


def test_a_torn_operation_has_ended(tmp_path):
    assert record(tmp_path, {}, "torn").operations == (Operation("start", 1, 2),)


@pytest.mark.parametrize("key", ["struck", "injected_at"])
def test_a_run_is_read_from_its_recordings_alone(tmp_path, key):
    recording = record(tmp_path, {"injected_at": {"a": 4}})
    tests = [RecordedTest.from_recording(name, "Suite", Outcome.PASSED, "", recording) for name in ("One", "Two")]
    path = tmp_path / RECORDINGS_FILE_NAME
    Run("Suite", "t", tests, {"start": [1.5]}).write(path)
    (tmp_path / RUN_FILE_NAME).unlink()
    path.write_text(path.read_text().replace("injected_at", key))
    run = Run.read(tmp_path)
    first, second = (test.recording for test in run.tests)
    assert (first.faults, first.operations) == (recording.faults, recording.operations)
    assert (second.begin, second.faults[0].injected_at) == (10, {"a": 14})
    assert (run.count_tests(Outcome.PASSED), run.measures) == (2, {"start": [1.5]})


@pytest.mark.parametrize("text", ["[]", '{"results": [{}]}'])
def test_incomplete_recordings_are_refused(tmp_path, text):
    (tmp_path / RECORDINGS_FILE_NAME).write_text(text)
    with pytest.raises(ValueError, match="not a complete recording"):
        Run.read(tmp_path)
