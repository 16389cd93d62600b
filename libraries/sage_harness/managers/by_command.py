"""A cluster manager that runs external commands, such as `ray up` or a script. A YAML file lists the commands.

After each command, its exit status and the state of the nodes are checked. The node states are queried with
`sage_cluster`. It reads each node's process table, so it sees Ray no matter which tool started it.
"""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Literal, NoReturn

from jinja2 import Environment, StrictUndefined, TemplateError
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from sage_cli.waiting import Deadline, wait_while
from sage_cluster import ClusterManager, ConfigManager, NodeResult, NodeState, OperationResult
from sage_cluster.config.workers import parse_workers
from sage_cluster.progress import ProgressCallback
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.waiting import POLL_SECONDS, scale_seconds
from sage_lab.errors import YamlFileError
from sage_lab.yaml_file import read_yaml
from sage_results.recording.verdict import InfraError

OperationName = Literal[
    "start", "stop", "restart", "add", "remove", "start head", "stop head", "start workers", "stop workers",
    "restart workers", "prepare",
]  # fmt: skip
REQUIRED_OPERATIONS: tuple[OperationName, ...] = ("start", "stop")
MAX_ERROR_OUTPUT_LINES = 6
"""The number of output lines to include in the error message when a command fails."""


class ManagersError(AssertionError):
    """Raised when the module or YAML file that defines the cluster manager under test is missing or incomplete."""


