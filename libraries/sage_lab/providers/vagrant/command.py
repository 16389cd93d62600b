"""Run ``vagrant`` through python-vagrant, with timeouts and with Vagrant's output in error messages.

Vagrant runs in its own session, so Ctrl-C reaches only this process, which then stops Vagrant. Vagrant is also killed
if this process dies. Vagrant inherits the lab's lock, so the lab cannot be removed while Vagrant runs.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO

import vagrant

from sage_lab.errors import CommandTimeoutError, HostCommandError, MissingProgramError
from sage_lab.machine import commands, lock

_MAX_OUTPUT_LINES_IN_ERROR = 40
_SIGNAL_GRACE_PERIOD_SECONDS = 15.0
_VAGRANT_INSTALL_ADVICE = (
    "apt-get install --no-install-recommends vagrant vagrant-libvirt; "
    "where there are no such packages, see 'sage-lab doctor'"
)
_NOISE_LINE_PREFIXES = ("[fog]", "[libvirt]", "from /")  # Vagrant's library warnings and stack traces


class VagrantClient(vagrant.Vagrant):
    """A python-vagrant client whose commands time out after ``timeout`` seconds and log to ``log_path``."""

    def __init__(self, root: Path, env: Mapping[str, str], log_path: Path, timeout: float = 120.0) -> None:
        super().__init__(root=str(root), env={**os.environ, **env})  # type: ignore[no-untyped-call]
        self.timeout = timeout
        self.log_path = log_path
        self.on_output_line: Callable[[str], None] = lambda _: None

    def start_machines(self, machines: Sequence[str], *, timeout: float) -> None:
        """Start several machines with a single ``vagrant up``, so that shared resources are created only once."""
        self._run_and_log(["up", *machines, "--provider=libvirt"], timeout)

    def _call_vagrant_command(self, args: Sequence[str | None]) -> None:
        self._run_and_log(args, self.timeout)

    def _run_vagrant_command(self, args: Sequence[str | None]) -> str:
        return self._run_and_log(args, self.timeout)

    def _run_and_log(self, args: Sequence[str | None], timeout: float) -> str:
        """Run vagrant, append its output to the log, and return its stdout.

        Raises HostCommandError or CommandTimeoutError. Both errors include the last lines of output.
        """
        try:
            command: list[str] = self._make_vagrant_command(args)  # type: ignore[no-untyped-call]
        except RuntimeError as error:
            raise MissingProgramError(
                "vagrant is not installed", where="this machine", fix=_VAGRANT_INSTALL_ADVICE
            ) from error
        command_line = f"vagrant {' '.join(command[1:])}"
        stdout_lines: list[str] = []
        last_lines: deque[str] = deque(maxlen=_MAX_OUTPUT_LINES_IN_ERROR)
        with self.log_path.open("a", encoding="utf-8") as log:
            log.write(f"$ {command_line}\n")
            process = subprocess.Popen(
                commands.wrap_with_parent_death_signal(command),
                cwd=self.root,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                errors="replace",
                start_new_session=True,
                pass_fds=lock.get_held_lock_descriptors(),
            )
            reader_threads: list[threading.Thread] = []
            try:  # from here on Ctrl-C may come at any moment
                for stream, captured_lines in ((process.stdout, stdout_lines), (process.stderr, None)):
                    reader_threads.append(
                        threading.Thread(target=self._read_stream, args=(stream, captured_lines, last_lines, log.write))
                    )
                    reader_threads[-1].start()
                exit_status = process.wait(timeout)
            except subprocess.TimeoutExpired:
                raise CommandTimeoutError(
                    f"did not end within {timeout:g} s and was stopped: "
                    f"{command_line}{_format_output_tail(last_lines)}",
                    where="this machine",
                    fix=f"the full output is in {self.log_path}; software emulation is very slow",
                ) from None
            finally:
                _terminate_process_group(process)
                for reader in reader_threads:
                    if reader.ident is not None:  # the thread was started
                        reader.join()
        if exit_status != 0:
            raise HostCommandError(
                f"{command_line} ended with {exit_status}{_format_output_tail(last_lines)}",
                where="this machine",
                fix=f"the full output is in {self.log_path}",
            )
        return "".join(stdout_lines)

    def _read_stream(
        self,
        stream: IO[str] | None,
        captured_lines: list[str] | None,
        last_lines: deque[str],
        write_to_log: Callable[[str], object],
    ) -> None:
        for line in stream or ():
            write_to_log(line)
            if captured_lines is not None:
                captured_lines.append(line)
            if not line.lstrip().startswith(_NOISE_LINE_PREFIXES):
                last_lines.append(line.rstrip("\n"))
            self.on_output_line(line.rstrip("\n"))


def _format_output_tail(last_lines: Sequence[str]) -> str:
    text = "\n  ".join(line for line in last_lines if line.strip())
    return f":\n  {text}" if text else ", without output"


def _terminate_process_group(process: subprocess.Popen[str]) -> None:
    """Stop vagrant's process group by sending SIGINT, SIGTERM and SIGKILL in turn.

    SIGINT comes first because it lets Vagrant unlock its machines.
    """
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        if process.poll() is not None:
            return
        os.killpg(process.pid, signal_number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(_SIGNAL_GRACE_PERIOD_SECONDS)
