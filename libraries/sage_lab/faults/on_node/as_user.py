"""Runs code as the cluster's user, in a process of its own."""

from __future__ import annotations

import errno
import os
import pwd
from collections.abc import Callable
from pathlib import Path

from sage_lab.faults.on_node.processes import USER

_UNKNOWN_ERROR = 255


def as_user(work: Callable[[], object]) -> int:
    """Call ``work`` in a child process as the cluster's user. Returns 0, or the errno if it raised OSError."""
    child = os.fork()
    if child == 0:
        code = _UNKNOWN_ERROR
        try:
            user = pwd.getpwnam(USER)
            os.setgroups([])
            os.setresgid(user.pw_gid, user.pw_gid, user.pw_gid)
            os.setresuid(user.pw_uid, user.pw_uid, user.pw_uid)
            work()
            code = 0
        except OSError as error:
            code = error.errno or _UNKNOWN_ERROR
        finally:
            os._exit(code)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def give_to_user(path: Path) -> None:
    """Make the cluster's user the owner of the path, without following symlinks."""
    user = pwd.getpwnam(USER)
    os.chown(path, user.pw_uid, user.pw_gid, follow_symlinks=False)


def describe(code: int) -> str:
    """Describe 0 or an errno as the end of a sentence, such as "failed with EIO"."""
    return "succeeded" if code == 0 else f"failed with {errno.errorcode.get(code, code)}"
