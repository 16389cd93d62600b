"""A fault waits for its moment in an operation that runs beside the suite."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from sage_lab import Completed
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.arguments.moment import Moment
from SageLibrary.context import Context
from SageLibrary.steps import moments
from SageLibrary.steps.moments import TriggerWaiter


class Operation:
    """An operation that says one thing more each time that it is asked."""

    def __init__(self, _: Context) -> None:
        self.known: list[str] = []

    def start(self, *words: str) -> None:
        self.known.append(" ".join(words))

    def read_progress_output(self) -> str:
        self.known.append(f"worker-{len(self.known)}: draining")
        return "\n".join(self.known)

    def await_last_result(self, _: object) -> None:
        self.known.append("let end")

    def kill_all(self) -> None:
        self.known.append("ended")


class Logs:
    """A lab of one node, whose logs have this many lines with the text, look by look."""

    def __init__(self) -> None:
        self.nodes = [SimpleNamespace(name="head")]
        self.lines = ["2", "2", "2", "3"]
        self.looks = 0

    def run(self, _: str, argv: list[str]) -> Completed:
        self.looks += 1
        assert "/tmp/ray_head/session_latest" in argv[-1]
        return Completed(tuple(argv), 0, self.lines[self.looks - 1], "")


@pytest.fixture
def found(monkeypatch: pytest.MonkeyPatch) -> TriggerWaiter:
    monkeypatch.setattr(moments, "BackgroundOperations", Operation)
    monkeypatch.setattr(moments, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(moments, "TRIGGER_TIMEOUT_SECONDS", 0.2)
    context = SimpleNamespace(lab=Logs(), ray_directory=lambda node: f"/tmp/ray_{node}")
    return TriggerWaiter(cast("Context", context))


def test_the_fault_comes_when_the_operation_is_at_the_node_and_the_operation_ends(found: TriggerWaiter) -> None:
    operation = cast("Operation", found._operations)
    with found.wait_for_trigger("restart --rolling", Moment.parse("worker-3 is draining")):
        assert operation.known == ["restart --rolling", *(f"worker-{n}: draining" for n in (1, 2, 3))]
    assert operation.known[-2:] == ["let end", "ended"]


def test_the_fault_comes_when_a_log_has_a_line_more_with_the_text(found: TriggerWaiter) -> None:
    with found.wait_for_trigger("", Moment.parse("log says 'to be draining'")):
        assert cast("Logs", found.context.lab).looks == 4


def test_old_logs_that_a_restart_removes_do_not_hide_the_new_line(found: TriggerWaiter) -> None:
    logs = cast("Logs", found.context.lab)
    logs.lines = ["2", "2", "0", "1"]
    with found.wait_for_trigger("restart", Moment.parse("log says 'to be draining'")):
        assert logs.looks == 4


def test_a_moment_that_does_not_come_proves_nothing(found: TriggerWaiter) -> None:
    with (
        pytest.raises(InconclusiveError, match="'worker-1 is sleeping' did not come within"),
        found.wait_for_trigger("start", Moment.parse("worker-1 is sleeping")),
    ):
        pytest.fail("the fault came")
    assert cast("Operation", found._operations).known[-1] == "ended"


def test_a_long_job_extends_the_wait_for_its_log(found, monkeypatch):
    monkeypatch.setattr("SageLibrary.steps.moments.TRIGGER_TIMEOUT_SECONDS", 0)
    with found.wait_for_trigger("", Moment.parse("log says 'to be draining'"), extra_timeout_seconds=60):
        assert found.context.lab.looks == 4


def test_a_delay_may_exceed_the_trigger_timeout(found, monkeypatch):
    clock = SimpleNamespace(now=0.0)

    def poll_at_the_deadline(condition, deadline, **_):
        clock.now = deadline
        return condition()

    monkeypatch.setattr(moments, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(moments, "Deadline", float)
    monkeypatch.setattr(moments, "poll", poll_at_the_deadline)
    with found.wait_for_trigger("", Moment.parse("90 s")) as elapsed_seconds:
        assert elapsed_seconds >= 90
