"""Run code in a child process under the user account that runs the cluster."""

from __future__ import annotations

import errno
import os
import pwd
from collections.abc import Callable
from pathlib import Path

from sage_lab.faults.on_node.processes import CLUSTER_USER

_UNKNOWN_ERRNO = 255


def run_as_cluster_user(function: Callable[[], object]) -> int:
    """Call ``function`` in a child process that runs as the cluster's user.

    Returns 0 on success, or the error number if the function raised OSError.
    """
    child_pid = os.fork()
    if child_pid == 0:
        error_number = _UNKNOWN_ERRNO
        try:
            user = pwd.getpwnam(CLUSTER_USER)
            os.setgroups([])
            os.setresgid(user.pw_gid, user.pw_gid, user.pw_gid)
            os.setresuid(user.pw_uid, user.pw_uid, user.pw_uid)
            function()
            error_number = 0
        except OSError as error:
            error_number = error.errno or _UNKNOWN_ERRNO
        finally:
            os._exit(error_number)
    return os.waitstatus_to_exitcode(os.waitpid(child_pid, 0)[1])


def chown_to_cluster_user(path: Path) -> None:
    """Make the cluster's user the owner of the path, without following symlinks."""
    user = pwd.getpwnam(CLUSTER_USER)
    os.chown(path, user.pw_uid, user.pw_gid, follow_symlinks=False)


def describe_errno(error_number: int) -> str:
    """Return "succeeded" if the error number is 0, and otherwise a phrase such as "failed with EIO"."""
    return "succeeded" if error_number == 0 else f"failed with {errno.errorcode.get(error_number, error_number)}"
