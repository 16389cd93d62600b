"""The results of a whole test run, and the code that saves and loads them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from statistics import median
from typing import Any

from pydantic import TypeAdapter

from sage_cli.formats import FORMAT_VERSION_ENTRY, UPGRADE_ADVICE, describe_unsupported_format
from sage_results.recording.account import NO_SCOPE, Scope
from sage_results.recording.figures import FaultTimings, measure_fault_timings, measure_ray_detection_time
from sage_results.recording.files import replace_text
from sage_results.recording.identity import Identity
from sage_results.recording.invocation import Invocation
from sage_results.recording.metadata import LAB_METADATA_KEY, MANAGERS_METADATA_KEY
from sage_results.recording.migration import migrate_recordings, migrate_run
from sage_results.recording.output import ApplicationOutput
from sage_results.recording.recording import RayObservation, Recording
from sage_results.recording.requirements import RequirementAnswer
from sage_results.recording.row_result import RowResult
from sage_results.recording.rows import EVIDENCE_PATH_PREFIX
from sage_results.recording.verdict import Outcome, determine_test_outcome

RECORDINGS_FILE_NAME = "recordings.json"
RUN_FILE_NAME = "run.json"
"""The name of the file that stores all data for the HTML report.

The file allows one report to be rebuilt from several reruns or parallel suites.
"""


class NewerRunError(ValueError):
    """Raised when a newer release has written a run's files."""


@dataclass(frozen=True)
class RecordedTest:
    """The outcome and recorded events of one test.

    ``source`` and ``line`` give the test's location. ``step`` describes the step that failed. ``log`` is a link to the
    test in Robot's log, and ``home`` is the directory with the test's other files. ``log`` and ``home`` are relative to
    the report's directory.

    If the test was rerun, ``attempts`` lists all attempts, oldest first, and ``outcome`` is their combined outcome. If
    the test failed, ``outputs`` holds the output of the applications that it ran.
    """

    name: str
    suite: str
    outcome: Outcome
    message: str
    recording: Recording
    figures: list[FaultTimings]
    source: str = "robot"
    line: int = 0
    step: str = ""
    tags: tuple[str, ...] = ()
    log: str = ""
    home: str = ""
    attempts: tuple[RecordedTest, ...] = ()
    outputs: tuple[ApplicationOutput, ...] = ()
    not_checked: tuple[str, ...] = ()
    """The reasons why steps of the test could not make their checks."""
    lab_environment: dict[str, str] = field(default_factory=dict)
    """The environment variables that select the kind of lab that the test ran on."""
    rows: tuple[RowResult, ...] = ()
    invocation: Invocation = field(default_factory=Invocation)
    rows_not_run: tuple[str, ...] = ()
    """The rows of a table that were not run, each with the reason."""
    steps_digest: str = ""
    """A digest of the test's steps as they are written, which tells whether it was edited between two runs."""
    slowdown: float = 1.0
    """The slowdown of the lab that the test ran on."""
    row: str = ""
    """The first words of the rows, if the run took only these from the test's table."""
    repetition: int = 1
    run: str = ""
    """The name of the test's run, among several that are judged together."""
    tickets: tuple[str, ...] = ()
    """The tickets of the test's known failures."""
    documentation: str = ""

    @classmethod
    def make_entry(cls, suite: str, name: str, message: str) -> RecordedTest:
        """Return a failure that stands for no test of a suite."""
        return cls(name, suite, determine_test_outcome("FAIL", message), message, Recording(0, 0), [], source="")

    @property
    def identity(self) -> Identity:
        return Identity.of(self.source, self.name, self.row, self.repetition)

    @classmethod
    def from_recording(
        cls, name: str, suite: str, outcome: Outcome, message: str, recording: Recording
    ) -> RecordedTest:
        """Create a recorded test, and compute its fault timings from the recording."""
        return cls(name, suite, outcome, message, recording, measure_fault_timings(recording))

    @property
    def full_name(self) -> str:
        return f"{self.suite}.{self.name}"

    @property
    def message_without_evidence_path(self) -> str:
        """Return the test's message without the path of the evidence directory. Reports show that path as a link."""
        return self.message.partition(EVIDENCE_PATH_PREFIX)[0].strip()

    @property
    def seconds(self) -> float:
        return self.recording.end - self.recording.begin


