"""Records each test of a run for a listener, and writes the report when the run ends."""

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


class Location(TypedDict, total=False):
    """The fields of `RecordedTest` that locate a test and its failure."""

    source: str
    line: int
    step: str
    tags: tuple[str, ...]
    log: str


class Recorder:
    """Records one run. Not thread-safe, since Robot calls listeners from a single thread."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self.run: Run | None = None

    def start_test(self, name: str, suite: str) -> None:
        """Start recording a test. ``suite`` is the full suite name; the first top-level suite names the run."""
        if self.run is None:
            time_of_day = datetime.now(UTC).isoformat(timespec="seconds")
            self.run = Run(suite.partition(".")[0], time_of_day, about=about())
        self._timeline.start_test(name)

    def use(self, lab: str) -> None:
        """Record the description of the lab that the following tests use."""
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
        **location: Unpack[Location],
    ) -> RecordedTest:
        """Finish a test's recording. ``status`` is Robot's status; ``files`` is None without a lab.

        ``failed_setup`` is the monotonic start time of the suite setup that made this test fail.
        Raises RuntimeError when no test was started.
        """
        if self.run is None:
            raise RuntimeError(f"'{name}' ended without a start; call start_test first")
        begin = self._timeline.test_began
        recording = self._timeline.recording(begin, files.journal if files else None, files.faults if files else None)
        outputs = self._timeline.outputs(failed_setup or begin) if status == "FAIL" else ()
        self._timeline.end_test()
        test = RecordedTest.of(name, suite, outcome_of(status, message), message, recording)
        test = replace(test, outputs=outputs, **location)
        self.run.tests.append(test)
        return test

    def close(self, directory: Path) -> Path | None:
        """Write run.html and its data into ``directory``. Returns its path, or None if no test was recorded."""
        if self.run is None or not self.run.tests:
            return None
        self.run.add_ray_detection_times(self._timeline.ray)
        self.run.measures = self._timeline.measures
        return write(self.run, directory)
