"""Callers at once: who may be refused and how, and in which order what was done counts."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from sage_cluster.operations.operations import OperationRunner
from SageLibrary.selftest.stress.callers import JOURNAL_NAME_AND_ARGV_BY_ACTION, ConcurrentCallResult, ConcurrentRound
from SageLibrary.selftest.stress.model import Action, ClusterModel, Operation

WORKERS = ("worker-1", "worker-2")
START, STOP = Operation(Action.START, "worker-1"), Operation(Action.STOP, "worker-1")
BUSY = "x: cannot stop workers: the cluster is busy with '{}' by process {} on here since now\n  -> wait"


def running() -> ClusterModel:
    model = ClusterModel(WORKERS, list(WORKERS), 5)
    model.apply(Operation(Action.START_ALL), 0.0)
    return model


@pytest.fixture
def operations(tmp_path: Path) -> OperationRunner:
    return OperationRunner(tmp_path / "config.yaml")


def ended(operations: OperationRunner, monkeypatch: pytest.MonkeyPatch, *ends: tuple[int, str]) -> None:
    for pid, name in ends:
        monkeypatch.setattr("os.getpid", lambda pid=pid: pid)
        operations.journal.record("end", operation=name, seconds=1.0)


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_what_was_done_counts_in_the_journals_order(
    order: tuple[int, int], operations: OperationRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = {1: "start workers", 2: "stop workers"}
    ended(operations, monkeypatch, *((pid, names[pid]) for pid in order))
    model = running()
    ends = [ConcurrentCallResult("process", 1, START, True, ""), ConcurrentCallResult("process", 2, STOP, True, "")]
    assert ConcurrentRound((), (START, STOP), 600.0).apply_results_to_model(model, ends, operations) == []
    assert ("worker-1" in model.running_workers) == (order == (2, 1))


@pytest.mark.parametrize(
    ("message", "wait", "wrong"),
    [
        (BUSY.format("start workers", 1), 0.0, ""),
        (BUSY.format("start workers", 7), 0.0, "named none of the others"),
        (BUSY.format("start cluster", 1), 0.0, "named none of the others"),
        (BUSY.format("start workers", 1), 600.0, "the cluster is busy"),
        ("x: the cluster is busy with another, unnamed operation", 0.0, "unnamed"),
        ("worker-1: no route to host", 0.0, "no route to host"),
    ],
)
def test_only_a_refusal_that_names_another_caller_is_right(
    message: str, wait: float, wrong: str, operations: OperationRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    ended(operations, monkeypatch, (1, "start workers"))
    ends = [
        ConcurrentCallResult("process", 1, START, True, ""),
        ConcurrentCallResult("process", 2, STOP, False, message),
    ]
    lines = ConcurrentRound((), (START, STOP), wait).apply_results_to_model(running(), ends, operations)
    assert len(lines) == bool(wrong)
    assert wrong in "".join(lines)


def test_a_success_that_the_journal_does_not_know_is_reported(operations: OperationRunner) -> None:
    lines = ConcurrentRound((START,), (), 0.0).apply_results_to_model(
        running(), [ConcurrentCallResult("thread", 1, START, True, "")], operations
    )
    assert lines == ["the journal has no end of start worker-1, which succeeded"]


def test_threads_differ_in_kind_so_that_the_journal_tells_them_apart() -> None:
    for seed in range(50):
        this = ConcurrentRound.choose_random(8, running(), random.Random(seed), 0.0)
        assert (len(this.thread_operations), len(this.process_operations)) == (4, 4)
        assert len({JOURNAL_NAME_AND_ARGV_BY_ACTION[operation.action] for operation in this.thread_operations}) == 4
