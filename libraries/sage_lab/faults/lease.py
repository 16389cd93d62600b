"""Time limits (leases) for faults that are injected from outside a node.

For each such fault, a timer process (the watcher) runs on this machine and heals the fault when the lease expires. The
process is killed if the fault is healed earlier or the lab is removed.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from sage_lab.faults import record
from sage_lab.faults.errors import FaultError
from sage_lab.faults.on_node import processes
from sage_lab.ledger import Ledger, register_undo_handler
from sage_lab.machine import commands
from sage_lab.machine.namespaces import call_on_host

LEDGER_KIND = "fault-watcher"
LOG_FILE_NAME = "watcher.log"
START_TIMER_MESSAGE = "go\n"
_PROCESS_EXIT_TIMEOUT_SECONDS = 5.0


def start_heal_timer(lab_directory: Path, fault_id: str, seconds: float) -> None:
    """Start a background process that heals the fault after ``seconds``.

    The process is registered for cleanup before it starts to wait, so removing the lab also kills the process.
    """
    call_on_host(lambda: _spawn_heal_timer_process(lab_directory, fault_id, seconds))


def cancel_heal_timer(lab_directory: Path, fault_id: str) -> None:
    """Kill the timer process that would heal the fault when its time limit expires.

    Does nothing when called by the timer process itself.
    """
    for entry in Ledger(lab_directory).read_entries():
        is_timer_of_this_fault = entry.kind == LEDGER_KIND and entry.target.endswith(f" {fault_id}")
        if is_timer_of_this_fault and int(entry.target.split()[0]) != os.getpid():
            kill_heal_timer_process(entry.target)


@register_undo_handler(
    LEDGER_KIND, is_owned_by_lab=lambda _, target: re.fullmatch(r"\d{1,9} \d{1,18} \w+", target) is not None
)
def kill_heal_timer_process(target: str) -> bool:
    """Kill the timer process that would heal a fault, and return whether the process was running.

    ``target`` has the form ``<pid> <start time> <fault id>``.
    """
    pid, start_time = map(int, target.split()[:2])
    was_running = processes.send_signal(pid, start_time, signal.SIGKILL)
    wait_while(lambda: processes.read_state(pid, start_time), Deadline(_PROCESS_EXIT_TIMEOUT_SECONDS))
    return was_running


def _spawn_heal_timer_process(lab_directory: Path, fault_id: str, seconds: float) -> None:
    argv = [sys.executable, "-m", "sage_lab.faults.lease_process", lab_directory.name, fault_id, str(seconds)]
    with (lab_directory / record.RECORD_DIRECTORY_NAME / LOG_FILE_NAME).open("ab") as log:
        # setsid forks, so this process need not reap the watcher.
        setsid_process = subprocess.Popen(
            commands.wrap_with_default_signal_handlers([commands.find_program("setsid"), "--fork", *argv]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            cwd="/",
            env={**os.environ, "SAGE_LAB_HOME": str(lab_directory.parent)},
        )
    with setsid_process:
        if setsid_process.stdin is None or setsid_process.stdout is None:
            raise FaultError("the lease has no pipes", where=str(lab_directory))
        pid = setsid_process.stdout.readline().strip()
        if not pid.isdigit():
            raise FaultError(
                "the lease of the fault did not start",
                where=str(lab_directory / record.RECORD_DIRECTORY_NAME / LOG_FILE_NAME),
                fix="see that file for the reason",
            )
        Ledger(lab_directory).record(LEDGER_KIND, f"{pid} {processes.read_start_time(int(pid))} {fault_id}")
        setsid_process.stdin.write(START_TIMER_MESSAGE)
