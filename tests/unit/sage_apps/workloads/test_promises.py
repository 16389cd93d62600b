"""What a suite may ask of work, and how it is judged by that."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path

import pytest

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.judge.promise import Promise
from sage_harness.vocabulary.workload import Workload, list_workload_names
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError
from tests.support.histories import Written, begun


@pytest.mark.parametrize(
    ("text", "promise"),
    [
        ("lose nothing", Promise("lose nothing")),
        ("Fail As Documented", Promise("fail as documented")),
        ("be right", Promise("be right")),
        ("answer at least 99.90%", Promise("answer at least 99.9 %", percent=99.9)),
        ("stall at most 1 min 30 s", Promise("stall at most 90 s", timedelta(seconds=90))),
    ],
)
def test_a_promise_is_read_and_written_alike(text: str, promise: Promise) -> None:
    assert Promise.parse(text) == promise
    assert Promise.parse(str(promise)) == promise


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("loose nothing", "did you mean 'lose nothing'"),
        ("stall at most ten", "invalid duration 'ten'"),
        ("answer at least 101 %", "unknown promise"),
        ("", "Promises are: be right, lose nothing, fail as documented, .*stall at most 10 s"),
    ],
)
def test_what_is_no_promise_is_reported_with_what_is(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        Promise.parse(text)


def asked(written: Written, *promises: str) -> history.History:
    return Written([*written.events, history.make_promises_event(100, promises)]).as_history()


def test_what_ray_may_execute_again_has_to_be_answered() -> None:
    written = begun(20)
    written.add(103, "failed", request=written.ask(100, 102), error="NodeDiedError", by_ray=True, said="gone")
    assert evaluate_history(asked(written, "fail as documented")).violations == []
    (broken,) = evaluate_history(asked(written, "lose nothing")).violations
    assert broken.message == "tasks 100 was lost: NodeDiedError gone"


def test_what_ray_may_not_execute_again_may_fail_by_an_error_of_rays() -> None:
    written = begun(20)
    written.add(103, "failed", request=written.ask(100, 102, again=False), error="NodeDiedError", by_ray=True)
    assert evaluate_history(asked(written, "lose nothing", "fail as documented")).violations == []


def test_an_error_that_is_not_rays_and_no_answer_at_all_are_not_as_documented() -> None:
    written = begun(20)
    written.add(103, "failed", request=written.ask(100, 102, again=False), error="KeyError", by_ray=False, said="'x'")
    written.ask(101, 102, again=False)
    assert [broken.message for broken in evaluate_history(asked(written, "fail as documented")).violations] == [
        "tasks 100 failed by KeyError, which is not a Ray error: 'x'",
        "tasks 101 had no answer after 1 s, and no error",
    ]


def test_a_share_of_answers_counts_whatever_became_of_the_rest() -> None:
    written = begun(20)
    written.add(103, "failed", request=written.ask(100, 102, again=False), error="NodeDiedError", by_ray=True)
    assert evaluate_history(asked(written, "answer at least 95 %")).violations == []
    (broken,) = evaluate_history(asked(written, "answer at least 99 %")).violations
    assert broken.message == "tasks answered 20 of 21 requests, should be 99 % at least; 1 ended with: NodeDiedError"


def test_a_stall_over_the_limit_names_the_operation_that_waited() -> None:
    written = begun(20)
    written.answer(written.ask(100, 101.5), 106.5, None)
    with pytest.raises(AssertionError, match=r"tasks stalled for 5.0 s, from 1.5 s on, should be 3 s at most\n"):
        evaluate_history(asked(written, "stall at most 3 s")).raise_unless_passed()
    evaluate_history(asked(written, "stall at most 6 s")).raise_unless_passed()


@pytest.mark.parametrize(
    ("target", "at", "said"),
    [
        ("worker-9", 101.0, "nothing of the work ran on worker-9 before 'isolated' was injected there"),
        ("worker-1", 104.0, "no request ran while 'isolated' lasted"),
    ],
)
def test_a_fault_that_met_no_work_proves_nothing(target: str, at: float, said: str) -> None:
    written = begun(20)
    written.events.append(history.fault_to_event(Fault("", "isolated", (target,), at, healed=at + 1)))
    with pytest.raises(InconclusiveError, match=said):
        evaluate_history(written.as_history()).raise_unless_passed()


def test_a_history_is_judged_again_from_its_file(tmp_path: Path) -> None:
    written = begun(20)
    written.ask(100, 101)
    written.events.append(history.make_promises_event(100, ["lose nothing"]))
    history.write_history(tmp_path / "history.jsonl", written.whole())
    assert history.read_history(tmp_path / "history.jsonl") == written.as_history()
    (tmp_path / "empty.jsonl").write_text("")
    with pytest.raises(ValueError, match=r"empty\.jsonl is not a workload history"):
        history.read_history(tmp_path / "empty.jsonl")


def test_a_failure_ends_with_the_row_that_has_it_again() -> None:
    written = begun(20)
    written.ask(100, 101)
    row = ["reboot", "worker-2", "0 s", "tasks", "lose nothing", "during=restart --rolling", "when=4.7 s"]
    written.events += [history.make_promises_event(100, ["lose nothing"]), history.make_replay_event(101, row)]
    said = evaluate_history(written.as_history()).format_violations().splitlines()
    assert said[-2:] == ["to reproduce it:", f"    {'    '.join(row)}"]


def test_workloads_are_named_alone_or_together() -> None:
    assert [path.name for path in Workload.parse("Named Actor, tasks").programs] == ["named_actor.py", "tasks.py"]
    assert all(path.is_file() for path in Workload.parse(", ".join(list_workload_names())).programs)
    with pytest.raises(ValueError, match=r"unknown workload 'task'; did you mean 'tasks'\? Workloads are: actors, "):
        Workload.parse("objects, task")


def test_a_fault_that_ends_the_workloads_own_driver_is_not_the_clusters_failure() -> None:
    written = begun(20)
    written.to_its_end = False
    written.events.append(history.fault_to_event(Fault("", "power cut", ("head",), 101.0, healed=105.0)))
    with pytest.raises(InconclusiveError, match="ended the workload's own driver"):
        evaluate_history(written.as_history()).raise_unless_passed()
