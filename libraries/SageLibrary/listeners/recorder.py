"""Keeps a recording of each test of a run, and writes the run's page when it ends: what a listener calls."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TypedDict

from typing_extensions import Unpack

from sage_results.recording.about import about
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import outcome_of
from sage_results.report.page import write
from SageLibrary.observers.evidence import Files
from SageLibrary.observers.timeline import Timeline


class Found(TypedDict, total=False):
    """Where a test and its failure are to be found: what `RecordedTest` has of these names."""

    source: str
    line: int
    step: str
    tags: tuple[str, ...]
    log: str


class Recorder:
    """One for a run. Not for threads: Robot calls a listener from one."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self.run: Run | None = None

    def start_test(self, name: str, suite: str) -> None:
        """A test begins now. ``suite`` is the full name of its suite; the first one's first part names the run."""
        if self.run is None:
            time_of_day = datetime.now(UTC).isoformat(timespec="seconds")
            self.run = Run(suite.partition(".")[0], time_of_day, about=about())
        self._timeline.start_test(name)

    def use(self, lab: str) -> None:
        """The tests from now on use this lab, named as people know it."""
        if self.run:
            self.run.about["Lab"] = lab

    def end_test(
        self,
        name: str,
        suite: str,
        status: str,
        message: str,
        files: Files | None,
        *,
        failed_setup: float | None = None,
        **found: Unpack[Found],
    ) -> RecordedTest:
        """The test ended now. ``status`` is Robot's; ``files`` is None while there is no lab.

        ``failed_setup`` is when the suite setup began (seconds, monotonic) whose failure is this test's.
        Raises RuntimeError when no test was started.
        """
        if self.run is None:
            raise RuntimeError(f"'{name}' ended without a start; call start_test first")
        begin = self._timeline.test_began
        recording = self._timeline.recording(begin, files.journal if files else None, files.faults if files else None)
        outputs = self._timeline.outputs(failed_setup or begin) if status == "FAIL" else ()
        self._timeline.end_test()
        test = RecordedTest.of(name, suite, outcome_of(status, message), message, recording)
        test = replace(test, outputs=outputs, **found)
        self.run.tests.append(test)
        return test

    def close(self, directory: Path) -> Path | None:
        """Write run.html and what it is made of into ``directory``; returns it, None when no test was recorded."""
        if self.run is None or not self.run.tests:
            return None
        self.run.put_in_rays_times(self._timeline.ray)
        self.run.measures = self._timeline.measures
        return write(self.run, directory)
