"""A cluster manager that runs external commands, such as `ray up` or a script. A YAML file lists the commands.

After each command, its exit status and the state of the nodes are checked. `sage_cluster` only observes the nodes, by
their process tables, and cleans up. Whatever the file has no command for is a gap.
"""

from __future__ import annotations

import fcntl
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Literal, NoReturn

from robot.api import logger

from sage_cli.waiting import Deadline, wait_while
from sage_cluster import ClusterManager, ConfigManager, NodeResult, NodeState, OperationResult
from sage_cluster.config.workers import parse_workers
from sage_cluster.progress import ProgressCallback
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.managers.commands import CommandEnd, CommandRunner
from sage_harness.managers.definition import OperationName
from sage_harness.waiting import POLL_SECONDS, format_for_message, scale_seconds
from sage_results.recording.verdict import InfraError
from sage_results.report.manager_output import NOTES_FILE_NAME

_STATES_WITHOUT_RAY = (NodeState.STOPPED, NodeState.UNREACHABLE)


class _Part(SimpleNamespace):
    """A part of a manager, such as its head. A method that it lacks is a gap."""

    def __getattr__(self, name: str) -> NoReturn:
        raise GapError(f"managers that are commands have no '{name}'", MANAGERS_GAP)


class CommandBasedManager:
    """A substitute for `sage_cluster.ClusterManager` that runs shell commands from a YAML file.

    Only the methods that the suites use are implemented. A test is skipped if it needs a command that the file does not
    define.
    """

    def __init__(self, path: Path, config: ConfigManager, report: ProgressCallback) -> None:
        self.config = config
        self._runner = CommandRunner(path, config.path.parent / "managers")
        self._definition_path, self._definition = path, self._runner.definition
        self._builtin_manager = ClusterManager(config, report=report)
        self.status_cluster = self._builtin_manager.status_cluster
        self._is_prepared = False
        self._workers_being_added: list[str] = []
        self._confirmed_states: dict[str, tuple[NodeState, str]] = {}
        head, workers = self._builtin_manager.head, self._builtin_manager.workers
        self.deployment = _Part(deploy=self._deploy)
        self.head = _Part(
            start=lambda: self._run_operation("start head", [self._head_host], NodeState.RUNNING),
            stop=lambda: self._run_operation("stop head", [self._head_host], NodeState.STOPPED),
            restart=lambda: self._run_operation("restart head", [self._head_host], NodeState.RUNNING),
            token=head.token,
            dashboard=head.dashboard,
            client_environ=head.client_environ,
        )
        self.workers = _Part(
            start_workers=partial(self._run_worker_operation, "start workers", NodeState.RUNNING),
            stop_workers=partial(self._run_worker_operation, "stop workers", NodeState.STOPPED),
            restart_workers=partial(self._run_worker_operation, "restart workers", NodeState.RUNNING),
            execute_remote_command=self._execute_remote_command,
            simulate_failure=workers.simulate_failure,
            list_workers=workers.list_workers,
        )

    def start_cluster(self, **_: float) -> OperationResult:
        """Run the start command, and check that all nodes are running."""
        return self._run_operation("start", [self._head_host, *self._list_worker_hosts()], NodeState.RUNNING)

    def stop_cluster(self, **_: float) -> OperationResult:
        """Run the stop command, and check that all nodes have stopped."""
        return self._run_operation("stop", [*self._list_worker_hosts(), self._head_host], NodeState.STOPPED)

    def stop_and_clean_up(self) -> OperationResult:
        """Stop all Ray processes and remove their leftover files.

        This uses `sage_cluster` instead of the configured stop command. It works no matter which tool started Ray.
        """
        return self._builtin_manager.stop_cluster()

    def restart_cluster(self, *, rolling: bool = False) -> OperationResult:
        """Run the restart command. A rolling restart is not supported, and requesting one skips the test."""
        if rolling:
            raise GapError(
                f"the managers {self._definition_path.stem} have no command for a rolling restart", MANAGERS_GAP
            )
        return self._run_operation("restart", [self._head_host, *self._list_worker_hosts()], NodeState.RUNNING)

    def scale_cluster(self, action: Literal["add", "remove"], address: str) -> OperationResult:
        """Run the command that adds or removes workers.

        The configuration then follows the managers' own list. Without one, it follows the nodes' states.
        """
        self._skip_unless_defined(action)
        self._prepare_once()
        workers = [(worker.host, worker.port) for worker in parse_workers(address)]
        added = [worker for worker in workers if action == "add" and self.config.add_worker_ssh_host(*worker)]
        self._workers_being_added = [host for host, _ in added]
        try:
            expected_state = NodeState.RUNNING if action == "add" else NodeState.STOPPED
            result = self._run_operation(action, [host for host, _ in workers], expected_state)
        finally:
            self._workers_being_added = []
        failed_hosts = {node.name for node in result.failed}
        for host, port in added if action == "add" else workers:
            if (host in failed_hosts) == (action == "add"):
                self.config.remove_worker_ssh_host(host, port)
        if self.has_own_list:
            self._follow_own_list()
        return result

    def add_to_list(self, host: str) -> None:
        """Have the managers add a worker to their own list, and start nothing. Raises AssertionError."""
        self._skip_unless_defined("list workers")
        if error := self._run_defined("add to list", [host]).error:
            raise AssertionError(error)
        self._follow_own_list()

    @property
    def has_own_list(self) -> bool:
        return "list workers" in self._definition.commands

    def check_own_status(self) -> None:
        """Raise AssertionError if the managers' status contradicts the nodes, and GapError if they have none."""
        self._skip_unless_defined("status")
        names = [self._head_host, *self._list_worker_hosts()]
        if (before := self._query_states(names)) == self._confirmed_states:
            return
        if before[self._head_host][0] is NodeState.UNREACHABLE:
            raise GapError("the managers' own status, because the head does not answer", MANAGERS_GAP)
        running, after = self._ask("status"), self._query_states(names)
        for name, (state, _) in before.items():
            is_wrong = state in _STATES_WITHOUT_RAY if name in running else state is NodeState.RUNNING
            if is_wrong and after[name] == before[name]:
                raise AssertionError(
                    f"the managers' status had {format_for_message(running)} running, but {name} was {state}"
                )
        self._confirmed_states = before if before == after else {}

    def close(self) -> None:
        """Run the command ``finish``, whose answer the run's page shows, and close the connections."""
        try:
            if self._is_prepared and "finish" in self._definition.commands:
                self._runner.results.mkdir(parents=True, exist_ok=True)
                with (self._runner.results / NOTES_FILE_NAME).open("a", encoding="utf-8") as notes:
                    fcntl.flock(notes, fcntl.LOCK_EX)  # the processes of a run share the directory
                    end = self._run_command("finish", [])
                    notes.truncate(0)
                    notes.write(end.answer)
                if end.error:
                    logger.warn(end.error)
        finally:
            self._builtin_manager.close()

    def _follow_own_list(self) -> None:
        listed = [(worker.host, worker.port) for worker in parse_workers(",".join(self._ask("list workers")))]
        for worker in self.config.get_workers_ssh_hosts():
            self.config.remove_worker_ssh_host(*worker)
        for worker in listed:
            self.config.add_worker_ssh_host(*worker)

    def _deploy(self, names: Sequence[str] | None = None, *, dry_run: bool = False) -> OperationResult:
        if names or dry_run:
            raise GapError("managers that are commands deploy only to all nodes, and make no plan", MANAGERS_GAP)
        start_time, end = time.monotonic(), self._run_defined("deploy", self._list_worker_hosts())
        return replace(_make_result("deploy", end), elapsed=time.monotonic() - start_time)

    def _execute_remote_command(self, host: str, port: int, command: str, timeout: float) -> bool:
        return not self._run_defined("run", [host], port=port, command=command, seconds=timeout).error

    def ignores_config_key(self, key: str) -> bool:
        """Return whether this cluster manager ignores the given configuration key."""
        return key in self._definition.ignores

    @property
    def _head_host(self) -> str:
        return str(self.config.get("head.host"))

    def _list_worker_hosts(self) -> list[str]:
        return [host for host, _ in self.config.get_workers_ssh_hosts()]

    def _run_worker_operation(
        self, operation_name: OperationName, expected_state: NodeState, names: Iterable[str] | None = None
    ) -> OperationResult:
        return self._run_operation(
            operation_name, list(self._list_worker_hosts() if names is None else names), expected_state
        )

    def _run_operation(
        self, operation_name: OperationName, node_names: Sequence[str], expected_state: NodeState
    ) -> OperationResult:
        self._skip_unless_defined(operation_name)
        self._prepare_once()
        states_before = self._query_states(node_names)
        start_time = time.monotonic()
        outcome = _make_result(operation_name, self._run_command(operation_name, node_names))
        states_after: dict[str, tuple[NodeState, str]] = {}

        def is_any_node_in_wrong_state() -> bool:
            states_after.update(self._query_states(node_names))
            return any(state is not expected_state for state, _ in states_after.values())

        wait_while(
            is_any_node_in_wrong_state,
            Deadline(0 if outcome.error else scale_seconds(self._definition.settle_timeout)),
            interval_seconds=POLL_SECONDS,
        )
        elapsed_seconds = time.monotonic() - start_time
        node_results = (
            NodeResult(
                name=name,
                success=state is expected_state,
                phase=str(state),
                elapsed=elapsed_seconds,
                error="" if state is expected_state else f"{name} is {state}",
                details={"already_running": state is NodeState.RUNNING and states_before[name] == (state, node_id)},
                error_kind="consequence" if outcome.error and state is not expected_state else "",
            )
            for name, (state, node_id) in states_after.items()
        )
        return replace(outcome, nodes=tuple(node_results), elapsed=elapsed_seconds)

    def _prepare_once(self) -> None:
        """Run the ``prepare`` command. Raises InfraError if it fails, because that is no fault of the manager."""
        is_due = not self._is_prepared and "prepare" in self._definition.commands
        if is_due and (error_message := self._run_command("prepare", []).error):
            raise InfraError(f"{self._definition_path}: {error_message}")
        self._is_prepared = True

    def _skip_unless_defined(self, operation_name: OperationName) -> None:
        if operation_name not in self._definition.commands:
            raise GapError(
                f"the managers {self._definition_path.stem} have no command for '{operation_name}'", MANAGERS_GAP
            )

    def _query_states(self, node_names: Sequence[str]) -> dict[str, tuple[NodeState, str]]:
        """Return the state and Ray node ID of each named node. A node that is not configured counts as stopped."""
        states = {node.name: (node.state, node.node_id) for node in self._builtin_manager.status_cluster().nodes}
        return {name: states.get(name, (NodeState.STOPPED, "")) for name in node_names}

    def _run_command(self, name: OperationName, nodes: Sequence[str], **values: object) -> CommandEnd:
        listed = self._list_worker_hosts()
        values = {
            **self.config.load().model_dump(),
            "config": self.config.path,
            "workers": [host for host in listed if name != "remove" or host not in nodes],
            "listed": [host for host in listed if host not in self._workers_being_added],
            "nodes": nodes,
            **values,
        }
        # New files would replace the list that the managers have just changed.
        return self._runner.run(name, values, writes_files=name != "list workers")

    def _run_defined(self, name: OperationName, nodes: Sequence[str] = (), **values: object) -> CommandEnd:
        self._skip_unless_defined(name)
        self._prepare_once()
        return self._run_command(name, nodes, **values)

    def _ask(self, name: OperationName) -> list[str]:
        """Return the words of a command's answer. Raises AssertionError if it fails."""
        if (end := self._run_defined(name)).error:
            raise AssertionError(end.error)
        return end.answer.split()


def _make_result(name: str, end: CommandEnd) -> OperationResult:
    return OperationResult(name, error=end.error, error_kind="timeout" if end.timed_out else "")
