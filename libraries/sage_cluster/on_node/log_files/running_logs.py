"""Keeps the logs of a running Ray within their limit. No file is deleted while a process uses it."""

from __future__ import annotations

import math
import os
import re
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.log_files.log_limits import (
    JOB_OUTPUT_PREFIX,
    MAX_TRUNCATED_LOG_BYTES,
    TRUNCATION_NOTICE,
    cap_to_disk,
    get_tail_bytes,
    iter_log_files,
    shrink_logs,
)
from sage_cluster.on_node.log_files.log_usage import measure_log_usage
from sage_cluster.on_node.session.sessions import is_owned_by_current_user, list_readable_processes
from sage_cluster.on_node.system.processes import list_all_processes, list_open_files
from sage_cluster.on_node.watching.conditions import get_disk_space, is_disk_filling

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sage_cluster.on_node.log_files.log_limits import LogFile

TARGET_FRACTION = 0.9
"""The share of the limit that pruning aims at, so that the logs are still within the limit at the next pass."""
MIN_IDLE_SECONDS = 10.0
"""The time for which a log is kept after its last line, so that Ray's log monitor can forward that line."""
LOG_NAME_PATTERN = re.compile(r"\.(out|err|log)(\.\d+)?$")
WORKER_PID_PATTERN = re.compile(r"worker.*[-_](\d+)\.(?:out|err|log)(?:\.0)?$", re.IGNORECASE)
HEADER_BYTES = 4096
HEADER_LINE_PATTERN = re.compile(rb"^:(?:job_id|actor_name):.*\n", re.MULTILINE)
"""Matches the lines from which Ray's log monitor learns whose output follows. Without a job, every driver gets it."""
JOB_IN_NAME_PATTERN = re.compile(r"worker-[0-9a-f]+-(?!f{8})([0-9a-f]{8})-\d+\.")
FORWARDED_LOG_PATTERN = re.compile(
    r"(?=(?P<kind>worker|raylet|gcs_server))(?:(?P=kind)-cut(?P<cuts>\d+)-)?"
    r"(?P<name>worker-.*\.(?:out|err)|(?:raylet|gcs_server)(?:\.\d+)?\.err)"
)
"""Matches a log that Ray's log monitor forwards, also under the name that it has after some cuts."""


def prune_running_logs(log_dir: str, max_bytes: int) -> None:
    """Prune the logs of ended processes until ``log_dir`` is within ``max_bytes`` and a quarter of its disk.

    If the logs that are in use endanger the disk by themselves, they are cut too.
    """
    if any(os.path.islink(path) for path in (log_dir, os.path.dirname(log_dir))):
        return
    directory, capacity_bytes = os.path.realpath(log_dir), get_disk_space(log_dir)[1]
    limit = cap_to_disk(max_bytes, capacity_bytes)
    target_bytes = int(TARGET_FRACTION * limit)
    files = list(iter_log_files(directory, limit))
    excess_bytes = sum(size for _, size, _ in files) - target_bytes
    if excess_bytes > 0:
        unused_logs, used_logs, monitored_paths = _split_by_use(sorted(files), directory)

        def delete(path: str) -> None:
            _delete_own_file(path, should_empty=path in monitored_paths)

        excess_bytes, deleted_paths = shrink_logs(unused_logs, excess_bytes, limit, _cut_to_tail, delete)
        takes_quarter_of_disk = 0 < capacity_bytes // 4 < target_bytes + excess_bytes
        if excess_bytes > 0 and (takes_quarter_of_disk or is_disk_filling(directory)):
            _cut_largest_logs(used_logs, excess_bytes, get_tail_bytes(limit))
        files = [file for file in files if file[2] not in deleted_paths]
    measure_log_usage(log_dir, files, math.inf)


def _split_by_use(files: Sequence[LogFile], directory: str) -> tuple[list[LogFile], list[LogFile], set[str]]:
    """Return the logs that no process uses, the other logs, and the paths that Ray's log monitor has open.

    The log monitor does not count as a user, because it keeps logs open long after their workers have ended. Files
    that are not named like logs, such as profiles, are in neither list.
    """
    open_paths: set[str] = set()
    monitored_paths: set[str] = set()
    live_pids = set()
    for process in list_readable_processes(directory):
        live_pids.add(str(process.pid))
        for path in list_open_files(process.pid):
            is_only_monitored = process.role == "log_monitor" and os.path.basename(path).startswith("worker-")
            (monitored_paths if is_only_monitored else open_paths).add(path)
    unused_logs: list[LogFile] = []
    used_logs: list[LogFile] = []
    idle_before = time.time() - MIN_IDLE_SECONDS
    for file in files:
        modified_at, _, path = file
        name = path.rpartition("/")[2]
        if LOG_NAME_PATTERN.search(name):
            # A process can hide its open files, but a worker's log has its pid in the name.
            pid_match = None if name.startswith(JOB_OUTPUT_PREFIX) else WORKER_PID_PATTERN.search(name)
            is_used = path in open_paths or modified_at > idle_before or bool(pid_match and pid_match[1] in live_pids)
            if output := FORWARDED_LOG_PATTERN.fullmatch(name):  # its writers know it by its first name
                is_used = is_used or os.path.join(directory, f"{output['name']} (deleted)") in open_paths
            (used_logs if is_used else unused_logs).append(file)
    return unused_logs, used_logs, monitored_paths


