"""Operations at random against a cluster in memory: a right one is never blamed, a wrong one is found."""

from __future__ import annotations

import time
from collections import Counter

import pytest

from sage_cluster import NodeState
from SageLibrary.selftest.stress.machine import ModelMismatchError, run_random_operations
from SageLibrary.selftest.stress.model import REFRESH_INTERVAL_CHOICES, Action, ClusterModel, Operation
from SageLibrary.selftest.stress.observed import HEAD_NODE_NAME, ClusterSnapshot, find_differences
from SageLibrary.selftest.stress.performer import OperationOutcome

POOL = ("worker-1", "worker-2", "worker-3")
WORKERS = POOL[:2]


class InMemory:
    """A cluster that does what it is told, told by each node's processes alone; ``defect`` breaks it."""

    def __init__(self, defect: str = "") -> None:
        self.defect = defect
        self.file = list(WORKERS)
        self.interval = 5
        self.programs: dict[str, Counter[str]] = {node: Counter() for node in (HEAD_NODE_NAME, *POOL)}

    def perform(self, operation: Operation) -> OperationOutcome:  # noqa: PLR0912 - a branch for each action
        worker = operation.worker
        head_runs = bool(self.programs[HEAD_NODE_NAME])
        match operation.action:
            case Action.START_ALL:
                self._start(HEAD_NODE_NAME, *self.file)
            case Action.STOP_ALL:
                self._stop(*self.file, HEAD_NODE_NAME)
            case Action.RESTART_ALL:
                self._stop(*self.file, HEAD_NODE_NAME)
                self._start(HEAD_NODE_NAME, *self.file)
            case Action.CONFIGURE if self.defect != "forgets settings":
                self.interval = operation.refresh_interval
            case Action.ADD_TO_CONFIG:
                if worker in self.file:
                    return OperationOutcome(False)
                self.file.append(worker)
            case Action.KILL:
                if not self.programs[worker]["raylet"]:
                    return OperationOutcome(False)
                self.programs[worker] = Counter(log_monitor=1)
            case Action.ADD:
                if not head_runs:
                    return OperationOutcome(False, "the head does not run")
                self._start(worker)
                if worker not in self.file:
                    self.file.append(worker)
            case Action.REMOVE | Action.START | Action.STOP | Action.RESTART if worker not in self.file:
                return OperationOutcome(False, "not configured")
            case Action.REMOVE:
                self._stop(worker)
                self.file.remove(worker)
            case Action.START | Action.STOP | Action.RESTART:
                if operation.action is not Action.START:
                    self._stop(worker)
                if operation.action is not Action.STOP:
                    if not head_runs:
                        return OperationOutcome(self.defect == "lies", "the head does not run")
                    self._start(worker)
        return OperationOutcome(True)

    def find_differences_after_settling(self, model: ClusterModel) -> list[str]:
        runs = {node for node, programs in self.programs.items() if programs["raylet"]}
        states = {
            node: NodeState.RUNNING if node in runs else NodeState.STOPPED for node in (HEAD_NODE_NAME, *self.file)
        }
        for node in self.file:
            if node not in runs and self.programs[node]:
                states[node] = NodeState.INCOMPLETE
        seen = ClusterSnapshot(
            tuple(self.file), self.interval, states, alive_nodes=frozenset(runs), process_counts_by_node=self.programs
        )
        return find_differences(model, seen, time.monotonic())

    def _start(self, *nodes: str) -> None:
        for node in nodes:
            twice = self.defect == "starts twice" and self.programs[node]["raylet"]
            self.programs[node] = Counter(raylet=2 if twice else 1, log_monitor=1)
            if node == HEAD_NODE_NAME:
                self.programs[node]["gcs_server"] = 1

    def _stop(self, *nodes: str) -> None:
        for node in nodes:
            left = self.defect == "leaves a process" and self.programs[node]
            self.programs[node] = Counter(log_monitor=1) if left else Counter()


def printed(defect: str, number: int, seed: int) -> list[str]:
    """The operations that one seed gives, up to the first difference."""
    lines: list[str] = []
    model = ClusterModel(POOL, list(WORKERS), 5)
    try:
        run_random_operations(InMemory(defect), model, number, seed, lambda *step: lines.append(str(step[1])))
    except ModelMismatchError:
        assert defect
    return lines


def test_a_cluster_that_does_its_work_is_never_blamed() -> None:
    for seed in range(50):
        assert len(printed("", 40, seed)) == 40


@pytest.mark.parametrize("defect", ["lies", "leaves a process", "starts twice", "forgets settings"])
def test_a_defect_is_found(defect: str) -> None:
    with pytest.raises(ModelMismatchError, match="after operation"):
        run_random_operations(InMemory(defect), ClusterModel(POOL, list(WORKERS), 5), 300, 0, lambda *_: None)


def test_a_seed_gives_the_same_operations_again_and_another_gives_others() -> None:
    first = printed("", 60, 7)
    assert len(first) == 60
    assert first == printed("", 60, 7) != printed("", 60, 8)


def test_many_operations_do_everything_that_can_be_done() -> None:
    lines = printed("", 400, 3)
    assert [action for action in Action if not any(words.startswith(action.value) for words in lines)] == []


def test_nothing_is_done_after_the_first_difference() -> None:
    assert printed("forgets settings", 300, 1)[-1].startswith("set")
    assert len(printed("forgets settings", 300, 1)) < 300


def test_a_killed_raylet_may_be_alive_for_ray_for_a_while_and_no_longer() -> None:
    model = ClusterModel(POOL, list(WORKERS), REFRESH_INTERVAL_CHOICES[0])
    for operation in (Operation(Action.START_ALL), Operation(Action.KILL, "worker-1")):
        assert model.apply(operation, now=100.0)
    servers = Counter(raylet=1)
    seen = ClusterSnapshot(
        WORKERS,
        REFRESH_INTERVAL_CHOICES[0],
        {HEAD_NODE_NAME: NodeState.RUNNING, "worker-1": NodeState.INCOMPLETE, "worker-2": NodeState.RUNNING},
        alive_nodes=frozenset({HEAD_NODE_NAME, *WORKERS}),
        process_counts_by_node={
            HEAD_NODE_NAME: servers + Counter(gcs_server=1),
            "worker-1": Counter(),
            "worker-2": servers,
        },
    )
    assert find_differences(model, seen, 110.0) == []
    assert find_differences(model, seen, 170.0) == ["Ray called ['worker-1'] ALIVE, should not do so"]
