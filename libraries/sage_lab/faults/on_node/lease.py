"""Time limits (leases) for faults that run on a node.

A timer process heals each fault when its lease expires. Some faults also need a background process that keeps them
active, called the holder. The timer kills the holder before it heals the fault.

While a lease is active, ``/run/sage-lab-faults/<id>.json`` contains the pid and start time of the timer and of the
holder.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from sage_lab.faults.on_node import processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect, wait_until

LEASE_DIRECTORY = Path("/run/sage-lab-faults")
_PROCESS_EXIT_TIMEOUT_SECONDS = 5.0
_HEAL_RETRY_DELAY_SECONDS = 1.0
_READY_MESSAGE = "ready"
_OOM_SCORE_ADJ_FILE = Path("/proc/self/oom_score_adj")


def start_heal_timer(effect: Effect, seconds: float) -> None:
    """Start a timer process that heals the fault after ``seconds``, measured on the monotonic clock.

    If the fault needs a background process to stay active, start that process too. Both processes outlive the caller.
    Returns once their pids have been recorded. Raises CannotApplyFaultError if they do not start.
    """
    deadline = time.monotonic() + seconds
    read_fd, write_fd = os.pipe()
    if os.fork() == 0:
        _run_as_daemon(lambda: _run_heal_timer(effect, deadline, write_fd))
    os.close(write_fd)
    with os.fdopen(read_fd, "r", encoding="utf-8") as pipe:
        startup_message = pipe.read()
    os.wait()
    if startup_message != _READY_MESSAGE:
        raise CannotApplyFaultError(f"the lease did not start: {startup_message or 'it ended'}")


def cancel_heal_timer(fault_id: str) -> None:
    """Kill the timer process that would heal a fault, and any background process that keeps the fault active."""
    path = LEASE_DIRECTORY / f"{fault_id}.json"
    if not path.exists():
        return
    lease_processes = json.loads(path.read_text(encoding="utf-8"))
    pid, start_time = lease_processes["timer"]
    if pid != os.getpid():
        processes.send_signal(pid, start_time, signal.SIGKILL)
    if lease_processes["holder"]:
        _kill_background_process(*lease_processes["holder"])
    path.unlink()


def find_background_process(fault_id: str) -> tuple[int, int] | None:
    """Return the pid and start time of the process that keeps a fault active, or None if it is not running."""
    path = LEASE_DIRECTORY / f"{fault_id}.json"
    if not path.exists():
        return None
    process = json.loads(path.read_text(encoding="utf-8"))["holder"]
    return (process[0], process[1]) if process and processes.read_state(*process) else None


def _run_heal_timer(effect: Effect, deadline: float, ready_pipe_fd: int) -> None:
    try:
        _exempt_from_oom_killer()
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so that a dead holder leaves no zombie
        background_process = (
            _start_background_process(effect, ready_pipe_fd) if effect.needs_background_process else None
        )
        _write_lease_pid_file(effect.fault_id, background_process)
        os.write(ready_pipe_fd, _READY_MESSAGE.encode())
    except OSError as error:
        os.write(ready_pipe_fd, str(error).encode())
        raise
    finally:
        os.close(ready_pipe_fd)
    while (seconds_left := deadline - time.monotonic()) > 0:
        time.sleep(seconds_left)  # a timer: there is no condition to poll
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    while (LEASE_DIRECTORY / f"{effect.fault_id}.json").exists():
        try:
            if background_process:
                _kill_background_process(*background_process)
            effect.heal()
            cancel_heal_timer(effect.fault_id)
        except (CannotApplyFaultError, OSError, subprocess.SubprocessError):  # busy, or another fault prevents forking
            time.sleep(_HEAL_RETRY_DELAY_SECONDS)


def _start_background_process(effect: Effect, ready_pipe_fd: int) -> list[int]:
    pid = os.fork()
    if pid == 0:
        os.close(ready_pipe_fd)
        os.setpgid(0, 0)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        _OOM_SCORE_ADJ_FILE.write_text("0", encoding="utf-8")
        _call_and_exit(effect.keep_active)
    with contextlib.suppress(PermissionError, ProcessLookupError):  # the child set its own group, or has exited
        os.setpgid(pid, pid)
    return [pid, processes.read_start_time(pid)]


def _kill_background_process(leader_pid: int, start_time: int) -> None:
    """Kill the process group that keeps a fault active, and wait until all of its processes have exited."""
    wait_until(
        lambda: not processes.kill_process_group(leader_pid, start_time),
        f"process group {leader_pid} does not end",
        _PROCESS_EXIT_TIMEOUT_SECONDS,
    )


def _write_lease_pid_file(fault_id: str, background_process: list[int] | None) -> None:
    LEASE_DIRECTORY.mkdir(mode=0o700, exist_ok=True)
    path = LEASE_DIRECTORY / f"{fault_id}.json"
    temporary_path = path.with_suffix(".new")
    timer_pid_and_start_time = [os.getpid(), processes.read_start_time(os.getpid())]
    temporary_path.write_text(
        json.dumps({"timer": timer_pid_and_start_time, "holder": background_process}), encoding="utf-8"
    )
    temporary_path.replace(path)


def _exempt_from_oom_killer() -> None:
    """Exempt this process from the OOM killer, if that is permitted.

    This process heals the fault, so it must survive even if the fault exhausts the node's memory.
    """
    with contextlib.suppress(PermissionError):
        _OOM_SCORE_ADJ_FILE.write_text("-1000", encoding="utf-8")


def _run_as_daemon(function: Callable[[], None]) -> None:
    """Run ``function`` in a daemon process.

    The daemon has its own session and is detached from its parent. Its standard streams are redirected to /dev/null.
    """
    os.setsid()
    if os.fork() != 0:
        os._exit(0)
    os.chdir("/")
    devnull = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(devnull, descriptor)
    _call_and_exit(function)


def _call_and_exit(function: Callable[[], None]) -> None:
    try:
        function()
    finally:
        os._exit(0)
