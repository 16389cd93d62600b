"""Start, watch or stop a program on a node.

The script reads a JSON request from standard input and prints a JSON response. Every request has a ``directory`` key,
which is the location of the program's files. The other keys depend on the action.

To start the program:

- ``files``, ``argv``, ``environ``: its files, arguments and environment variables.
- ``wheels``: base64-encoded wheels to unpack into the subdirectory ``packages``.
- ``works``: the number of workloads to wait for.
- Response: ``problem``, which is the error message, if any.

To watch it:

- ``watch``: the maximum number of seconds to wait for it to exit.
- ``seen``: return early once its output is longer than this many characters.
- Response: ``is_running``, ``output`` and ``errors``.

To stop it:

- ``seconds``: how long to wait for it to exit.
- ``results``: glob patterns for the files to return.
- Response: ``status`` (null if it was killed), ``output``, ``errors``, ``seconds`` and the base64-encoded files.
"""

from __future__ import annotations

import base64
import glob
import hashlib
import io
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

POLL_SECONDS = 0.05
RUN_AND_SAVE_STATUS_SCRIPT = (
    'read began _ </proc/uptime; "$@"; status=$?; read ended _ </proc/uptime; echo $status $began $ended >status'
)
WORK_SUBDIRECTORY_NAME = "work"
MAX_TOTAL_RESULT_BYTES = 50_000_000


def start_program(directory: Path, request: dict[str, Any]) -> dict[str, Any]:
    """Start the program, and wait until all of its workloads are sending requests. Return early if it exits."""
    directory.mkdir(mode=0o700)
    for name, text in request["files"].items():
        (directory / name).write_text(text, encoding="utf-8")
    for wheel in request["wheels"]:
        zipfile.ZipFile(io.BytesIO(base64.b64decode(wheel))).extractall(directory / "packages")
    with (directory / "output").open("wb") as output, (directory / "errors").open("wb") as errors:
        process = subprocess.Popen(
            ["sh", "-c", RUN_AND_SAVE_STATUS_SCRIPT, "sh", *request["argv"]],
            cwd=directory,
            env={**os.environ, **request["environ"]},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=errors,
            start_new_session=True,
        )
    with (directory / "pid").open("w", encoding="utf-8") as file:
        file.write(str(process.pid))
        file.flush()
        os.fsync(file.fileno())  # the PID must survive a power cut, as the directory does
    while _read_file_or_empty(directory, "output").count('"begun"') < request["works"]:
        if process.poll() is not None:
            return {"problem": _read_file_or_empty(directory, "errors") or "it wrote nothing"}
        time.sleep(POLL_SECONDS)
    return {"problem": ""}


def poll_program_progress(directory: Path, timeout_seconds: float, known_output_length: int | None) -> dict[str, Any]:
    """Wait up to ``timeout_seconds`` for the program to exit, and return its state and output.

    If ``known_output_length`` is given, return as soon as the output is longer than that many characters.
    """
    deadline = time.monotonic() + timeout_seconds
    while (is_running := _is_program_running(directory)) and time.monotonic() < deadline:
        if known_output_length is not None and len(_read_file_or_empty(directory, "output")) > known_output_length:
            break
        time.sleep(POLL_SECONDS)
    return {
        "is_running": is_running,
        "output": _read_file_or_empty(directory, "output"),
        "errors": _read_file_or_empty(directory, "errors"),
    }


def stop_program(directory: Path, timeout_seconds: float, result_patterns: Sequence[str] = ()) -> dict[str, Any]:
    """Ask the program to stop, and wait for it. On timeout, kill its process group."""
    (directory / "enough").touch()
    result = poll_program_progress(directory, timeout_seconds, None)
    if result.pop("is_running"):
        os.killpg(int(_read_file_or_empty(directory, "pid")), signal.SIGKILL)
    if status_fields := _read_file_or_empty(directory, "status").split():
        result.update(status=int(status_fields[0]), seconds=float(status_fields[2]) - float(status_fields[1]))
    if result_patterns:
        result["results"] = {
            pattern: _read_matching_files(directory / WORK_SUBDIRECTORY_NAME, pattern) for pattern in result_patterns
        }
    shutil.rmtree(directory, ignore_errors=True)  # a process that was just killed may still write there
    return {"status": None, **result}


def _is_program_running(directory: Path) -> bool:
    """Return whether the program that was started in ``directory`` is still running.

    The process's working directory is checked too, because its PID may have been reused after a reboot.
    """
    try:
        return Path(f"/proc/{int(_read_file_or_empty(directory, 'pid'))}/cwd").samefile(directory)
    except (OSError, ValueError):
        return False


def _read_matching_files(directory: Path, pattern: str) -> dict[str, str]:
    """Return the base64-encoded contents of the files that match a glob pattern, keyed by path.

    Once the total size exceeds MAX_TOTAL_RESULT_BYTES, each remaining file is represented by its SHA-256 checksum
    instead of its contents. A file is left out if it has not changed since ``stale.json`` listed it.
    """
    stale_files = json.loads(_read_file_or_empty(directory.parent, "stale.json") or "{}")
    files, bytes_left = {}, MAX_TOTAL_RESULT_BYTES
    for name in sorted(glob.glob(str(Path(glob.escape(str(directory)), pattern)), recursive=True)):  # noqa: PTH207 - it may be absolute
        if Path(name).is_file() and Path(name).stat().st_ctime_ns != stale_files.get(name):
            data = Path(name).read_bytes()
            bytes_left -= len(data)
            content = data if bytes_left >= 0 else f"sha256 {hashlib.sha256(data).hexdigest()}".encode()
            files[name.removeprefix(f"{directory}/")] = base64.b64encode(content).decode()
    return files


def _read_file_or_empty(directory: Path, name: str) -> str:
    try:
        return (directory / name).read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""


def main(request: dict[str, Any]) -> dict[str, Any]:
    directory = Path(request["directory"])
    if "argv" in request:
        return start_program(directory, request)
    if "watch" in request:
        return poll_program_progress(directory, request["watch"], request["seen"])
    return stop_program(directory, request["seconds"], request.get("results", ()))


if __name__ == "__main__":
    print(json.dumps(main(json.load(sys.stdin))))  # noqa: T201
