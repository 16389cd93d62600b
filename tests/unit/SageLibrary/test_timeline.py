"""The timeline is a well-formed picture with a lane for each node."""

from __future__ import annotations

import threading
import time
from itertools import pairwise
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from sage_cluster import NodeState
from sage_harness.observers.timeline import Timeline
from sage_lab import Lab
from sage_lab.faults import events
from sage_results.recording.recording import FaultTimeLimits
from sage_results.report.colours import classify_node_state
from SageLibrary import SageLibrary
from SageLibrary.listeners.recorder import RunRecorder
from tests.support.pages import bars, hints, place


def picture(timeline: Timeline) -> ET.Element:
    return ET.fromstring(timeline.render_html_chart())


def lanes(root: ET.Element) -> dict[str, list[ET.Element]]:
    """The bars of each node, by the node's name in their hints."""
    found: dict[str, list[ET.Element]] = {}
    for bar in bars(root):
        found.setdefault((bar.get("title") or "").partition(":")[0], []).append(bar)
    return found


def test_nothing_seen_is_no_picture() -> None:
    timeline = Timeline()
    timeline.add_marker("a test")
    assert timeline.render_html_chart() == ""


def test_each_node_has_one_lane_of_its_own_with_its_states_in_order() -> None:
    timeline = Timeline()
    for node, state in [("head", "starting"), ("w1", "starting"), ("head", "running"), ("w1", "hung")]:
        timeline.record_node_state(node, state)
    found = lanes(picture(timeline))
    assert list(found) == ["head", "w1"]
    assert [bar.get("class") for bar in found["head"]] == ["bar busy", "bar good"]
    assert [bar.text for bar in found["w1"]][-2:] == ["starting", "hung"]


def test_a_state_lasts_until_the_next() -> None:
    timeline = Timeline()
    for state in ("starting", "running", "stopped"):
        timeline.record_node_state("head", state)
        threading.Event().wait(0.03)
    places = [place(bar) for bar in lanes(picture(timeline))["head"]]
    assert places[0][0] == 0
    for (left, width), (following, _) in pairwise([*places, (100.0, 0.0)]):
        assert left + width == pytest.approx(following, abs=0.02)


@pytest.mark.parametrize("state", [s.value for s in NodeState])
def test_every_state_of_a_node_has_a_meaning(state: str) -> None:
    assert classify_node_state(state) != "unknown"


def test_an_unknown_message_is_drawn_as_a_step() -> None:
    timeline = Timeline()
    timeline.record_node_state("head", "upside down")
    root = picture(timeline)
    (bar,) = lanes(root)["head"]
    assert (bar.get("class"), bar.text) == ("bar step", "upside down")


def test_tests_are_marked_in_order() -> None:
    timeline = Timeline()
    timeline.add_marker("first")
    timeline.record_node_state("head", "running")
    timeline.add_marker("second")
    marks = bars(picture(timeline), "mark")
    assert [hint.partition(",")[0] for hint in hints(marks)] == ["first", "second"]
    assert [mark.text for mark in marks] == ["1", "2"]


def test_clearing_begins_anew() -> None:
    timeline = Timeline()
    timeline.record_node_state("head", "running")
    timeline.add_marker("x")
    timeline.clear()
    timeline.record_node_state("w1", "stopped")
    root = picture(timeline)
    assert list(lanes(root)) == ["w1"]
    assert not bars(root, "mark")


def test_the_clock_starts_with_the_suite_and_again_with_each_test() -> None:
    timeline = Timeline()
    recorder = RunRecorder(timeline)
    for name in ("of the first suite", "of the second suite"):
        before = time.monotonic()
        timeline.clear()
        cleared = timeline.test_start_time
        recorder.start_test(name, "Robot")
        began = timeline.test_start_time
        assert before <= cleared < began
        timeline.clear()  # a test may bring the lab up itself
        assert timeline.test_start_time == began
        assert recorder.end_test(name, "Robot", "PASS", "", None).recording.begin == began


def test_sights_from_many_threads_are_all_kept() -> None:
    timeline = Timeline()

    def record(number: int) -> None:
        for state in range(50):
            timeline.record_node_state(f"n{number}", str(state))

    threads = [threading.Thread(target=record, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    seen = {
        name: [bar for bar in those if bar.text != "not observed"] for name, those in lanes(picture(timeline)).items()
    }
    assert {name: len(those) for name, those in seen.items()} == {f"n{n}": 50 for n in range(8)}


def test_a_fault_has_the_limits_of_its_row_and_whether_it_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    library = SageLibrary()
    timeline = library.context.timeline

    def up(*_: object, **__: object) -> Lab:
        timeline.record_fault_time_limits("late", max_detection_seconds=3, max_repair_seconds=4)
        raise AssertionError("it was noticed after 9 s")

    monkeypatch.setenv("SAGE_LAB", "never-built")  # a running lab would be attached instead
    monkeypatch.setattr(Lab, "up", up)
    for fault in ("in time", "late", "unasked"):
        events.append_fault_event(tmp_path, "inject", fault, "isolated", ("w1",))
    timeline.record_fault_time_limits("in time", max_detection_seconds=1, max_repair_seconds=2)
    with pytest.raises(AssertionError, match="9 s"):
        library.run_keyword("bring_the_lab_up", [2])
    recording = timeline.get_recording(start_time=0, fault_log_path=tmp_path / "faults.jsonl")
    assert {fault.id: fault.limits for fault in recording.faults} == {
        "in time": FaultTimeLimits(1, 2),
        "late": FaultTimeLimits(3, 4, failed=True),
        "unasked": None,
    }
