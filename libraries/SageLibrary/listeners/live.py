"""Writes the current test and step to a file in the lab's directory, for `sage-lab watch`."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import psutil
from robot import result, running

from sage_lab.state import write_json_atomically
from sage_results.recording.events import PROGRESS_FILE_NAME

if TYPE_CHECKING:
    from sage_harness.context import Context


class ProgressFileListener:
    """Rewrites the progress file whenever a test or one of its steps begins."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._progress: dict[str, Any] = {
            "suite": "",
            **dict.fromkeys(("number", "passed", "failed", "skipped", "total"), 0),
            "ended": False,
            "pid": os.getpid(),
            "began": psutil.Process().create_time(),
        }

    def start_suite(self, data: running.TestSuite, _: result.TestSuite) -> None:
        if data.parent is None:
            self._progress |= {"total": data.test_count}

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        suite = data.parent.full_name if data.parent else ""
        self._progress |= {"suite": suite, "test": data.name, "step": "", "number": self._progress["number"] + 1}
        self._write_progress_file()

    def start_keyword(self, data: running.Keyword, _: result.Keyword) -> None:
        """Record the start of a top-level step of the test. Nested steps are not shown."""
        if isinstance(data.parent, running.TestCase):
            self._progress["step"] = " ".join((str(data.name), *map(str, data.args)))
            self._write_progress_file()

    def end_test(self, _: running.TestCase, result: result.TestCase) -> None:
        self._progress |= {"test": "", "step": ""}
        for outcome, is_test_outcome in (
            ("passed", result.passed),
            ("failed", result.failed),
            ("skipped", result.skipped),
        ):
            self._progress[outcome] += is_test_outcome
        self._write_progress_file()

    def close(self) -> None:
        self._progress["ended"] = True
        self._write_progress_file()

    def _write_progress_file(self) -> None:
        if not self._context.has_lab:
            return
        with suppress(FileNotFoundError):  # the lab was removed, which the test itself reports
            write_json_atomically(
                self._context.lab.directory / PROGRESS_FILE_NAME,
                {**self._progress, "states": self._context.timeline.get_latest_states()},
                durable=False,
            )
