"""Runs sage-cluster commands in child processes that can be killed, and checks that no data is lost."""

from __future__ import annotations

import json
import multiprocessing
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.context import ForkProcess
from pathlib import Path

import psutil

from benchmarks.errors import BenchmarkError
from sage_cluster import ConfigManager
from sage_cluster.cli import main
from sage_cluster.operations.journal import JournalEvent
from sage_cluster.operations.operations import OperationRunner
from sage_cluster.state.paths import StatePaths
from sage_cluster.supervisor_process import SupervisorProcess

COMMAND_TIMEOUT_SECONDS = 60.0
MAX_FILES_IN_CONFIG_DIRECTORY = 16
"""The maximum number of files expected in the configuration directory.

This allows for state files, locks, and the temporary files that one killed command leaves behind.
"""
CORRUPT_STATE_FILE_SUFFIX = ".unreadable"


class ControllerHarness:
    """Runs `sage-cluster` commands with one configuration file.

    Command output is written to the file ``output_path``. Keep that file off the disk that holds the configuration,
    because one fault fills that disk. ``spare_host`` is an extra node that can be added as a worker.
    """

    def __init__(self, config_path: Path, output_path: Path, spare_host: str) -> None:
        self.config = ConfigManager(config_path)
        self.paths = StatePaths.for_config(config_path)
        self.spare_host = spare_host
        self.supervisor_process = SupervisorProcess(config_path)
        self._output_path = output_path
        self._last_journal_content = b""
        """The journal's content at the last check."""
        self.required_comments = {line for line in config_path.read_text().splitlines() if line.startswith("#")}
        """Comments that must remain in the configuration."""
        self.required_workers = set(self.config.get_workers_ssh_hosts())
        """The workers that must remain in the configuration throughout the benchmark."""

    def start_command(self, *argv: str) -> ForkProcess:
        """Start a sage-cluster command in a forked process.

        Forking avoids Python's start-up time. That matters because the benchmark runs thousands of commands.
        """
        process = multiprocessing.get_context("fork").Process(target=self._run_in_child, args=(argv,))
        process.start()
        return process

    def run_command(self, *argv: str) -> tuple[bool, str]:
        """Run a command, and return a (succeeded, output) pair. Raises BenchmarkError if it crashes or hangs."""
        process = self.start_command(*argv)
        process.join(COMMAND_TIMEOUT_SECONDS)
        if process.exitcode is None:
            process.kill()
            process.join()
            raise _make_error(
                f"'{' '.join(argv)}' did not end within {COMMAND_TIMEOUT_SECONDS:g} s", self._read_output()
            )
        output = self._read_output()
        if "Traceback" in output or process.exitcode not in (0, 1):
            raise _make_error(f"'{' '.join(argv)}' ended with status {process.exitcode}", output)
        return process.exitcode == 0, output

    def run_checked(self, *argv: str) -> str:
        """Run a sage-cluster command and return its output. Raises BenchmarkError if the command fails.

        If the supervisor is repairing a node, the command first waits for the repair to finish.
        """
        success, output = self.run_command("--wait", f"{COMMAND_TIMEOUT_SECONDS / 2:g}", *argv)
        if not success:
            raise _make_error(f"'{' '.join(argv)}' failed", output)
        return output

    def query_node_states(self) -> dict[str, str]:
        """Return the state of each node, keyed by node name."""
        _, output = self.run_command("--json", "status")
        status = json.loads(output[output.index("{") :])
        return {node["name"]: node["state"] for node in (status["head"], *status["workers"])}

    def wait_for_node_states(self, *states: str, timeout: float = 30.0) -> None:
        """Wait until every node's state is one of ``states``."""
        self.wait_for(
            lambda: set(self.query_node_states().values()) <= set(states), f"all nodes {' or '.join(states)}", timeout
        )

    def wait_for(self, condition: Callable[[], bool], description: str, timeout: float = 30.0) -> None:
        """Wait until the condition is true. Raises BenchmarkError after ``timeout``."""
        deadline = time.monotonic() + timeout
        while not condition():
            if time.monotonic() >= deadline:
                last_events = "\n".join(map(str, self.read_events()[-20:]))
                raise _make_error(
                    f"not seen within {timeout:g} s: {description}", f"{self.query_node_states()}\n{last_events}"
                )
            time.sleep(0.05)

    def read_events(self) -> list[JournalEvent]:
        """Return the most recent events in the cluster's journal."""
        return OperationRunner(self.config.path).journal.last(1000)

    def check_no_data_lost(self, last_fault: str) -> None:
        """Raise BenchmarkError if the configuration, the event journal or a state file has lost data.

        The error message names ``last_fault`` as the fault that preceded the loss.
        """
        config_text = self.config.path.read_text()
        loss_descriptions = [
            f"the line '{line}'" for line in sorted(self.required_comments - set(config_text.splitlines()))
        ]
        loss_descriptions += [
            f"worker {worker}" for worker in sorted(self.required_workers - set(self.config.get_workers_ssh_hosts()))
        ]
        journal_content = self.paths.journal.read_bytes() if self.paths.journal.exists() else b""
        if not journal_content.startswith(self._last_journal_content):
            loss_descriptions.append("events of the journal")
        self._last_journal_content = journal_content
        file_names = [file.name for file in self.config.path.parent.iterdir()]
        if any(name.endswith(CORRUPT_STATE_FILE_SUFFIX) for name in file_names):
            loss_descriptions.append(f"a state file that had to be put aside: {file_names}")
        if len(file_names) > MAX_FILES_IN_CONFIG_DIRECTORY:
            loss_descriptions.append(f"cleanup of temporary files, {file_names}")
        if loss_descriptions:
            raise _make_error(f"lost after {last_fault}: {', '.join(loss_descriptions)}", config_text)

    def reset_data_loss_check(self) -> None:
        """Make `check_no_data_lost` ignore the damage done so far. Call this after corrupting files on purpose.

        The event journal's current content becomes the baseline for later checks. The corrupt state files that
        sage-cluster set aside (``*.unreadable``) are deleted.
        """
        self._last_journal_content = self.paths.journal.read_bytes()
        for file in self.config.path.parent.iterdir():
            if file.name.endswith(CORRUPT_STATE_FILE_SUFFIX):
                file.unlink()

    def find_supervisor_pids(self) -> list[int]:
        """Return the pids of this cluster's supervisors. They are read from the process list, not from state files."""
        pids = []
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                argv = process.cmdline()
                if argv[-1:] == ["supervise"] and str(self.config.path) in argv:
                    pids.append(process.pid)
        return pids

    def kill_supervisors(self) -> None:
        """Kill every supervisor process that uses this configuration file."""
        for pid in self.find_supervisor_pids():
            psutil.Process(pid).kill()

    def _run_in_child(self, argv: tuple[str, ...]) -> None:
        output_fd = os.open(self._output_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        for standard_stream_fd in (1, 2):
            os.dup2(output_fd, standard_stream_fd)
        sys.stdout, sys.stderr = os.fdopen(1, "w"), os.fdopen(2, "w")
        main(["--config", str(self.config.path), *argv], prog_name="sage-cluster")

    def _read_output(self) -> str:
        return self._output_path.read_text(errors="replace")


def _make_error(message: str, details: str) -> BenchmarkError:
    return BenchmarkError(
        f"{message}\n{details[-3000:]}", where="the controller", fix="run the round with its seed again"
    )
