"""Reads the logs of this node's current or previous run of Ray, and finds a job's output in any run."""

from __future__ import annotations

import os
import re
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.log_files.log_limits import JOB_OUTPUT_PREFIX
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.session_files import list_finished_log_dirs, list_session_log_dirs
from sage_cluster.on_node.session.sessions import find_session_processes

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import JobOutputResponse, JobOutputSpec, LogSpec, LogTailResponse

RAYLET_LOG_FILE_NAME = "raylet.out"
MAX_LISTED_LOGS = 200
MAX_JOB_OUTPUT_BYTES = 1_000_000
"""The maximum output that is sent. As JSON it can be six times as large, and must still fit in an answer."""


class LogNotFoundError(CannotError):
    """There is no such log; the message lists the available ones."""


@runs_in("container or host")
def read_log(spec: LogSpec) -> LogTailResponse:
    """Return the last lines of a log file from this node's newest or previous run. Raises LogNotFoundError."""
    temp_dir, log_name = spec["temp_dir"], spec["log"]
    processes = find_session_processes(temp_dir)
    is_running_ray_skipped = spec.get("previous") and _is_ray_running(spec, {process.role for process in processes})
    for raylet in (process for process in processes if process.external_session_dir and not is_running_ray_skipped):
        temp_dir = os.path.dirname(raylet.external_session_dir)
        if log_name == RAYLET_LOG_FILE_NAME:  # Ray adds a number to this name if several nodes share a session.
            log_name = os.path.basename(raylet.options.get("--stdout-filepath", log_name))
    live_log_dirs = [] if is_running_ray_skipped else list_session_log_dirs(temp_dir)
    directories = live_log_dirs or list_finished_log_dirs(spec["temp_dir"], spec["log_dir"])
    if not directories:
        exception = ", except the running one" if is_running_ray_skipped else ""
        raise LogNotFoundError(f"no session has left logs in {spec['temp_dir']} or {spec['log_dir']}{exception}")
    directory = directories[-1]
    log_names, path = _list_logs(directory), directory / log_name
    if "/" in log_name or not os.path.isfile(path):
        raise LogNotFoundError(f"no log '{log_name}' in {directory}; there are: {', '.join(log_names)}")
    search_text = spec.get("containing", "")
    with path.open(errors="replace") as file:  # Read line by line: the log may not fit in memory.
        with suppress(OSError):  # the beginning of a huge log may have been freed
            file.seek(os.lseek(file.fileno(), 0, os.SEEK_DATA))
        last_lines = deque((line for line in file if search_text in line), maxlen=spec["lines"])
        bytes_read = os.lseek(file.fileno(), 0, os.SEEK_CUR)  # the number of bytes read
    session_latest_log_path = f"{temp_dir}/session_latest/logs/{log_name}"
    return {
        "path": str(path),
        "latest": session_latest_log_path,
        "text": "".join(last_lines).lstrip("\0"),
        "size": bytes_read,
        "files": log_names,
    }


@runs_in("container or host")
def read_job_output(spec: JobOutputSpec) -> JobOutputResponse:
    """Return the end of a job's output from the newest run of Ray that has it. Ray need not know the job."""
    # The submission id of a declared job is its name, two checksums and the number of its run.
    name_pattern = re.compile(rf"{JOB_OUTPUT_PREFIX}{re.escape(spec['job'])}(-[0-9a-f]{{8}}-[0-9a-f]{{12}}-\d+)?\.log")
    temp_dir = spec["temp_dir"]
    for directory in reversed([*list_finished_log_dirs(temp_dir, spec["log_dir"]), *list_session_log_dirs(temp_dir)]):
        with suppress(OSError):
            if paths := [directory / name for name in os.listdir(directory) if name_pattern.fullmatch(name)]:
                path = max(paths, key=os.path.getmtime)
                with path.open("rb") as file:
                    offset = file.seek(max(0, os.path.getsize(path) - MAX_JOB_OUTPUT_BYTES))
                    text = file.read(MAX_JOB_OUTPUT_BYTES).lstrip(b"\0").decode(errors="replace")
                return {"path": str(path), "text": text, "is_whole": not offset}
    return {"path": "", "text": "", "is_whole": False}


def _is_ray_running(spec: LogSpec, roles: set[str]) -> bool:
    return "raylet" in roles and (spec["role"] != "head" or "gcs" in roles)


def _list_logs(directory: Path) -> list[str]:
    """Return the names of the logs in a directory. If there are many, the long names of workers' logs are left out."""
    with os.scandir(directory) as entries:
        names = [entry.name for entry in entries if entry.is_file()]
    return sorted(sorted(names, key=lambda name: ("worker" in name, len(name)))[:MAX_LISTED_LOGS])
