"""End the processes that applications have left on a lab's node, and delete their files.

Standard input has a JSON object. If it has only ``directories``, their entries are printed and nothing is changed.
With ``keep`` and ``ray_directory``, all other entries that this user owns are deleted. With ``application``,
the name of one application's directory, only its processes outside Ray are killed.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

APPLICATION_PATH_PATTERN = re.compile(rb"/sage-(application-|driver-|dependencies/)|/working_dir_files/")
RAY_WORKER_PATTERN = re.compile(rb"ray::|.*/(default|setup)_worker\.py\0", re.DOTALL)
JOB_FILES_GLOB = "job_files_*"
KILL_TIMEOUT_SECONDS, POLL_SECONDS = 10.0, 0.02
PROCESS_LOG_PATTERN = re.compile(r"(?:python-core-)?(?:worker|driver)-.*[-_](\d+)\.(?:out|err|log)")


def list_entries(directories: Sequence[str]) -> list[Path]:
    return [entry for directory in directories for entry in Path(directory).expanduser().glob("*")]


def find_processes(pattern: re.Pattern[bytes], *, includes_ray: bool) -> list[int]:
    """Return the processes whose working directory or environment matches."""
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited, or belongs to another user
            is_match = pattern.search(bytes((process / "cwd").readlink()) + (process / "environ").read_bytes())
            if is_match and (includes_ray or not RAY_WORKER_PATTERN.match((process / "cmdline").read_bytes())):
                pids.append(int(process.name))
    return pids


def kill_processes(pids: Sequence[int]) -> None:
    for pid in pids:
        with suppress(OSError):
            os.kill(pid, signal.SIGKILL)


def kill_daemons(application: str) -> None:
    """Kill an application's own processes, and wait until their ports and locks are free."""
    deadline = time.monotonic() + KILL_TIMEOUT_SECONDS
    while pids := find_processes(re.compile(re.escape(application.encode())), includes_ray=False):
        if time.monotonic() > deadline:
            sys.exit(f"the processes {pids} do not end")
        kill_processes(pids)
        time.sleep(POLL_SECONDS)


def delete_new_entries(directories: Sequence[str], keep: Sequence[str]) -> None:
    kept_paths = [Path(path).expanduser() for path in keep]
    for entry in list_entries(directories):
        with suppress(FileNotFoundError):
            if entry.lstat().st_uid == os.getuid() and not any(path.is_relative_to(entry) for path in kept_paths):
                _delete(entry)


def clear_ray_directory(directory: Path) -> None:
    """Delete earlier sessions, and the current one's copies of the applications' code and output."""
    session = (directory / "session_latest").resolve()
    stale_paths = [
        *directory.glob(JOB_FILES_GLOB),
        *session.glob("artifacts/*"),
        *(path for path in directory.glob("session_2*") if path.name != session.name),
        # Ray would reuse a package that it has named after its content, without checking that it is still there.
        *(path for path in session.glob("runtime_resources/working_dir_files/*") if "_ray_pkg_" not in path.name[:9]),
        *session.glob("logs/serve/replica_*"),
        *(
            path
            for path in session.glob("logs/*")
            if (match := PROCESS_LOG_PATTERN.match(path.name)) and not Path("/proc", match[1]).exists()
        ),
    ]
    for path in stale_paths:
        _delete(path)
    for path in (*session.glob("logs/runtime_env*"), *session.glob("logs/serve/*.log")):
        os.truncate(path, 0)


def delete_saved_job_files(log_dir: Path) -> None:
    """Delete what the managers have kept of applications' files, at any depth, since suites vary ``log_dir``."""
    for path in sorted(log_dir.glob(f"**/{JOB_FILES_GLOB}")):
        _delete(path)


def _delete(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def main(request: dict[str, Any]) -> None:
    if "application" in request:
        kill_daemons(request["application"])
        return
    if "keep" not in request:
        json.dump(list(map(str, list_entries(request["directories"]))), sys.stdout)
        return
    kill_processes(find_processes(APPLICATION_PATH_PATTERN, includes_ray=True))
    delete_new_entries(request["directories"], [*request["keep"], request["ray_directory"]])
    clear_ray_directory(Path(request["ray_directory"]))
    delete_saved_job_files(Path("~/.sage/logs").expanduser())


if __name__ == "__main__":
    main(json.load(sys.stdin))
