"""Starts a program on a lab node, watches it, and collects its output."""

from __future__ import annotations

import base64
import json
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_cli.waiting import Deadline
from sage_lab import Lab
from sage_results.recording.verdict import ApplicationError, InfraError

PROCESS_CONTROL_SCRIPT = Path(__file__).parent / "on_node/driver_process.py"
DRIVER_DIRECTORY_PREFIX = "/var/tmp/sage-driver-"
START_TIMEOUT_SECONDS = 60.0
REQUEST_TIMEOUT_MARGIN_SECONDS = 30.0
STDERR_POLL_SECONDS = 5.0
"""The polling interval for standard error. New standard output is noticed immediately."""


@dataclass(frozen=True)
class ProgramResult:
    """The exit status and output of a program that has finished.

    ``status`` is None if the program timed out. ``seconds`` is its run time. ``results`` holds the files fetched from
    the node, as ``{glob pattern: {path: content}}``.
    """

    status: int | None
    output: str
    errors: str
    seconds: float = 0.0
    results: Mapping[str, Mapping[str, bytes]] = field(default_factory=dict)


@dataclass(frozen=True)
class ProgramProgress:
    """A snapshot of a program's output so far, and of whether the program is still running."""

    is_running: bool
    output: str
    errors: str

    @property
    def last_line(self) -> str:
        return self.output.rstrip().rpartition("\n")[2]


class Driver:
    """A Python program that runs in a temporary directory on a lab node, under the cluster's user account."""

    def __init__(
        self,
        lab: Lab,
        python: str,
        files: Sequence[Path],
        argv: Sequence[str],
        environ: Mapping[str, str],
        workload_count: int = 0,
        wheels: Sequence[Path] = (),
        *,
        node: str = "head",
    ) -> None:
        """Copy ``files`` to the node, and start ``python`` there with the arguments ``argv``.

        ``argv[0]`` is the script to run, and must be one of ``files``. ``wheels`` are unpacked into the subdirectory
        ``packages``. The call returns once ``workload_count`` workloads have started. If the program exits before then,
        ApplicationError is raised with its output.
        """
        self._lab = lab
        self._node = node
        self._python = python
        self._directory = f"{DRIVER_DIRECTORY_PREFIX}{secrets.token_hex(4)}"
        request_fields = {
            "files": {file.name: file.read_text(encoding="utf-8") for file in files},
            "argv": [python, *argv],
            "environ": dict(environ),
            "works": workload_count,
            "wheels": [base64.b64encode(wheel.read_bytes()).decode() for wheel in wheels],
        }
        if start_error := self._send_control_request(request_fields, START_TIMEOUT_SECONDS)["problem"]:
            raise ApplicationError(f"the workload did not start: {start_error}")

    @property
    def output_paths(self) -> list[str]:
        """The files on the node that have the program's standard output and error until it is stopped."""
        return [f"{self._directory}/{name}" for name in ("output", "errors")]

    def poll_progress(self, timeout_seconds: float = 0.0, known_output_length: int | None = None) -> ProgramProgress:
        """Wait up to ``timeout_seconds`` for the program to exit, and return its state and output.

        If ``known_output_length`` is given, return as soon as the output is longer than that many characters.
        """
        return ProgramProgress(
            **self._send_control_request(
                {"watch": timeout_seconds, "seen": known_output_length},
                timeout_seconds + REQUEST_TIMEOUT_MARGIN_SECONDS,
            )
        )

    def read_file(self, name: str) -> str:
        """Read a file, such as ``output`` or ``status``, from the program's directory.

        This is much cheaper than `poll_progress`.
        """
        return self._lab.run(self._node, ["cat", f"{self._directory}/{name}"], user="sage").stdout

    def write_file(self, name: str, text: str) -> None:
        """Create a file in the program's directory atomically. Raises InfraError if the write fails."""
        argv = ["sh", "-c", 'cat >"$0.new" && mv "$0.new" "$0"', f"{self._directory}/{name}"]
        if (process := self._lab.run(self._node, argv, user="sage", stdin=text)).returncode:
            raise InfraError(f"{name} cannot be written on {self._node}: {process.stderr.strip()}")

    def await_output(self, has_expected_output: Callable[[ProgramProgress], bool], timeout_seconds: float) -> bool:
        """Wait until the program's output satisfies ``has_expected_output``.

        Return False if the program exits or the timeout expires first.
        """
        deadline, progress = Deadline(timeout_seconds), self.poll_progress()
        while not has_expected_output(progress) and progress.is_running and not deadline.has_expired():
            progress = self.poll_progress(min(deadline.remaining_seconds(), STDERR_POLL_SECONDS), len(progress.output))
        return has_expected_output(progress)

    def stop_and_wait(self, timeout_seconds: float, result_patterns: Sequence[str] = ()) -> ProgramResult:
        """Ask the program to stop, and return its result. Kill it if it does not exit in ``timeout_seconds``.

        ``result_patterns`` holds glob patterns for the files to fetch from the node.
        """
        result = self._send_control_request(
            {"seconds": timeout_seconds, "results": list(result_patterns)},
            timeout_seconds + REQUEST_TIMEOUT_MARGIN_SECONDS,
        )
        result["results"] = {
            pattern: {name: base64.b64decode(data) for name, data in files.items()}
            for pattern, files in result.get("results", {}).items()
        }
        return ProgramResult(**result)

    def _send_control_request(self, request_fields: dict[str, Any], timeout: float) -> dict[str, Any]:
        script_source = PROCESS_CONTROL_SCRIPT.read_text(encoding="utf-8")
        request = json.dumps({"directory": self._directory, **request_fields})
        process = self._lab.run(
            self._node, [self._python, "-S", "-c", script_source], user="sage", timeout=timeout, stdin=request
        )
        if process.returncode:
            raise InfraError(f"{self._node} cannot run a driver: {process.stderr.strip()[-1000:]}")
        response: dict[str, Any] = json.loads(process.stdout)
        return response
