"""The watcher process, which heals a fault when the fault's time limit (lease) expires.

Usage: ``python -m sage_lab.faults.lease_process LAB FAULT SECONDS``

The watcher prints its pid, so that the caller can register the process for cleanup. It waits for the caller to confirm
the registration on stdin, and then sleeps until the lease expires. A termination signal, as at a logout, ends the lease
early, because nobody might be left to heal the fault.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time

from sage_cli.waiting import Deadline
from sage_lab.faults import record
from sage_lab.faults.inject import find
from sage_lab.faults.lease import START_TIMER_MESSAGE
from sage_lab.lab import Lab
from sage_lab.machine.signals import defer_termination, interrupt_once


def main(lab_name: str, fault_id: str, lease_seconds: float) -> None:
    """Wait for ``lease_seconds``, then heal the fault if it is still active."""
    deadline = Deadline(lease_seconds)
    with interrupt_once() as drop_signals:
        with contextlib.suppress(KeyboardInterrupt):
            sys.stdout.write(f"{os.getpid()}\n")
            sys.stdout.flush()
            if sys.stdin.readline() != START_TIMER_MESSAGE:
                return
            time.sleep(deadline.remaining_seconds())  # a timer: there is no condition to poll
            drop_signals()
        with defer_termination():
            attached_lab = Lab.attach(lab_name)
            if record.is_active(attached_lab.directory, fault_id):
                find(attached_lab, fault_id).heal()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], float(sys.argv[3]))
