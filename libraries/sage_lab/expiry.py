"""Remove a lab once nobody has used it for some time.

A user of the lab holds a lock on a file in its directory, whose modification time is that of the last use. A timer
process, ``python -m sage_lab.expiry LAB SECONDS``, removes the lab. The timer exits when that file is gone.
"""

from __future__ import annotations

import fcntl
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabBusyError
from sage_lab.machine import detached
from sage_lab.machine.lock import try_lock
from sage_lab.machine.namespaces import call_on_host
from sage_lab.state import get_lab_directory, sweep

LAST_USE_FILE_NAME = "last-use"
POLL_SECONDS = 1.0
CLAIM_TIMEOUT_SECONDS = 5.0
_TIMER_VARIABLES = ("PATH", "HOME", "PYTHONPATH", "VAGRANT_HOME", "LIBVIRT_DEFAULT_URI", "XDG_RUNTIME_DIR")
"""The timer gets no other variable, because it outlives a run whose environment may have secrets."""


class LabClaim:
    """The exclusive use of a lab that expires. The claim also ends with its process."""

    def __init__(self, directory: Path) -> None:
        """Raises LabBusyError if another process has claimed the lab."""
        self._directory = directory
        self._file = (directory / LAST_USE_FILE_NAME).open("ab")
        if wait_while(lambda: not try_lock(self._file), Deadline(CLAIM_TIMEOUT_SECONDS)):
            self._file.close()
            raise LabBusyError(
                f"another run is using the warm lab {directory.name}",
                where=str(directory),
                fix="wait for it, or set SAGE_LAB to another name for a separate lab",
            )

    @property
    def is_valid(self) -> bool:
        """False once the lab has been removed or rebuilt."""
        return _exists(self._file)

    def start_timer(self, idle_seconds: float) -> None:
        """Have the lab removed after this long without a claim, unless its timer runs already."""
        directory, pid_path = self._directory, self._directory / "expiry.pid"
        if not detached.read_pid_if_running(pid_path):
            variables = [f"{name}={os.environ[name]}" for name in _TIMER_VARIABLES if name in os.environ]
            program = [sys.executable, "-m", __name__, directory.name, str(idle_seconds)]
            argv = ["env", f"SAGE_LAB_HOME={directory.parent}", *variables, *program]
            call_on_host(lambda: detached.start(argv, pid_path, directory / "expiry.log"))

    def release(self) -> None:
        with self._file:
            os.utime(self._file.fileno())


def is_expiring(directory: Path) -> bool:
    return (directory / LAST_USE_FILE_NAME).exists()


def cancel_expiry(directory: Path) -> None:
    """Let the lab stay until it is taken down. A claimed lab is left as it is."""
    with suppress(FileNotFoundError), (directory / LAST_USE_FILE_NAME).open("rb") as file:
        if try_lock(file):
            (directory / LAST_USE_FILE_NAME).unlink()


def remove_when_unused(name: str, idle_seconds: float) -> None:
    """Wait until the lab has had no claim for ``idle_seconds``, and remove it. Raises LabError."""
    with (get_lab_directory(name) / LAST_USE_FILE_NAME).open("rb") as file:
        while _exists(file):
            if not try_lock(file):
                os.utime(file.fileno())  # a run that is killed cannot record its end
            elif _exists(file) and time.time() - os.fstat(file.fileno()).st_mtime >= idle_seconds:
                sweep(name)
                return
            fcntl.flock(file, fcntl.LOCK_UN)
            time.sleep(POLL_SECONDS)


def _exists(file: BinaryIO) -> bool:
    try:
        return os.path.samestat(Path(file.name).stat(), os.fstat(file.fileno()))
    except FileNotFoundError:
        return False


if __name__ == "__main__":
    remove_when_unused(sys.argv[1], float(sys.argv[2]))
