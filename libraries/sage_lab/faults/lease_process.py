"""The watcher process, which heals a fault when the fault's time limit (lease) expires.

Usage: ``python -m sage_lab.faults.lease_process LAB FAULT SECONDS``

The watcher prints its pid and waits until the caller has recorded the pid. It then sleeps until the lease expires.
"""

from __future__ import annotations

import os
import sys
import time

from sage_cli.waiting import Deadline
from sage_lab.faults import record
from sage_lab.faults.inject import find
from sage_lab.faults.lease import START_TIMER_MESSAGE
from sage_lab.lab import Lab


def main(lab: str, fault: str, seconds: float) -> None:
    """Wait for ``seconds``, then heal the fault if it is still active."""
    deadline = Deadline(seconds)
    sys.stdout.write(f"{os.getpid()}\n")
    sys.stdout.flush()
    if sys.stdin.readline() != START_TIMER_MESSAGE:
        return
    time.sleep(deadline.remaining_seconds())  # a timer: there is no condition to poll
    attached_lab = Lab.attach(lab)
    if record.is_active(attached_lab.directory, fault):
        find(attached_lab, fault).heal()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], float(sys.argv[3]))
