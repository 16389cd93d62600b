"""Run commands on the local machine.

If the calling process dies, its commands are killed. Commands also inherit the lab locks that the caller holds, so no
other process can lock the same lab until they have exited.
"""

from __future__ import annotations

import contextlib
import logging
import os
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from sage_lab.errors import CommandTimeoutError, HostCommandError, MissingProgramError
from sage_lab.machine import apt, lock, signals
from sage_lab.model import Completed

PACKAGE_BY_PROGRAM = {
    "runc": "runc",
    "tini": "tini",
    "sshd": "openssh-server",
    "ssh": "openssh-client",
    "ssh-keygen": "openssh-client",
    "ip": "iproute2",
    "nft": "nftables",
    "setpriv": "util-linux",
}
"""Maps each program that a container lab needs to its Debian package."""

OPTIONAL_PACKAGE_BY_PROGRAM = {
    "virsh": "libvirt-clients",
    "ssh-keyscan": "openssh-client",
    "docker": "docker.io",
    "mke2fs": "e2fsprogs",
}
"""Maps each program that only some providers need to its Debian package."""

DEFAULT_UMASK = 0o022
"""The umask for files that the lab creates. It lets all users on the nodes read them."""
_MAX_RUNS_UNDER_SIGNALS = 5

log = logging.getLogger(__name__)
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def find_program(program: str) -> str:
    """Return the path of a program. Raises MissingProgramError, with installation advice, if it is not found."""
    path = shutil.which(program, path=SYSTEM_PATH)
    if path is None:
        package = {**PACKAGE_BY_PROGRAM, **OPTIONAL_PACKAGE_BY_PROGRAM}.get(program, program)
        raise MissingProgramError(
            f"{program} is not installed", where="this machine", fix=apt.format_install_command([package])
        )
    return path


@contextlib.contextmanager
def use_default_umask() -> Iterator[None]:
    """Set the umask to 022 for the duration of a ``with`` block. This affects all threads."""
    previous_umask = os.umask(DEFAULT_UMASK)
    try:
        yield
    finally:
        os.umask(previous_umask)


def wrap_with_default_signal_handlers(argv: Sequence[str]) -> list[str]:
    """Wrap a command so that it runs with the default handlers for SIGINT and SIGQUIT.

    If a script or cron started this process in the background, this process ignores both signals. Without the wrapper,
    the command would inherit that setting. See signal(7).
    """
    return [find_program("env"), "--default-signal=INT,QUIT", "--", *argv]


def wrap_with_parent_death_signal(argv: Sequence[str]) -> list[str]:
    """Wrap a command so that it is killed when the thread that started it exits."""
    return wrap_with_default_signal_handlers([find_program("setpriv"), "--pdeathsig", "KILL", *argv])


def run_unchecked(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    timeout: float = 60.0,
    output_path: Path | None = None,
    on_timeout: Callable[[], None] | None = None,
    inherit_locks: bool = True,
    environment: Mapping[str, str] | None = None,
) -> Completed:
    """Run a command to completion, and return its output and exit status.

    Output is captured in files rather than pipes, so the call returns even if the command leaves background processes
    running. If ``output_path`` is given, stdout and stderr are both saved to that file. The command gets a fixed PATH,
    a fixed locale and the variables in ``environment``.

    After ``timeout`` seconds, kills the command, calls ``on_timeout`` and raises CommandTimeoutError.

    By default, the command inherits every lab lock that this process holds. Pass ``inherit_locks=False`` for a command
    that runs on a node. Otherwise, the command could inherit another thread's lock and keep it locked after that thread
    has finished.

    While termination signals are deferred, Ctrl-C does not reach the command, and it is run again if such a signal
    kills it. A logout sends those to every process.
    """
    for _ in range(_MAX_RUNS_UNDER_SIGNALS):
        result = _run_once(
            argv,
            stdin=stdin,
            timeout=timeout,
            output_path=output_path,
            on_timeout=on_timeout,
            inherit_locks=inherit_locks,
            environment=environment,
        )
        if -result.returncode not in signals.TERMINATION_SIGNALS or not signals.is_termination_deferred():
            break
    return result


def _run_once(
    argv: Sequence[str],
    *,
    stdin: str | None,
    timeout: float,
    output_path: Path | None,
    on_timeout: Callable[[], None] | None,
    inherit_locks: bool,
    environment: Mapping[str, str] | None,
) -> Completed:
    wrapped_argv = wrap_with_parent_death_signal([find_program(argv[0]), *argv[1:]])
    started_at = time.monotonic()
    with contextlib.ExitStack() as exit_stack:
        stdin_file = exit_stack.enter_context(tempfile.TemporaryFile())
        stdin_file.write((stdin or "").encode())
        stdin_file.seek(0)
        if output_path is None:
            stdout_file, stderr_file = (exit_stack.enter_context(tempfile.TemporaryFile()) for _ in range(2))
        else:
            stdout_file = stderr_file = exit_stack.enter_context(output_path.open("w+b"))
        process = subprocess.Popen(
            wrapped_argv,
            stdin=stdin_file,
            stdout=stdout_file,
            stderr=stderr_file,
            env={"PATH": SYSTEM_PATH, "LC_ALL": "C.UTF-8", **(environment or {})},
            pass_fds=lock.get_held_lock_descriptors() if inherit_locks else (),
            umask=DEFAULT_UMASK,
            start_new_session=signals.is_termination_deferred(),
        )
        try:
            returncode = process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise CommandTimeoutError(
                f"did not end within {timeout:g} s and was killed: {' '.join(argv)}",
                where="this machine",
                fix="check whether the machine is overloaded, then try again",
            ) from None
        finally:
            if process.returncode is None:
                process.kill()
                process.wait()
                if on_timeout is not None:
                    on_timeout()
        output_texts = [_read_text(stdout_file)] if output_path else [_read_text(stdout_file), _read_text(stderr_file)]
    log.debug("%s ended with %d after %.2f s", shlex.join(argv), returncode, time.monotonic() - started_at)
    return Completed(tuple(argv), returncode, output_texts[0], output_texts[-1])


def start_connected(argv: Sequence[str], environment: Mapping[str, str] | None = None) -> socket.socket:
    """Start a command, and return a socket for its input and output. The command must end with its input."""
    own_end, other_end = socket.socketpair()
    with other_end:
        process = subprocess.Popen(
            [find_program(argv[0]), *argv[1:]],
            stdin=other_end.fileno(),
            stdout=other_end.fileno(),
            stderr=subprocess.DEVNULL,
            env={"PATH": SYSTEM_PATH, "LC_ALL": "C.UTF-8", **(environment or {})},
            cwd="/",
            start_new_session=True,
        )
    threading.Thread(target=process.wait, name="reaper", daemon=True).start()
    return own_end


def _read_text(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace")


def run(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    timeout: float = 60.0,
    output_path: Path | None = None,
) -> Completed:
    """Run a command and return its result. Raises HostCommandError with the output if the exit status is not 0."""
    result = run_unchecked(argv, stdin=stdin, timeout=timeout, output_path=output_path)
    if result.returncode != 0:
        output = (result.stderr.strip() or result.stdout.strip() or "no output")[-2000:]
        raise HostCommandError(
            f"{' '.join(argv)} ended with {result.returncode}: {output}",
            where="this machine",
            fix="'sage-lab doctor' checks this machine",
        )
    return result