def _cut_largest_logs(files: Sequence[LogFile], excess_bytes: int, tail_bytes: int) -> None:
    for _, size, path in sorted(files, key=lambda file: -file[1]):
        if excess_bytes <= 0 or size <= tail_bytes:
            return
        with suppress(OSError):
            if not _has_positioned_writer(path):
                output = FORWARDED_LOG_PATTERN.fullmatch(os.path.basename(path))
                new_size = _cut_forwarded_log(path, output, tail_bytes) if output else _cut_to_tail(path, tail_bytes)
                excess_bytes -= size - new_size


def _cut_forwarded_log(path: str, output: re.Match[str], tail_bytes: int) -> int:
    """Cut a running process's log so that drivers get its new lines, and no old ones. Return the bytes that remain.

    Ray's log monitor waits until a shortened file has its former size again, but reads an unknown name from the start.
    So the file gets a new name, in a form that Ray's patterns for that kind of log match. Its last lines move to a name
    that the monitor ignores. Raises OSError.
    """
    directory, name, cuts = os.path.dirname(path), output["name"], int(output["cuts"] or 0)
    prefix = f"{output['kind']}-cut"
    header, tail, size = _cut(path, tail_bytes, keeps_tail=False)
    # The old name must never be missing, as the worker asks for its size at each task. With another file there, the
    # monitor lets go of this one, which it would otherwise forward twice.
    note = f"[cut: the last lines are in {name}.0, and later ones in {prefix}*-{name}]\n".encode()
    note_path = os.path.join(directory, f"{name}.0")
    _write_new_file(note_path, header + note, like=path)
    os.link(path, os.path.join(directory, f"{prefix}{cuts + 1}-{name}"), follow_symlinks=False)
    os.replace(note_path, path)
    _write_new_file(note_path, TRUNCATION_NOTICE + tail, like=path)
    if cuts > 1:
        with suppress(FileNotFoundError):
            os.unlink(os.path.join(directory, f"{prefix}{cuts - 1}-{name}"))
    return size + len(tail)


def _write_new_file(path: str, content: bytes, *, like: str) -> None:
    """Replace ``path`` by a file with the mode of the file ``like``. A link at ``path`` is not followed."""
    with suppress(FileNotFoundError):
        os.unlink(path)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, os.stat(like).st_mode & 0o777), "wb") as file:
        file.write(content)


def _delete_own_file(path: str, *, should_empty: bool) -> None:
    """Delete one of this user's files. ``should_empty`` frees its space although a reader has it open."""
    file_stat = os.lstat(path)
    if file_stat.st_uid != os.geteuid():
        raise PermissionError(path)
    if should_empty and file_stat.st_nlink == 1:
        os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW | os.O_NONBLOCK))
    os.unlink(path)


def _cut_to_tail(path: str, tail_bytes: int) -> int:
    """Shorten a log to its header and its last whole lines, and return its new size. Raises OSError."""
    return _cut(path, tail_bytes, keeps_tail=True)[2]


def _cut(path: str, tail_bytes: int, *, keeps_tail: bool) -> tuple[bytes, bytes, int]:
    """Shorten a log, and return its header, its last whole lines and its new size. Raises OSError.

    The file is rewritten in place, which needs no free space, and lets a writer that appends go on.
    """
    if not is_owned_by_current_user(path):
        raise PermissionError(path)
    with open(os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK), "r+b", buffering=0) as file:
        file_stat = os.fstat(file.fileno())
        if file_stat.st_nlink > 1 or file_stat.st_size <= MAX_TRUNCATED_LOG_BYTES + 2 * HEADER_BYTES:
            raise PermissionError(path)  # another name's content would go too, or too little is gained
        header_lines = dict.fromkeys(HEADER_LINE_PATTERN.findall(file.read(MAX_TRUNCATED_LOG_BYTES)))
        header = b"".join(header_lines)[:HEADER_BYTES]
        header = header[: header.rfind(b"\n") + 1]
        if b":job_id:" not in header and (job := JOB_IN_NAME_PATTERN.search(os.path.basename(path))):
            header = f":job_id:{job[1]}\n".encode() + header  # release 0.5.0 has replaced the beginning by zeros
        tail = os.pread(file.fileno(), tail_bytes, file_stat.st_size - tail_bytes).lstrip(b"\0")
        # Ray's jobs API reads strict UTF-8, so a line that is too long must still begin with a whole character.
        tail = tail.partition(b"\n")[2] or tail.lstrip(bytes(range(0x80, 0xC0)))
        file.seek(0)
        file.write(header + TRUNCATION_NOTICE + (tail if keeps_tail else b""))
        file.write(os.pread(file.fileno(), MAX_TRUNCATED_LOG_BYTES, file_stat.st_size))  # written meanwhile
        size = file.truncate()
        os.utime(file.fileno(), ns=(file_stat.st_atime_ns, file_stat.st_mtime_ns))
        return header, tail, size


def _has_positioned_writer(path: str) -> bool:
    """Return whether a process writes to a file without appending. After a cut, it would leave a run of zero bytes."""
    for process in list_all_processes():
        with suppress(OSError):
            for descriptor in os.listdir(f"/proc/{process.pid}/fd"):
                with suppress(OSError):
                    if os.readlink(f"/proc/{process.pid}/fd/{descriptor}") == path:
                        with open(f"/proc/{process.pid}/fdinfo/{descriptor}") as file:
                            flags = int(file.read().partition("flags:")[2].split()[0], 8)
                        if flags & os.O_ACCMODE != os.O_RDONLY and not flags & os.O_APPEND:
                            return True
    return False
