"""Count the tasks, actors, trials and data blocks that a job lost, and compare the counts with a fault-free run."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Self

from sage_apps.observers.advice import (
    LOST_TASK_ADVICE,
    LOST_TRIAL_ADVICE,
    UNRETRIED_EXCEPTION_ADVICE,
    LostActorAdvice,
    describe_lost_actors,
)
from sage_apps.observers.components import format_short_list, strip_locals_prefix
from sage_apps.observers.fates import ActorOutcome, Fates
from sage_results.recording.events import Event

GCS_UNREADABLE_MESSAGE = "Ray's record of failed tasks and actors could not be read"
NO_TASK_RECORD_MESSAGE = "Ray has no record of the job's tasks"
TASK_EVENTS_ADVICE = "let Ray record them: remove enable_task_events=False and RAY_task_events_report_interval_ms=0"
_LOST_TRIALS_PATTERN = re.compile(r"Trials did not complete\W+\[(.*)\]")
_SKIPPED_BLOCK_PATTERN = re.compile(r"Ignoring this exception with remaining max_errored_blocks")
_TUNE_FAILURE_PATTERN = re.compile(r"Trial task failed for trial")


@dataclass(frozen=True)
class OutcomeCounts:
    """Counts of the work that finished or was lost in one run of a job.

    ``lost_trials`` counts Ray Tune trials, and ``lost_blocks`` counts Ray Data blocks. The ``*_tasks`` and ``*_actors``
    fields count the application's tasks by function name and its actors by class name.
    """

    lost_trials: int
    lost_blocks: int
    has_gcs_counts: bool
    finished_tasks: Counter[str]
    failed_tasks: Counter[str]
    dead_actors: Counter[str]
    restarted_actors: Counter[str]
    interrupted_tasks: Counter[str] = field(default_factory=Counter)
    """The task attempts whose process or node died, including those that Ray retried."""
    tasks_that_raised: Counter[str] = field(default_factory=Counter)
    """The failed tasks that ended with an exception, rather than with the death of their process or node."""
    unfinished_tasks: Counter[str] = field(default_factory=Counter)
    fates: Fates = field(default_factory=Fates)
    recorded_names: frozenset[str] | None = None
    """The last part of the name of each task and method in Ray's task table, or None if that was not read."""
    unreported_tasks: Counter[str] = field(default_factory=Counter)
    """The unfinished tasks that the GCS has marked as failed, because their caller ended first."""
    tasks_left_by_actors: Counter[str] = field(default_factory=Counter)
    """The unfinished tasks that an actor called and did not cancel. It may have ended before reporting their end."""
    tasks_made_by_actors: Counter[str] = field(default_factory=Counter)

    @classmethod
    def from_run(cls, output: str, gcs_events: Sequence[Event]) -> Self:
        gcs_counts = next((gcs_event.details for gcs_event in gcs_events if gcs_event.name == "tally"), {})
        recorded = gcs_counts.get("recorded")
        if _TUNE_FAILURE_PATTERN.search(output):
            # A Trainable is the user's own actor, but Tune replaces it after a failure, and reports what that lost.
            gcs_counts = {
                key: {name: count for name, count in counts.items() if "." not in strip_locals_prefix(name)}
                for key in ("finished", "failed", "interrupted", "raised")
                if (counts := gcs_counts.get(key))
            }
        lost_trials = {name for names in _LOST_TRIALS_PATTERN.findall(output) for name in names.split(", ")}

        def count_by_name(outcome: str) -> Counter[str]:
            return Counter({strip_locals_prefix(name): count for name, count in gcs_counts.get(outcome, {}).items()})

        return cls(
            lost_trials=len(lost_trials),
            lost_blocks=len(_SKIPPED_BLOCK_PATTERN.findall(output)),
            has_gcs_counts=any(event.name == "tally" for event in gcs_events),
            finished_tasks=count_by_name("finished"),
            failed_tasks=count_by_name("failed"),
            dead_actors=count_by_name("dead"),
            restarted_actors=count_by_name("restarted"),
            interrupted_tasks=count_by_name("interrupted"),
            tasks_that_raised=count_by_name("raised"),
            unfinished_tasks=count_by_name("unfinished"),
            unreported_tasks=count_by_name("unreported"),
            tasks_left_by_actors=count_by_name("left_by_actors"),
            tasks_made_by_actors=count_by_name("made_by_actors"),
            fates=Fates.from_events(gcs_events),
            recorded_names=None if recorded is None else frozenset(map(_shorten_name, recorded)),
        )

    @property
    def is_task_table_empty(self) -> bool:
        return self.recorded_names is not None and not self.recorded_names

    def select_unrecorded(self, task_names: Iterable[str]) -> set[str]:
        """Return those of the tasks, named as in the process table, that are missing from Ray's task table."""
        recorded = self.recorded_names
        return {name for name in task_names if recorded and _shorten_name(name) not in recorded}

    def find_interrupted_tasks(self, baseline: OutcomeCounts) -> set[str]:
        """Return the names of the task functions that were interrupted more often than in ``baseline``."""
        return set(self.interrupted_tasks - baseline.interrupted_tasks)

    def was_task_unaffected(self, task_name: str, baseline: OutcomeCounts) -> bool:
        """Return whether Ray's records prove that the fault did not interrupt the named task."""
        interrupted_tasks = self.find_interrupted_tasks(baseline)
        if task_name in self.finished_tasks:
            return task_name not in interrupted_tasks
        # A task with a custom name, as in Ray Data, is counted under its function's name, which is unknown here.
        return bool(self.finished_tasks) and not interrupted_tasks

    def find_lost_work(self, baseline: OutcomeCounts) -> dict[str, str]:
        """Return the work that was lost in this run but not in ``baseline``.

        The result maps a description of each loss, such as "2 Tune trials", to advice on preventing it. A failed task
        does not count as lost if the application resubmitted it.
        """
        advice_by_loss = {}
        if (lost_trials := self.lost_trials - baseline.lost_trials) > 0:
            advice_by_loss[_format_count(lost_trials, "Tune trial")] = LOST_TRIAL_ADVICE
        if (lost_blocks := self.lost_blocks - baseline.lost_blocks) > 0:
            advice_by_loss[_format_count(lost_blocks, "Ray Data block")] = (
                "Ray Data skipped failed blocks: set max_errored_blocks to 0"
            )
        for name, count in self._count_lost_calls(baseline).items():
            advice_by_loss[f"{_format_count(count, 'call')} of {name}"] = self._get_advice_for_lost_calls(name)
        return advice_by_loss

    def find_tasks_that_raised_more_often(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions that raised more often and finished less often than in ``baseline``.

        Only functions that raised at least one exception in ``baseline`` are considered.
        """
        extra_exception_counts = self._count_expected_exceptions(baseline) - baseline.tasks_that_raised
        return set(extra_exception_counts & (baseline.finished_tasks - self.finished_tasks))

    def find_unexplained_shortfalls(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions with lost calls that also lack more calls than have failed."""
        return set(
            self._count_lost_calls(baseline) & (baseline.finished_tasks - self.finished_tasks - self.failed_tasks)
        )

    def find_new_failures(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions with more failed calls than in ``baseline``, whether repeated or not."""
        return set(self._count_extra_failures(baseline))

    def find_uncountable_failures(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions with new failures whose normal number of calls Ray may have recorded too low.

        A caller reports its calls on a timer. An actor can be killed between two reports, by any holder of its handle,
        and then leaves no trace of its last calls.
        """
        uncertain = self.tasks_made_by_actors + baseline.tasks_made_by_actors + baseline.unfinished_tasks
        return self.find_new_failures(baseline) & uncertain.keys()

    def find_abandoned_tasks(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions that were left unfinished, and finished less often than in ``baseline``."""
        return set(self.unfinished_tasks & (baseline.finished_tasks - self.finished_tasks))

    def find_tasks_with_varying_calls(self, baseline: OutcomeCounts) -> set[str]:
        """Return the task functions whose number of calls differs between this run and ``baseline``.

        Only functions that raised at least one exception in ``baseline`` are considered.
        """
        call_counts, baseline_call_counts = (counts.finished_tasks + counts.failed_tasks for counts in (self, baseline))
        return {name for name in baseline.tasks_that_raised if call_counts[name] != baseline_call_counts[name]}

    def find_unnoticed_actor_deaths(self, baseline: OutcomeCounts) -> set[str]:
        """Return the class names of actors that died permanently without leaving any call failed or unfinished.

        The application never saw these actors die, so its error handling was not tested.
        """
        busy_actors = {name.rpartition(".")[0] for name in self.failed_tasks + self.unfinished_tasks}
        return set(self.dead_actors - baseline.dead_actors) - busy_actors

    def advise_on_dead_actors(self, baseline: OutcomeCounts) -> list[str]:
        """Return advice on the job's own actors that it has outlived, and that nothing has replaced."""
        names = self.dead_actors - baseline.dead_actors
        actors = (actor for actor in self.fates.actors if actor.outcome is ActorOutcome.DEAD and not actor.library)
        return [actor.advise() for actor in actors if actor.name in names and not actor.was_replaced]

    def describe_losses(self, baseline: OutcomeCounts) -> str:
        """Return notes about lost work and about dead or restarted actors, to append to a success message."""
        names_by_label = {
            "it lost": format_short_list(self.find_lost_work(baseline)),
            "it outlived actor": format_short_list(self.dead_actors - baseline.dead_actors),
            "Ray restarted actor": format_short_list(self.restarted_actors - baseline.restarted_actors),
        }
        loss_notes = "".join(f"; {label} {names}" for label, names in names_by_label.items() if names)
        return loss_notes if self.has_gcs_counts else f"{loss_notes}; {GCS_UNREADABLE_MESSAGE}"

    def _count_expected_exceptions(self, baseline: OutcomeCounts) -> Counter[str]:
        """Count this run's exceptions by task function, only for functions that also raised in ``baseline``."""
        return Counter({name: self.tasks_that_raised[name] for name in baseline.tasks_that_raised})

    def _count_extra_failures(self, baseline: OutcomeCounts) -> Counter[str]:
        # Exceptions that also occur without faults can vary in number by chance, so they prove no loss.
        return (self.failed_tasks - self._count_expected_exceptions(baseline)) - (
            baseline.failed_tasks - baseline.tasks_that_raised
        )

    def _count_lost_calls(self, baseline: OutcomeCounts) -> Counter[str]:
        expected_exception_counts = self._count_expected_exceptions(baseline)
        missing_call_counts = (
            baseline.finished_tasks + baseline.tasks_that_raised - self.finished_tasks - expected_exception_counts
        )
        lost_call_counts = self._count_extra_failures(baseline) & missing_call_counts
        # A job that repeats each call until it succeeds makes a varying number of calls, but gets all of its results.
        for name in self.find_tasks_with_varying_calls(baseline):
            lost_call_counts[name] = min(
                lost_call_counts[name], baseline.finished_tasks[name] - self.finished_tasks[name]
            )
        return +lost_call_counts

    def _get_advice_for_lost_calls(self, name: str) -> str:
        if (class_name := name.rpartition(".")[0]) in {*self.dead_actors, *self.restarted_actors}:
            was_restarted = class_name in self.restarted_actors
            reminder = ", and wait for its calls before the job ends" * was_restarted
            return LostActorAdvice(describe_lost_actors([class_name]) + reminder)
        # When a task or actor dies, the tasks that depend on it fail with an exception.
        return UNRETRIED_EXCEPTION_ADVICE if self.failed_tasks == self.tasks_that_raised else LOST_TASK_ADVICE


def _shorten_name(name: str) -> str:
    return name.removesuffix("()").rpartition(".")[2]


def _format_count(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"
