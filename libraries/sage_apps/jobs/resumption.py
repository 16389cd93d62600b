"""Find out where a restarted Train run or Tune trial went on, and judge the promise to resume.

Ray hands a checkpoint to every restarted worker, and logs that as a restore. Only the reports show that it was used.
A *position* is the number of reports that an undisturbed run has made by some point.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Self

from sage_apps.jobs.training import (
    Attempt,
    Report,
    TrainingHistory,
    TrainingRun,
    list_registered_checkpoints,
)
from sage_apps.judge.promise_results import PromiseResult
from sage_results.recording.row_result import SECONDS, Figure, PromiseState

RESUME_PHRASE = "resume"
MAX_DESCRIBED_RESTARTS = 3
LOAD_CHECKPOINT_ADVICE = (
    "load the checkpoint when the training function starts, with ray.train.get_checkpoint() or "
    "ray.tune.get_checkpoint() (in a Trainable class, load_checkpoint), and continue after the saved epoch. "
    "If it is loaded already, restore the reported epoch or step from it too"
)
SAVE_CHECKPOINT_ADVICE = (
    "the job saves no checkpoint with Ray while it trains, so Ray can only restart it from zero: "
    "pass one to report() every few epochs, and load it with get_checkpoint()"
)
SKIPPED_WORK_ADVICE = (
    "check where the loop and its data loader go on after a checkpoint from the end of an epoch: "
    "a restored position at the end of the data skips the next epoch"
)
REPORT_COUNTER_ADVICE = "add an 'epoch' or a 'step' to the metrics of report()"
LATER_FAULT_ADVICE = "save a checkpoint earlier, or choose a later moment with when="
_COUNTER_NAME_PATTERN = re.compile(r"epoch|step|iter|batch|round", re.IGNORECASE)


@dataclass(frozen=True)
class Restart:
    """One restart of a run or trial. ``position`` is where it went on, or None if its reports do not show that."""

    position: int | None
    had_checkpoint: bool
    description: str
    repeated_reports: int = 0
    repeated_seconds: float = 0.0
    has_skipped_work: bool = False

    @property
    def ignored_checkpoint(self) -> bool:
        return self.had_checkpoint and self.position == 0


@dataclass(frozen=True)
class Resumption:
    """The restarts of the training in one run of a job."""

    history: TrainingHistory
    baseline: TrainingHistory
    restarts: Sequence[Restart]

    @classmethod
    def from_histories(cls, history: TrainingHistory, baseline: TrainingHistory, fault_times: Sequence[float]) -> Self:
        restarts = [restart for run in history.runs for restart in _find_restarts(run, baseline, fault_times)]
        # A job may also start over by design, as when it trains several models under one name.
        for normal in (restart for run in baseline.runs for restart in _find_restarts(run, baseline, ())):
            if twins := [restart for restart in restarts if restart.position == normal.position]:
                restarts.remove(min(twins, key=lambda one: abs(one.repeated_reports - normal.repeated_reports)))
        return cls(history, baseline, restarts if fault_times else [])

    def check(self, *, is_moment_chosen: bool) -> PromiseResult | None:
        """Return the result of the promise, or None if nothing had to resume."""
        if ignored := [restart for restart in self.restarts if restart.ignored_checkpoint]:
            return PromiseResult(RESUME_PHRASE, PromiseState.BROKEN, _describe(ignored), "", (LOAD_CHECKPOINT_ADVICE,))
        if skipping := [restart for restart in self.restarts if restart.has_skipped_work]:
            return PromiseResult(RESUME_PHRASE, PromiseState.BROKEN, _describe(skipping), "", (SKIPPED_WORK_ADVICE,))
        if resumed := [restart for restart in self.restarts if restart.position]:
            return PromiseResult(RESUME_PHRASE, PromiseState.HELD, _describe(resumed))
        if any(restart.had_checkpoint for restart in self.restarts):
            advice = REPORT_COUNTER_ADVICE
        elif self.restarts and self.baseline.can_resume and not is_moment_chosen:
            advice = LATER_FAULT_ADVICE
        else:
            return None
        return PromiseResult(RESUME_PHRASE, PromiseState.NOT_SHOWN, _describe(self.restarts), advice=(advice,))

    @property
    def note(self) -> str:
        """The text to append to the summary of a run that passed."""
        if self.restarts:
            return f"; {_describe(self.restarts)}"
        return "; no restart of its training was seen" * self.baseline.can_resume

    @property
    def advice(self) -> list[str]:
        saves_on_demand = self.history.has_checkpoint and not self.baseline.has_checkpoint
        saves_early = any(report.has_checkpoint for attempt in self.baseline.attempts for report in attempt[:-1])
        has_resumed = any(restart.position for restart in self.restarts)
        return [SAVE_CHECKPOINT_ADVICE] * (
            self.baseline.is_training and not (saves_early or saves_on_demand or has_resumed)
        )

    def list_figures(self) -> list[Figure]:
        if not self.history.runs:
            return []
        figures = [
            Figure("training reports", self.history.report_count, "", self.baseline.report_count),
            Figure("training restarts", len(self.restarts)),
        ]
        if self.restarts and all(restart.position is not None for restart in self.restarts):
            figures += [
                Figure("repeated reports", sum(restart.repeated_reports for restart in self.restarts)),
                Figure("repeated work", sum(restart.repeated_seconds for restart in self.restarts), SECONDS),
            ]
        return figures


def _describe(restarts: Sequence[Restart]) -> str:
    text = "; ".join(restart.description for restart in restarts[:MAX_DESCRIBED_RESTARTS])
    return text + f"; {len(restarts)} restarts in all" * (len(restarts) > MAX_DESCRIBED_RESTARTS)


def _find_restarts(run: TrainingRun, baseline: TrainingHistory, fault_times: Sequence[float]) -> Iterator[Restart]:
    if len(run) == 1:
        return
    counters, normal = _find_counters([*run, *baseline.attempts]), _find_normal_attempt(run, baseline)
    paced = normal or max(run, key=len)
    seconds_per_report = (paced[-1].at - paced[0].at) / max(paced[-1].index - paced[0].index, 1)
    subject = f"trial {run[0][0].trial}" if run[0][0].trial and len(baseline.runs) > 1 else "training"
    done: dict[int, Report] = {}
    start = saved = 0
    for previous, attempt in pairwise(run):
        done |= {start + report.index: report for report in previous}
        ended_at = max((at for at in fault_times if at < attempt[0].at), default=previous[-1].at)
        saved = max([saved, *(start + one.index for one in list_registered_checkpoints(previous, ended_at))])
        has_run_to_end = attempt is run[-1] and normal and not attempt[-1].was_stopped
        skipped = normal[-1].index - attempt[-1].index if has_run_to_end else None
        position = _locate_by_counters(attempt[0], done, counters, has_full_length=skipped == 0)
        if position is None:
            position = _locate_by_metrics(attempt[0], done, normal)
        # The number of reports decides if the metrics do not, or if they count from each start.
        if not position and skipped is not None and (skipped == 0 or 0 < saved <= skipped <= max(done) + 1):
            position = skipped
        if position is None and not any(report.has_checkpoint for report in done.values()):
            position = 0
        if position is None:
            yield Restart(None, bool(saved), f"{subject} was restarted, and its reports do not show from where")
            start = saved
            continue
        if position:
            event = f"resumed at {_name_position(position + 1, attempt[0], counters)}"
        elif saved:
            event = f"began again from zero despite its checkpoint of {_name_position(saved, done[saved], counters)}"
        else:
            event = "began again from zero, as Ray had no checkpoint of it"
        reached = start + previous[-1].index
        repeated = max(reached - position, 0)
        seconds = repeated * seconds_per_report
        cost = f"repeated {repeated} of {reached} reported steps" + f" ({seconds:.1f} s)" * bool(repeated)
        shortfall = _describe_shortfall(attempt, normal, counters) if 0 < position < (skipped or 0) else ""
        description = f"{subject} {event}, and {shortfall or cost}"
        yield Restart(position, bool(saved), description, repeated, seconds, has_skipped_work=bool(shortfall))
        start = position


def _describe_shortfall(attempt: Attempt, normal: Attempt, counters: Sequence[str]) -> str:
    """Describe a counter that ended too low although another reached its end, or return an empty string.

    Missing reports alone prove nothing: a node that loses power takes its last ones with it.
    """
    first, last, normal_last = attempt[0].metrics, attempt[-1].metrics, normal[-1].metrics
    # A counter that counts from each start ends low in any case.
    names = [
        name
        for name in counters
        if name in last and name in normal_last and first.get(name, 0) > normal[0].metrics.get(name, math.inf)
    ]
    short_names = [name for name in names if last[name] < normal_last[name]]
    if not short_names or all(last[name] != normal_last[name] for name in names):
        return ""
    name = short_names[0]
    return f"skipped work: it ended at {name} {last[name]:.12g}, and at {normal_last[name]:.12g} without faults"


def _name_position(position: int, report: Report, counters: Sequence[str]) -> str:
    names = (f"{name} {report.metrics[name]:.12g}" for name in counters if name in report.metrics)
    return next(names, f"report {position}")


def _find_counters(attempts: Sequence[Attempt]) -> list[str]:
    """Return the names of the metrics that count progress: whole numbers that rise, and never fall in an attempt."""

    def is_counter(name: str) -> bool:
        series = ([one.metrics[name] for one in attempt if name in one.metrics] for attempt in attempts)
        steps = [after - before for values in series for before, after in pairwise(values)]
        return any(steps) and all(step >= 0 and step % 1 == 0 for step in steps)

    names = dict.fromkeys(name for attempt in attempts for name in attempt[0].metrics)
    return [name for name in names if _COUNTER_NAME_PATTERN.search(name) and is_counter(name)]


def _find_normal_attempt(run: TrainingRun, baseline: TrainingHistory) -> Attempt:
    """Return the same run or trial without faults, or one as long. Return no reports if its length is unknown."""
    number = run[0][0].trial.rpartition("_")[2]
    whole = [other[0] for other in baseline.runs if len(other) == 1]
    candidates = [attempt for attempt in whole if attempt[0].trial.rpartition("_")[2] == number] or whole
    return candidates[0] if len({attempt[-1].index for attempt in candidates}) == 1 else ()


def _locate_by_counters(
    first: Report, done: Mapping[int, Report], counters: Sequence[str], *, has_full_length: bool
) -> int | None:
    """Return the position before an attempt's first report. If counters disagree, the attempt's length decides."""
    positions = [
        max((position for position, report in done.items() if report.metrics.get(name, value) < value), default=0)
        for name, value in first.metrics.items()
        if name in counters
    ]
    if not positions:
        return None
    return max((min(positions) if has_full_length else max(positions)) - (first.index - 1), 0)


def _locate_by_metrics(first: Report, done: Mapping[int, Report], normal: Attempt) -> int | None:
    """Return the position before an attempt's first report, if exactly one earlier report had the same metrics."""
    known = [*done.items(), *((report.index, report) for report in normal)]
    positions = {position for position, report in known if report.metrics == first.metrics}
    is_distinctive = any(value * 1000 % 1 for value in first.metrics.values())  # a round accuracy recurs by chance
    is_repeatable = bool(normal) and 1 in done and done[1].metrics == normal[0].metrics
    if len(positions) == 1 and (is_distinctive or is_repeatable):
        return max(positions.pop() - first.index, 0)
    return first.class_iteration - first.index if first.class_iteration else None
