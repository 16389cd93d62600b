"""A model that predicts the state of a cluster from the operations that were run on it."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

DEAD_NODE_DETECTION_SECONDS = 60.0
"""How long Ray may keep reporting a killed raylet as ALIVE. The default health check takes about 13 s to notice."""
REFRESH_INTERVAL_CHOICES = (1, 2, 5, 10)


class Action(StrEnum):
    START_ALL = "start the cluster"
    STOP_ALL = "stop the cluster"
    RESTART_ALL = "restart the cluster"
    STATUS = "query the status"
    START = "start"
    STOP = "stop"
    RESTART = "restart"
    KILL = "kill the raylet of"
    ADD = "add"
    REMOVE = "remove"
    ADD_TO_CONFIG = "write into the configuration"
    CONFIGURE = "set monitor.refresh_interval to"


WORKER_ACTIONS = (
    Action.START,
    Action.STOP,
    Action.RESTART,
    Action.KILL,
    Action.ADD,
    Action.REMOVE,
    Action.ADD_TO_CONFIG,
)


@dataclass(frozen=True)
class Operation:
    action: Action
    worker: str = ""
    refresh_interval: int = 0

    def __str__(self) -> str:
        return " ".join(filter(None, (self.action.value, self.worker, str(self.refresh_interval or ""))))


@dataclass
class ClusterModel:
    """The expected state of a cluster. Initially, no node is running.

    ``potential_workers`` lists all nodes that can become workers. ``configured_workers`` lists the workers in the
    configuration file, in order. A worker is added to ``killed_workers`` when its raylet is killed, and stays there
    until it is started, stopped or removed. ``detection_deadlines`` maps each killed worker to the time by which Ray
    must report it dead. The deadlines use the same clock as the ``now`` argument of `apply`.
    """

    potential_workers: tuple[str, ...]
    configured_workers: list[str]
    refresh_interval: int
    is_head_running: bool = False
    running_workers: set[str] = field(default_factory=set)
    killed_workers: set[str] = field(default_factory=set)
    detection_deadlines: dict[str, float] = field(default_factory=dict)

    def list_candidate_operations(self) -> list[Operation]:
        """Return the operations that a stress test can choose from for its next random step.

        Most of them affect a single worker. Operations that are invalid in the current state are included too.
        """
        frequent_operations = [Operation(Action.STATUS)] * len(self.potential_workers) + [Operation(Action.START_ALL)]
        if not self.is_head_running:  # favour a start, since little can happen to a stopped cluster
            frequent_operations += [Operation(Action.START_ALL)] * 2 * len(self.potential_workers)
        rare_operations = [Operation(Action.STOP_ALL), Operation(Action.RESTART_ALL)]
        config_operations = [Operation(Action.CONFIGURE, refresh_interval=value) for value in REFRESH_INTERVAL_CHOICES]
        return (
            frequent_operations
            + rare_operations
            + config_operations
            + [Operation(action, worker) for action in WORKER_ACTIONS for worker in self.potential_workers]
        )

    def apply(self, operation: Operation, now: float) -> bool:
        """Apply an operation to the model, and return whether it should succeed on the real cluster.

        An operation that should be rejected leaves the model unchanged. ``now`` is the current monotonic time in
        seconds.
        """
        worker_action_handlers = {
            Action.ADD_TO_CONFIG: self._add_to_config,
            Action.ADD: self._add_worker,
            Action.REMOVE: self._remove_worker,
            Action.START: self._start_worker,
            Action.STOP: self._stop_worker,
        }
        match operation.action:
            case Action.CONFIGURE:
                self.refresh_interval = operation.refresh_interval
            case Action.START_ALL:
                self._start_all()
            case Action.STOP_ALL:
                self._stop_all()
            case Action.RESTART_ALL:
                self._stop_all()
                self._start_all()
            case Action.KILL:
                return self._kill_raylet(operation.worker, now)
            case Action.RESTART:
                return self._stop_worker(operation.worker) and self._start_worker(operation.worker)
            case action if action in worker_action_handlers:
                return worker_action_handlers[action](operation.worker)
        return True

    def _start_all(self) -> None:
        self.is_head_running = True
        self.running_workers |= set(self.configured_workers)
        self.killed_workers -= self.running_workers

    def _stop_all(self) -> None:
        self.is_head_running = False
        self.running_workers.clear()
        self.killed_workers.clear()
        self.detection_deadlines.clear()

    def _add_to_config(self, worker: str) -> bool:
        if worker in self.configured_workers:
            return False
        self.configured_workers.append(worker)
        return True

    def _kill_raylet(self, worker: str, now: float) -> bool:
        if worker not in self.running_workers:
            return False
        self.running_workers.remove(worker)
        self.killed_workers.add(worker)
        self.detection_deadlines[worker] = now + DEAD_NODE_DETECTION_SECONDS
        return True

    def _add_worker(self, worker: str) -> bool:
        if not self.is_head_running:
            return False
        self.running_workers.add(worker)
        self.killed_workers.discard(worker)
        if worker not in self.configured_workers:
            self.configured_workers.append(worker)
        return True

    def _remove_worker(self, worker: str) -> bool:
        if not self._stop_worker(worker):  # a running worker is always configured
            return False
        self.configured_workers.remove(worker)
        return True

    def _start_worker(self, worker: str) -> bool:
        return worker in self.configured_workers and self._add_worker(worker)

    def _stop_worker(self, worker: str) -> bool:
        if worker not in self.configured_workers:
            return False
        self.running_workers.discard(worker)
        self.killed_workers.discard(worker)
        return True
