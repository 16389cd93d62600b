"""Starts, finds and stops the supervisor process, and reads the node states that it publishes.

Only one supervisor can run for each configuration file.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, BinaryIO, cast

from sage_cluster.errors import SageError
from sage_cluster.model import StatesByNode
from sage_cluster.on_node.protocol import LockHolder
from sage_cluster.operation import Kind, get_operation_kind
from sage_cluster.ssh import key_file
from sage_cluster.state.holder import is_alive, is_from_earlier_release, is_local_holder, send_signal
from sage_cluster.state.json_file import JsonFile
from sage_cluster.state.lock import PRIVATE_FILE_MODE, Lock, LockTimeoutError
from sage_cluster.state.paths import StatePaths
from sage_cluster.waiting import wait_until

START_TIMEOUT_SECONDS = 60.0
"""Time allowed for Python to start on a busy machine. The wait ends early if the process exits."""
STOP_TIMEOUT_SECONDS = 15.0
HOLDER_LOOKUP_TIMEOUT_SECONDS = 1.0
KEYS_ON_STDIN_OPTION = "--keys-on-stdin"

log = logging.getLogger(__name__)


class SupervisorProcess:
    """Controls the supervisor process that belongs to a configuration file."""

    def __init__(self, config_path: Path) -> None:
        self.config_path = config_path.absolute()
        paths = StatePaths.for_config(config_path)
        self.lock = Lock(paths.supervisor_lock)
        self.states_file: JsonFile[StatesByNode] = JsonFile(
            paths.supervisor_states, _validate_node_states, {}, "waiting for its next update"
        )
        self.log_path = paths.supervisor_log

    def is_running(self) -> bool:
        return self.lock.is_held()

    def is_service(self) -> bool:
        """Return whether the local supervisor is a systemd service. systemd restarts such a supervisor if it exits."""
        holder = self.lock.get_current_holder()
        return holder is not None and get_operation_kind(holder) is Kind.SERVICE

    def is_outdated(self) -> bool:
        """Return whether a supervisor from an earlier release is running on this machine."""
        holder = self.lock.get_current_holder()
        return holder is not None and is_from_earlier_release(holder) and self.is_running()

    def end_outdated(self) -> None:
        """Stop a supervisor from an earlier release, so that it can be replaced. A failure is logged as a warning."""
        try:
            if self.is_outdated():
                self.end()
        except SageError as error:
            log.warning("an earlier release's supervisor is still running: %s", error)

    def died(self) -> int:
        """Return the last supervisor's pid if it was killed and no supervisor is running now. Otherwise return 0."""
        holder = self.lock.read_recorded_holder()
        return holder["pid"] if holder and not self.is_running() else 0

    def begin(self) -> subprocess.Popen[bytes] | None:
        """Start a detached supervisor process. Returns None if a supervisor of this release is already running.

        The supervisor's working directory is that of the configuration file. It therefore cannot import modules that
        another user has put in the caller's working directory. Any SSH keys that this process has decrypted are sent to
        the supervisor through a pipe.
        """
        self.end_outdated()
        if self.is_running():
            return None
        argv = [sys.executable, "-P", "-m", "sage_cluster.cli", "--config", str(self.config_path), "supervise"]
        with self._open_log() as log_file:
            process = subprocess.Popen(
                [*argv, KEYS_ON_STDIN_OPTION] if key_file.decrypted_keys_by_path else argv,
                cwd=self.config_path.parent,
                stdin=subprocess.PIPE if key_file.decrypted_keys_by_path else subprocess.DEVNULL,
                stdout=log_file,
                stderr=log_file,
                start_new_session=True,
            )
        if process.stdin:
            with suppress(BrokenPipeError), process.stdin as pipe:  # `await_running` detects an early exit
                pipe.write(json.dumps(key_file.decrypted_keys_by_path).encode())
        return process

    def await_running(self, process: subprocess.Popen[bytes] | None) -> None:
        """Wait until the supervisor is running. If it fails to start, raise SageError with the tail of its log."""

        def has_exited() -> bool:
            return process is not None and process.poll() is not None

        # Wait until the supervisor has written its pid to the lock file. If it were killed after locking but before
        # writing, its death would go unnoticed.
        wait_until(lambda: self.lock.get_current_holder() or has_exited(), START_TIMEOUT_SECONDS)
        if not self.is_running():
            log_text = self.log_path.read_text(encoding="utf-8", errors="replace") if self.log_path.exists() else ""
            raise SageError(
                f"the supervisor did not start (status {process.poll() if process else None}): "
                f"{log_text[-1000:].strip()}",
                where=str(self.log_path),
                fix="run it by hand to see why: sage-cluster supervise",
            )

    def pid(self) -> int:
        """Return the supervisor's pid. Raises SageError if no supervisor is running."""
        if not self.is_running():
            raise SageError("no supervisor is running", where=str(self.lock.path), fix="run 'sage-cluster start'")
        return self._identify_lock_holder()["pid"]

    def end(self) -> bool:
        """Stop the supervisor, using SIGKILL if necessary. Return False if no supervisor was running.

        Only the process that holds the supervisor lock is signalled. Raises SageError if that process cannot be
        identified with certainty.
        """
        if not self.is_running():
            return False
        holder = self._identify_lock_holder()
        if not is_local_holder(holder):
            raise SageError(
                f"the supervisor is process {holder['pid']} on {holder['host']}, since {holder['since']}",
                where=str(self.lock.path),
                fix=f"stop the cluster on {holder['host']}",
            )
        for signal_number in (signal.SIGTERM, signal.SIGKILL):
            try:
                send_signal(holder, signal_number, {self.lock.get_owner_uid(), os.geteuid()})
            except PermissionError as error:
                raise SageError(
                    f"process {holder['pid']}, which the supervisor's lock names, is another user's and is not "
                    "signalled",
                    where=str(self.lock.path),
                    fix="stop the cluster as the user who started it",
                ) from error
            if wait_until(lambda: not self.is_running(), STOP_TIMEOUT_SECONDS):
                if self.died():  # clear its entry from the lock file
                    with suppress(LockTimeoutError), self.lock.hold_exclusively("end the supervisor"):
                        pass
                return True
        raise SageError(f"the supervisor, process {holder['pid']}, survived SIGKILL", where=str(self.lock.path))

    def states(self) -> StatesByNode:
        """Return the node states that the supervisor has published, keyed by node name.

        The result is empty if no supervisor is running.
        """
        return self.states_file.read() if self.is_running() else {}

    def _open_log(self) -> BinaryIO:
        """Open the supervisor's log file for appending. If that fails, open the null device instead."""
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        try:
            return os.fdopen(os.open(self.log_path, flags, PRIVATE_FILE_MODE), "ab")
        except OSError as error:
            log.warning("%s: the supervisor's output is lost: %s", self.log_path, error.strerror)
            return Path(os.devnull).open("ab")

    def _identify_lock_holder(self) -> LockHolder:
        # A killed supervisor leaves its entry in the lock file until the next supervisor overwrites it.
        def get_live_holder() -> LockHolder | None:
            holder = self.lock.read_recorded_holder()
            return holder if holder and (is_alive(holder) or not is_local_holder(holder)) else None

        holder = wait_until(get_live_holder, HOLDER_LOOKUP_TIMEOUT_SECONDS)
        if holder is None:
            raise SageError(
                "an unnamed process holds the supervisor's lock",
                where=str(self.lock.path),
                fix="run the command as the user who started the cluster; else find the process by 'fuser' on that "
                "file, and end it",
            )
        return holder


def _validate_node_states(states: Any) -> StatesByNode:  # noqa: ANN401 - arbitrary JSON from a file
    try:
        is_valid = all(
            isinstance(node_status["state"], str) and isinstance(node_status["reason"], str)
            for node_status in states.values()
        )
    except (AttributeError, KeyError, TypeError):
        is_valid = False
    if not is_valid:
        raise ValueError("it does not have the states of nodes")
    return cast(StatesByNode, states)
