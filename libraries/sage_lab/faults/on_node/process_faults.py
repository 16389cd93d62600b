"""Faults that kill, terminate or suspend processes, or that simulate a crash loop."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable
from typing import Any

from sage_lab.faults.on_node import lease, ownership, processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

_KILL_INTERVAL_SECONDS = 0.05


class SignalEffect(Effect):
    """Sends a signal to one kind of Ray process, such as the raylet.

    SIGKILL and SIGTERM end the processes. SIGSTOP suspends them until the fault is healed.
    """

    def prepare(self) -> dict[str, Any]:
        return {"processes": find_processes_or_raise(self.plan["role"])}

    def apply(self) -> None:
        self._send_signal(signal.Signals[f"SIG{self.plan['signal']}"])

    def heal(self) -> None:
        """Resume the processes if they were suspended. Killed processes are left for the cluster manager to restart."""
        if self.plan["signal"] == "STOP":
            self._send_signal(signal.SIGCONT)

    def why_not_effective(self) -> str:
        expected_state = "T" if self.plan["signal"] == "STOP" else ""
        return self._describe_unexpected_states(lambda state_code: state_code == expected_state)

    def why_not_recovered(self) -> str:
        return self._describe_unexpected_states(lambda state_code: state_code != "T")

    def _send_signal(self, signal_number: signal.Signals) -> None:
        for pid, start_time in self.plan["processes"]:
            processes.send_signal(pid, start_time, signal_number)

    def _describe_unexpected_states(self, is_expected: Callable[[str], bool]) -> str:
        state_by_pid = {pid: processes.read_state(pid, start_time) for pid, start_time in self.plan["processes"]}
        return ", ".join(
            f"process {pid} is in state {state or 'ended'}"
            for pid, state in state_by_pid.items()
            if not is_expected(state)
        )


class CrashLoop(Effect):
    """Kills each Ray process of one kind as soon as it starts, until the fault is healed."""

    needs_background_process = True

    def prepare(self) -> dict[str, Any]:
        return {"processes": find_processes_or_raise(self.plan["role"])}

    def keep_active(self) -> None:
        while True:
            for pid, start_time in ownership.find_by_role(self.plan["role"]):
                processes.send_signal(pid, start_time, signal.SIGKILL)
            time.sleep(_KILL_INTERVAL_SECONDS)

    def why_not_effective(self) -> str:
        if not lease.find_background_process(self.fault_id):
            return "the process that kills new instances is not running"
        surviving_pids = [pid for pid, start_time in self.plan["processes"] if processes.read_state(pid, start_time)]
        return f"processes {surviving_pids} still run" if surviving_pids else ""


def find_processes_or_raise(role: str) -> list[list[int]]:
    """Return the pid and start time of each Ray process of a role. Raises CannotApplyFaultError if none runs."""
    matching_processes = ownership.find_by_role(role)
    if not matching_processes:
        raise CannotApplyFaultError(f"no {role} process of user {processes.CLUSTER_USER} runs here")
    return matching_processes


def kill_own_processes(_: object) -> dict[str, str]:
    """Kill the lab's processes. All are suspended first, so that none can start a new one."""
    victims: dict[int, int] = {}
    for signal_number in (signal.SIGSTOP, signal.SIGKILL):
        victims |= {pid: processes.read_start_time(pid) for pid in ownership.list_own_pids()}
        for pid, start_time in victims.items():
            processes.send_signal(pid, start_time, signal_number)
    return {}