class ManagerDefinition(BaseModel):
    """The schema of a YAML file that defines a cluster manager through shell commands.

    ``files`` holds templates of the files that the commands read. If ``commands`` has no ``restart`` entry, a restart
    runs ``stop`` and then ``start``. A ``prepare`` entry runs once, before the first operation.

    ``timeout`` is a command's time limit in seconds. ``settle_timeout`` is how many seconds to wait, after a command
    succeeds, for the nodes to reach the expected state. ``ignores`` lists the configuration keys that this manager does
    not support.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    about: str
    commands: dict[OperationName, str]
    files: dict[str, str] = Field(default_factory=dict)
    ignores: tuple[str, ...] = ()
    timeout: float = Field(default=150.0, gt=0)
    settle_timeout: float = Field(default=10.0, ge=0)

    @classmethod
    def read(cls, path: Path) -> ManagerDefinition:
        """Load and validate a YAML file that defines a cluster manager.

        Raises ManagersError if the file is unreadable or invalid. The message says where the problem is and what was
        expected.
        """
        try:
            definition = cls.model_validate(read_yaml(path)[1])
        except OSError as error:
            raise ManagersError(f"the managers {path} cannot be read: {error.strerror}") from error
        except YamlFileError as error:
            raise ManagersError(str(error)) from error
        except ValidationError as error:
            problems = "; ".join(f"{'.'.join(map(str, item['loc']))}: {item['msg']}" for item in error.errors())
            raise ManagersError(f"{path}: {problems}; see docs/commands.md#a-file-of-commands") from error
        if missing_operations := [
            operation_name for operation_name in REQUIRED_OPERATIONS if operation_name not in definition.commands
        ]:
            raise ManagersError(f"{path}: commands has no {' and no '.join(missing_operations)}")
        definition.commands.setdefault(
            "restart", "\n".join([definition.commands["stop"], definition.commands["start"]])
        )
        return definition


class CommandBasedManager:
    """A substitute for `sage_cluster.ClusterManager` that runs shell commands from a YAML file.

    Only the methods that the suites use are implemented. A test is skipped if it needs a command that the file does not
    define.
    """

    def __init__(self, path: Path, config: ConfigManager, report: ProgressCallback) -> None:
        self.config = config
        self._definition_path = path
        self._definition = ManagerDefinition.read(path)
        self._builtin_manager = ClusterManager(config, report=report)
        self.status_cluster, self.close = self._builtin_manager.status_cluster, self._builtin_manager.close
        self._working_directory = config.path.parent / "managers"
        self._is_prepared = "prepare" not in self._definition.commands
        head, workers = self._builtin_manager.head, self._builtin_manager.workers
        self.head = SimpleNamespace(
            start=lambda: self._run_operation("start head", [self._head_host], NodeState.RUNNING),
            stop=lambda: self._run_operation("stop head", [self._head_host], NodeState.STOPPED),
            restart=self._skip_head_restart,
            token=head.token,
            dashboard=head.dashboard,
            client_environ=head.client_environ,
        )
        self.workers = SimpleNamespace(
            start_workers=partial(self._run_worker_operation, "start workers", NodeState.RUNNING),
            stop_workers=partial(self._run_worker_operation, "stop workers", NodeState.STOPPED),
            restart_workers=partial(self._run_worker_operation, "restart workers", NodeState.RUNNING),
            execute_remote_command=workers.execute_remote_command,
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

        The configuration is updated only for the workers on which the command succeeded.
        """
        self._skip_unless_defined(action)
        self._prepare_once()
        workers = [(worker.host, worker.port) for worker in parse_workers(address)]
        newly_configured_workers = [
            worker for worker in workers if action == "add" and self.config.add_worker_ssh_host(*worker)
        ]
        expected_state = NodeState.RUNNING if action == "add" else NodeState.STOPPED
        result = self._run_operation(action, [host for host, _ in workers], expected_state)
        failed_hosts = {node.name for node in result.failed}
        workers_to_drop_from_config = (
            [endpoint for endpoint in newly_configured_workers if endpoint[0] in failed_hosts]
            if action == "add"
            else [endpoint for endpoint in workers if endpoint[0] not in failed_hosts]
        )
        for worker in workers_to_drop_from_config:
            self.config.remove_worker_ssh_host(*worker)
        return result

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
        outcome = self._run_command(operation_name, node_names)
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
        if not self._is_prepared and (error_message := self._run_command("prepare", []).error):
            raise InfraError(f"{self._definition_path}: {error_message}")
        self._is_prepared = True

    def _skip_head_restart(self) -> NoReturn:
        raise GapError(
            f"the managers {self._definition_path.stem} have no command for restarting the head", MANAGERS_GAP
        )

    def _skip_unless_defined(self, operation_name: OperationName) -> None:
        if operation_name not in self._definition.commands:
            raise GapError(
                f"the managers {self._definition_path.stem} have no command for '{operation_name}'", MANAGERS_GAP
            )

    def _query_states(self, node_names: Sequence[str]) -> dict[str, tuple[NodeState, str]]:
        """Return the state and Ray node ID of each named node. A node that is not configured counts as stopped."""
        states = {node.name: (node.state, node.node_id) for node in self._builtin_manager.status_cluster().nodes}
        return {name: states.get(name, (NodeState.STOPPED, "")) for name in node_names}

    def _run_command(self, operation_name: OperationName, node_names: Sequence[str]) -> OperationResult:
        """Run the shell command for an operation such as "start" or "stop".

        Return a result without nodes. On failure, its error ends with the last lines of output.
        """
        command = self._prepare_command(operation_name, node_names)
        output_path, timed_out = self._working_directory / "output.txt", False
        with output_path.open("wb") as file:
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", command],
                cwd=self._working_directory,
                env={**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                process_group=0,
            )
            try:
                exit_description = f"ended with status {process.wait(scale_seconds(self._definition.timeout))}"
            except subprocess.TimeoutExpired as error:
                exit_description, timed_out = f"did not end within {error.timeout:g} s", True
            finally:  # also if the test is aborted first
                if process.returncode is None:
                    os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
        if process.returncode == 0:
            return OperationResult(operation_name)
        lines = output_path.read_text(encoding="utf-8", errors="replace").splitlines()
        message = "\n".join(
            [
                f"the command for '{operation_name}' {exit_description}; its last output:",
                *lines[-MAX_ERROR_OUTPUT_LINES:],
            ]
        )
        return OperationResult(operation_name, error=message, error_kind="timeout" if timed_out else "")

    def _prepare_command(self, operation_name: OperationName, node_names: Sequence[str]) -> str:
        """Write the input files for an operation's shell command, and return the command.

        Both the files and the command are rendered from templates, using the current configuration.
        """
        worker_hosts_after_operation = [
            host
            for host, _ in self.config.get_workers_ssh_hosts()
            if operation_name != "remove" or host not in node_names
        ]
        template_variables = {
            **self.config.load().model_dump(),
            "config": self.config.path,
            "cwd": Path.cwd(),
            "workers": worker_hosts_after_operation,
            "nodes": node_names,
        }
        self._working_directory.mkdir(exist_ok=True)
        try:
            for name, text in self._definition.files.items():
                (self._working_directory / name).parent.mkdir(parents=True, exist_ok=True)
                (self._working_directory / name).write_text(
                    JINJA_ENV_FOR_FILES.from_string(text).render(template_variables), encoding="utf-8"
                )
            return JINJA_ENV_FOR_COMMANDS.from_string(self._definition.commands[operation_name]).render(
                template_variables
            )
        except TemplateError as error:
            raise ManagersError(
                f"{self._definition_path}: {error}; docs/commands.md#a-file-of-commands lists the placeholders"
            ) from error


def _format_option(value: object, name: str) -> str:
    """Format a shell-quoted ``name=value`` option. Return an empty string if the value is None."""
    return "" if value is None else f"{name}={shlex.quote(str(value))}"


def _quote_for_shell(value: object) -> str:
    arguments = value if isinstance(value, list | tuple) else [value]
    return " ".join(shlex.quote(str(argument)) for argument in arguments if argument is not None)


JINJA_ENV_FOR_FILES = Environment(undefined=StrictUndefined, autoescape=False, keep_trailing_newline=True)  # noqa: S701 - not HTML
JINJA_ENV_FOR_FILES.filters["option"] = _format_option
JINJA_ENV_FOR_COMMANDS = Environment(undefined=StrictUndefined, autoescape=False, finalize=_quote_for_shell)  # noqa: S701 - quoted for a shell
