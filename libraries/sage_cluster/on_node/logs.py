"""Reads the logs of this node's current Ray session. If there is none, reads the last session's logs."""

from __future__ import annotations

import os
from collections import deque
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.session_files import SESSION_NAME_GLOB, list_session_log_dirs, list_unarchived_log_dirs
from sage_cluster.on_node.sessions import find_session_processes

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import LogSpec, LogTailResponse

RAYLET_LOG_FILE_NAME = "raylet.out"


class LogNotFoundError(CannotError):
    """There is no such log; the message lists the available ones."""


def read_log(spec: LogSpec) -> LogTailResponse:
    """Return the last lines of a log file from this node's newest Ray session. Raises LogNotFoundError."""
    temp_dir, log_name = spec["temp_dir"], spec["log"]
    for raylet in (process for process in find_session_processes(temp_dir) if process.external_session_dir):
        temp_dir = os.path.dirname(raylet.external_session_dir)
        if log_name == RAYLET_LOG_FILE_NAME:  # Ray adds a number to this name if several nodes share a session.
            log_name = os.path.basename(raylet.options.get("--stdout-filepath", log_name))
    live_log_dirs = list_session_log_dirs(temp_dir)
    saved_log_dirs = sorted(Path(spec["log_dir"]).expanduser().glob(SESSION_NAME_GLOB))
    directories = live_log_dirs or list_unarchived_log_dirs(spec["temp_dir"]) or saved_log_dirs
    if not directories:
        raise LogNotFoundError(f"no session has left logs in {spec['temp_dir']} or {spec['log_dir']}")
    directory = directories[-1]
    log_names = sorted(entry.name for entry in directory.iterdir() if entry.is_file())
    if log_name not in log_names:
        raise LogNotFoundError(f"no log '{log_name}' in {directory}; there are: {', '.join(log_names)}")
    path = directory / log_name
    search_text = spec.get("containing", "")
    with path.open(errors="replace") as file:  # Read line by line: the log may not fit in memory.
        last_lines = deque((line for line in file if search_text in line), maxlen=spec["lines"])
        bytes_read = os.lseek(file.fileno(), 0, os.SEEK_CUR)  # the number of bytes read
    session_latest_log_path = f"{temp_dir}/session_latest/logs/{log_name}"
    return {
        "path": str(path),
        "latest": session_latest_log_path,
        "text": "".join(last_lines),
        "size": bytes_read,
        "files": log_names,
    }
