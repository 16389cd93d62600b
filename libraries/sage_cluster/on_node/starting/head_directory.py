"""Works around Ray versions before 2.55, which ignore ``--temp-dir`` on workers.

These versions create a worker's session directory at the same path as the head's. This module links to that directory
from the worker's ``temp_dir``, so that the logs can be found even after a crash.

Nodes on the same machine share that session directory. `session/session_files.py` removes it when the last of
them stops.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.private_directories import restrict_directory_permissions
from sage_cluster.on_node.session.session_files import create_session_symlinks
from sage_cluster.on_node.starting import preflight
from sage_cluster.on_node.starting.versions import VersionMismatchError, parse_major_minor, query_ray_versions
from sage_cluster.on_node.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from sage_cluster.on_node.protocol import StartSpec
    from sage_cluster.on_node.system.environment import RayEnvironment

WORKER_TEMP_DIR_MIN_VERSION = (2, 55)


def get_inherited_temp_dir(spec: StartSpec, environment: RayEnvironment) -> str:
    """Return the head's ``temp_dir`` if Ray will use that path on this worker, and "" otherwise.

    Before version 2.55, Ray ignores a worker's own ``temp_dir``. Also returns "" if the two paths are the same.
    """
    head_temp_dir = spec["head_raylet"].get("temp_dir", "") if spec["head_raylet"] else ""
    if not head_temp_dir or os.path.normpath(head_temp_dir) == os.path.normpath(spec["temp_dir"]):
        return ""
    try:
        ray_version = (spec["head_versions"] or query_ray_versions(environment))["ray"]
    except VersionMismatchError:
        return ""  # cluster.version_check is off; the session is linked once its raylet runs
    return head_temp_dir if () < parse_major_minor(ray_version) < WORKER_TEMP_DIR_MIN_VERSION else ""


def check_inherited_temp_dir(directory: str) -> None:
    """Raise StartError if this user cannot create or use ``directory`` on this worker. Nothing is changed.

    ``directory`` is the path of the head's ``temp_dir``, which Ray before 2.55 also uses on workers.
    """
    with _wrap_temp_dir_errors(directory):
        preflight.check_directory_creatable(directory)


@contextmanager
def link_and_lock_session_dir(head_temp_dir: str, spec: StartSpec, deadline: float) -> Iterator[None]:
    """Create a Ray session directory under ``head_temp_dir``, and lock it while a worker starts.

    A symlink to the session is put in the worker's ``temp_dir``. Does nothing if ``head_temp_dir`` is empty. Raises
    StartError.

    The lock is needed because two simultaneous runs of `ray start` on one machine would choose the same socket names.
    If the lock is still taken at ``deadline``, the start continues without it.
    """
    if not head_temp_dir:
        yield
        return
    session_dir = os.path.join(head_temp_dir, spec["session"])
    is_private = "head_temp_dir" in spec.get("private_dirs", ())
    with _wrap_temp_dir_errors(head_temp_dir):
        preflight.create_temp_dir(head_temp_dir, is_private=is_private)
        create_session_symlinks(spec["temp_dir"], session_dir)
        descriptor = os.open(session_dir, os.O_RDONLY)
    try:
        wait_until(lambda: _try_lock(descriptor), deadline)
        yield
    finally:
        os.close(descriptor)
        with suppress(OSError):
            restrict_directory_permissions(head_temp_dir, is_private=is_private)


def _try_lock(descriptor: int) -> bool:
    """Try to lock an open file without blocking. Returns False only if another process holds the lock.

    Other errors count as success, so that Ray can start on a file system that does not support locks.
    """
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True


@contextmanager
def _wrap_temp_dir_errors(directory: str) -> Iterator[None]:
    try:
        yield
    except (StartError, OSError) as error:
        raise StartError(
            f"Ray before 2.55 makes a worker use the head's temp_dir {directory}, which is not possible here "
            f"({str(error).partition(';')[0]}); set head.temp_dir to a path that this user can own here, give nodes "
            "on one machine the same user, or install Ray 2.55 or newer"
        ) from error
