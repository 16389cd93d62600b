"""A fault waits for its moment in an operation that runs beside the suite."""

from __future__ import annotations

import subprocess
import sys
from types import SimpleNamespace
from typing import cast

import pytest

from sage_cluster import OperationResult
from sage_harness.context import Context
from sage_harness.observers.log_search import LogOffsets
from sage_harness.steps import moments
from sage_harness.steps.moments import TriggerWaiter
from sage_harness.vocabulary.moment import Moment
from sage_results.recording.verdict import InconclusiveError


class Operation:
    """An operation that says one thing more each time that it is asked."""

    def __init__(self, _: Context) -> None:
        self.known: list[str] = []
        self.error = ""

    def start(self, *words: str) -> None:
        self.known.append(" ".join(words))

    def read_progress_output(self) -> str:
        self.known.append(f"worker-{len(self.known)}: draining")
        return "\n".join(self.known)

    def await_last_result(self, _: object) -> OperationResult:
        self.known.append("let end")
        return OperationResult("restart", error=self.error)

    def kill_all(self) -> None:
        self.known.append("ended")


class Logs:
    """A lab of one node, whose log has the text already. ``change`` is called before the third search."""

    def __init__(self, directory) -> None:
        self.nodes = [SimpleNamespace(name="head", role="head", python=sys.executable, run=self.run)]
        self.directory, self.looks, self.change = directory, 0, lambda: self.write("1", "raylet.out")
        self.write("1", "raylet.out")

    def write(self, session, name):
        (path := self.directory / session / "logs" / name).parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write("set to be draining\n")
        (self.directory / "session_latest").unlink(missing_ok=True)
        (self.directory / "session_latest").symlink_to(session)

    def run(self, argv, user, stdin):
        self.looks += 1
        if self.looks == 4:
            self.change()
        return subprocess.run(argv, input=stdin, capture_output=True, text=True, check=True)


@pytest.fixture
def found(monkeypatch: pytest.MonkeyPatch, tmp_path) -> TriggerWaiter:
    monkeypatch.setattr(moments, "BackgroundOperations", Operation)
    monkeypatch.setattr(moments, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(moments, "TRIGGER_TIMEOUT_SECONDS", 0.2)
    context = SimpleNamespace(lab=Logs(tmp_path), ray_directory=lambda _: str(tmp_path))
    return TriggerWaiter(cast("Context", context))


def test_the_fault_comes_when_the_operation_is_at_the_node_and_the_operation_ends(found: TriggerWaiter) -> None:
    operation = cast("Operation", found._operations)
    with found.wait_for_trigger("restart --rolling", Moment.parse("worker-3 is draining")):
        assert operation.known == ["restart --rolling", *(f"worker-{n}: draining" for n in (1, 2, 3))]
    assert operation.known[-2:] == ["let end", "ended"]


def test_a_failed_operation_fails_its_own_row(found):
    found._operations.error = "worker-1 is gone"
    with (
        pytest.raises(AssertionError, match=r"'restart --rolling' failed under the fault:\n.*worker-1 is gone"),
        found.wait_for_trigger("restart --rolling", Moment()),
    ):
        pass


@pytest.mark.parametrize("place", ["a log", "a new session", "a log of Serve", "the job's output"])
def test_the_fault_comes_when_the_text_appears_again(found, tmp_path, place):
    lab = found.context.lab
    lab.change = {
        "a log": lab.change,
        "a new session": lambda: lab.write("2", "raylet.out"),
        "a log of Serve": lambda: lab.write("1", "serve/replica.log"),
        "the job's output": lambda: (tmp_path / "output").write_text("to be draining"),
    }[place]
    waiter = TriggerWaiter(found.context, LogOffsets(job_files=[str(tmp_path / "output")]))
    with waiter.wait_for_trigger("", Moment.parse("log says 'to be draining'"), extra_timeout_seconds=60):
        assert lab.looks == 4


def test_a_moment_that_does_not_come_proves_nothing(found: TriggerWaiter) -> None:
    with (
        pytest.raises(InconclusiveError, match="'worker-1 is sleeping' did not come within"),
        found.wait_for_trigger("start", Moment.parse("worker-1 is sleeping")),
    ):
        pytest.fail("the fault came")
    assert cast("Operation", found._operations).known[-1] == "ended"


def test_a_long_job_extends_the_wait_for_its_log(found, monkeypatch):
    monkeypatch.setattr("sage_harness.steps.moments.TRIGGER_TIMEOUT_SECONDS", 0)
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
