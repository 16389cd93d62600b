"""The reports and checkpoints of a job's Ray Train runs and Tune trials."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Self

from sage_harness.waiting import scale_seconds
from sage_results.recording.events import Event

REGISTRATION_SECONDS = 5.0
"""The time after which Ray knows of a reported checkpoint. Train's controller polls its workers every 2 s."""
TRIAL_TITLE = "ImplicitFunc"
TRAINING_TITLES = ("RayTrainWorker", TRIAL_TITLE)


@dataclass(frozen=True)
class Report:
    """One call of ``report``, or one step of a Trainable class. ``index`` counts from 1 in each attempt."""

    at: float
    process: str
    index: int
    has_checkpoint: bool
    metrics: Mapping[str, float] = field(default_factory=dict)
    trial: str = ""
    was_stopped: bool = False
    """Whether Tune ended the trial here, so that the number of its reports was not the job's choice."""
    class_iteration: int = 0


Attempt = Sequence[Report]
"""The reports between two starts of a training function."""
TrainingRun = Sequence[Attempt]
"""The attempts of one Train run or Tune trial."""


def list_registered_checkpoints(attempt: Attempt, now: float) -> list[Report]:
    """Return the reports whose checkpoint Ray must know of at ``now``, and would hand to a restarted worker.

    Later reports prove that too, since they wait for it. Train V2 queues one report, so there it takes two.
    """
    last_index = attempt[-1].index if attempt else 0
    settled_at = now - scale_seconds(REGISTRATION_SECONDS)
    return [
        report
        for report in attempt
        if report.has_checkpoint and (report.at <= settled_at or last_index - report.index > (not report.trial))
    ]


@dataclass(frozen=True)
class TrainingHistory:
    """The training in one run of a job, on the local monotonic clock."""

    runs: Sequence[TrainingRun] = ()
    is_training: bool = False

    @classmethod
    def from_events(cls, events_by_node: Mapping[str, Iterable[Event]]) -> Self:
        events = sorted((event for events in events_by_node.values() for event in events), key=lambda event: event.at)
        records_by_run: dict[int, dict[int, dict[str, Any]]] = defaultdict(dict)
        for event in events:
            for record in event.details.get("records", ()):
                fields = {**record, "at": event.at}
                records_by_run[fields.pop("run")].setdefault(fields.pop("id"), fields)
        reports_by_run = (_make_reports(list(records.values())) for records in records_by_run.values())
        runs = [_split_attempts(reports) for reports in reports_by_run if reports]
        titles = (title for event in events for title in event.details.get("titles", {}).values())
        return cls(runs, bool(runs) or any(title.startswith(TRAINING_TITLES) for title in titles))

    @property
    def attempts(self) -> list[Attempt]:
        return [attempt for run in self.runs for attempt in run]

    @property
    def report_count(self) -> int:
        return sum(attempt[-1].index for attempt in self.attempts)

    @property
    def has_checkpoint(self) -> bool:
        return any(report.has_checkpoint for attempt in self.attempts for report in attempt)

    @property
    def can_resume(self) -> bool:
        """Whether a checkpoint was registered while there was still work to do."""
        return any(list_registered_checkpoints(attempt[:-1], run[-1][-1].at) for run in self.runs for attempt in run)

    def find_processes_with_checkpoint(self, now: float, since: float = -math.inf) -> set[str]:
        """Return the latest process of each run that has a registered checkpoint from after ``since``."""
        return {
            run[-1][-1].process
            for run in self.runs
            if any(report.at > since for attempt in run for report in list_registered_checkpoints(attempt, now))
        }


def _make_reports(records: Sequence[Mapping[str, Any]]) -> list[Report]:
    reports = [Report(**record) for record in records if "index" in record]
    if reports and not reports[0].trial:  # Train V2 continues its count after a restart, whatever the job loads
        first_indexes = {report.process: report.index for report in reversed(reports)}
        reports = [replace(report, index=report.index - first_indexes[report.process] + 1) for report in reports]
    if not reports:  # early releases of Train V2 log only checkpoints
        counts: dict[str, int] = defaultdict(int)
        for record in records:
            if process := record.get("process"):
                counts[process] += 1
                reports.append(Report(record["at"], process, counts[process], has_checkpoint=True))
    elif not any(report.has_checkpoint for report in reports):
        position = -1
        for record in records:
            if "index" in record:
                position += 1
            else:
                neighbours = range(max(position, 0), min(position + 2, len(reports)))
                _, nearest = min((abs(reports[one].at - record["at"]), one) for one in neighbours)
                reports[nearest] = replace(reports[nearest], has_checkpoint=True)
    return reports


def _split_attempts(reports: Iterable[Report]) -> TrainingRun:
    attempts: list[list[Report]] = []
    latest_by_process: dict[str, list[Report]] = {}
    for report in reports:
        attempt = latest_by_process.get(report.process)
        if not attempt or report.index <= attempt[-1].index:
            attempt = latest_by_process[report.process] = []
            attempts.append(attempt)
        attempt.append(report)
    return attempts