@dataclass
class Run:
    """The results of one test run. ``time`` is the start time in UTC, in ISO 8601 format."""

    suite: str
    time: str
    tests: list[RecordedTest] = field(default_factory=list)
    measures: dict[str, list[float]] = field(default_factory=dict)
    """Additional durations that tests measured, in seconds. The keys are labels such as "plain ray start"."""
    about: dict[str, str] = field(default_factory=dict)
    """Metadata about the run, such as its commit, machine and user. The keys are the labels that the report shows."""
    lasted: float | None = None
    """The run's duration in seconds, including setups and teardowns."""
    scope: Scope = NO_SCOPE
    answers: list[RequirementAnswer] = field(default_factory=list)

    @property
    def seconds(self) -> float:
        """Return the duration of the run in seconds.

        If no duration was recorded, return the time from the start of the first test to the end of the last one.
        """
        if self.lasted is not None:
            return self.lasted
        recordings = [attempt.recording for test in self.tests for attempt in test.attempts or (test,)]
        return max((recording.end for recording in recordings), default=0.0) - min(
            (recording.begin for recording in recordings), default=0.0
        )

    def count_tests(self, outcome: Outcome) -> int:
        return sum(1 for test in self.tests if test.outcome is outcome)

    @property
    def test_and_timings_pairs(self) -> list[tuple[RecordedTest, FaultTimings]]:
        return [(test, timings) for test in self.tests for timings in test.figures]

    def add_ray_detection_times(self, observations: Sequence[RayObservation]) -> None:
        """Record for each fault how long Ray took to declare a target node DEAD.

        ``observations`` must cover the whole run, oldest first.
        """
        faults = list({timings.fault.id: timings.fault for _, timings in self.test_and_timings_pairs}.values())
        self.tests = [
            replace(
                test,
                figures=[
                    replace(timings, ray_noticed=measure_ray_detection_time(timings.fault, faults, observations))
                    for timings in test.figures
                ],
            )
            for test in self.tests
        ]

    def build_summary(self) -> dict[str, Any]:
        """Return a summary of the run for the history file.

        The summary has the test counts, each failure's seeds and steps, and the median detection and repair times in
        seconds. A median is None if nothing was measured.
        """
        fault_timings = [timings for _, timings in self.test_and_timings_pairs]
        return {
            **FORMAT_VERSION_ENTRY,
            "time": self.time,
            "suite": self.suite,
            "lab": self.about.get(LAB_METADATA_KEY),
            "managers": self.about.get(MANAGERS_METADATA_KEY),
            "tests": len(self.tests),
            **{outcome.value: self.count_tests(outcome) for outcome in Outcome},
            "failures": {
                test.full_name: {"seeds": [value for _, value in test.invocation.seeds], "steps": test.steps_digest}
                for test in self.tests
                if test.outcome is Outcome.FAILED
            },
            "faults": len(fault_timings),
            "noticed": _median_or_none([timings.noticed for timings in fault_timings]),
            "repaired": _median_or_none([timings.repaired for timings in fault_timings]),
        }

    def write(self, path: Path) -> None:
        """Write the run's summary and test results to ``path`` as JSON, for use by other programs.

        Each test has its outcome, node states, operations and fault timings. Times are in seconds since the test
        started. A second file, ``run.json``, is written next to ``path``. It holds the complete run, which `read` can
        load.

        Raises ValueError if ``path`` was written by a newer release.
        """
        _reject_newer_format(path, _try_read_json(path))
        content = {
            **self.build_summary(),
            "measures": self.measures,
            "results": [_test_as_dict(test) for test in self.tests],
        }
        replace_text(path, json.dumps(content, indent=1) + "\n")
        serialized_run = {**FORMAT_VERSION_ENTRY, **_get_adapter().dump_python(self, mode="json")}
        replace_text(path.with_name(RUN_FILE_NAME), json.dumps(serialized_run))

    @staticmethod
    def remove(directory: Path) -> None:
        """Delete the run that is saved in ``directory``. Raises NewerRunError if a newer release wrote it."""
        _reject_newer_format(directory / RECORDINGS_FILE_NAME, _try_read_json(directory / RECORDINGS_FILE_NAME))
        for name in (RECORDINGS_FILE_NAME, RUN_FILE_NAME):
            (directory / name).unlink(missing_ok=True)

    @staticmethod
    def read(directory: Path) -> Run:
        """Load the test run that is saved in ``directory``.

        Raises ValueError if the run's files are incomplete or were written by a newer release.
        """
        has_run_file = (directory / RUN_FILE_NAME).exists()
        path = directory / (RUN_FILE_NAME if has_run_file else RECORDINGS_FILE_NAME)
        content = _try_read_json(path)
        _reject_newer_format(path, content)
        try:
            return _get_adapter().validate_python(migrate_run(content) if has_run_file else migrate_recordings(content))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise ValueError(f"{path} is not a complete recording of a run; run the suites again") from error


@cache
def _get_adapter() -> TypeAdapter[Run]:
    return TypeAdapter(Run)


def _try_read_json(path: Path) -> Any:  # noqa: ANN401 - whatever the file holds
    try:
        return json.loads(path.read_bytes())
    except (OSError, ValueError, RecursionError):
        return None


def _reject_newer_format(path: Path, content: object) -> None:
    if format_problem := describe_unsupported_format(content):
        raise NewerRunError(f"{path}: {format_problem}\n  -> {UPGRADE_ADVICE}")


def _test_as_dict(test: RecordedTest) -> dict[str, Any]:
    recording = test.recording

    def to_relative_time(timestamp: float | None) -> float | None:
        return None if timestamp is None else round(timestamp - recording.begin, 3)

    return {
        "name": test.name,
        "suite": test.suite,
        "outcome": test.outcome.value,
        "message": test.message,
        "seconds": round(test.seconds, 3),
        "slowdown": test.slowdown,
        "states": [
            {"node": observation.node, "state": observation.state, "at": to_relative_time(observation.at)}
            for observation in recording.observations
        ],
        "supervisor": [
            {"node": observation.node, "state": observation.state, "at": to_relative_time(observation.at)}
            for observation in recording.supervisor_view
        ],
        "operations": [
            {
                "operation": operation.name,
                "begin": to_relative_time(operation.begin),
                "end": to_relative_time(operation.end),
            }
            for operation in recording.operations
        ],
        "faults": [
            {"injected": to_relative_time(fault_timings.fault.injected), **fault_timings.to_dict()}
            for fault_timings in test.figures
        ],
        "unreadable_lines": recording.unreadable,
    }


def _median_or_none(values: list[float | None]) -> float | None:
    known_values = [value for value in values if value is not None]
    return round(median(known_values), 3) if known_values else None
