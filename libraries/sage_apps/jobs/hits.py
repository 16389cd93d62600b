"""Decide whether the faults in one run of a job hit its work, and which tasks and actors they hit."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from sage_apps.dependencies.servers import (
    make_no_dependency_traffic_error,
)
from sage_apps.jobs.eviction import drop_components_that_ended, has_notice
from sage_apps.jobs.injection import FaultInjection, find_affected_nodes
from sage_apps.jobs.verdict import JobRun
from sage_apps.observers.components import (
    ACTOR_KIND,
    HEAD_NODE_NAME,
    TASK_KIND,
    Component,
    format_short_list,
)
from sage_apps.observers.fates import ActorOutcome
from sage_apps.session import ApplicationSession
from sage_harness.vocabulary.faults import get_traits
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import NoSuchNodeError, Target
from sage_harness.waiting import scale_seconds
from sage_results.recording import recording
from sage_results.recording.advice import append_advice
from sage_results.recording.verdict import (
    InconclusiveError,
)

ACTIVITY_LOOKBACK_SECONDS = 0.2
"""Work that was observed at most this many seconds before a fault counts as hit by the fault."""
BUSIEST_WORKER = Target("the busiest worker")


def find_components_after_first_checkpoint(run: JobRun) -> set[Component]:
    """Return the components whose fault can wait for a checkpoint, unlike a task that prepares the data."""
    if not run.training.can_resume:
        return set()
    saved_at = min(report.at for attempt in run.training.attempts for report in attempt if report.has_checkpoint)
    return run.placement_history.find_components_on_nodes_during(run.activity.busy_nodes, saved_at, math.inf)


def make_no_actor_error(row: ScenarioRow) -> InconclusiveError:
    problem = f"'{row.faults}' found nothing to kill in {row.actor or 'any actor of the job'}"
    return InconclusiveError(append_advice(problem, "target an actor that has such a process for some seconds"))


def _ends_tasks_at_once(fault: recording.Fault) -> bool:
    return get_traits(fault.kind).ends_tasks and not has_notice(fault)


@dataclass(frozen=True)
class FaultHits:
    """The faults of one run, beside the work that the run had at their time."""

    session: ApplicationSession
    row: ScenarioRow
    injection: FaultInjection
    run: JobRun
    baseline: JobRun

    def find_hit_components(self, known_components: Collection[Component]) -> set[Component]:
        """Return the components that the faults hit. Of the interrupted tasks, only known ones count."""
        components: set[Component] = set()
        for fault in self.injection.faults:
            if get_traits(fault.kind).hits_one_actor:
                components |= {one for one in self._find_components(fault) if one.is_actor(self.row.actor)}
            elif not self._took_effect_too_late(fault):
                components |= self._find_components(fault) - self._find_missed_tasks(fault)
                # A task can also start between the injection and the death of its worker.
                components |= self._find_interrupted_tasks().intersection(known_components)
                # So can an actor, and one that is still in its constructor has no placement yet.
                components |= self._find_killed_actors()
        return components

    def find_unnoticed_deaths(self) -> set[str]:
        """Return the classes of the actors that died for good while they were idle, and were never called again."""
        return self.run.outcome_counts.find_unnoticed_actor_deaths(self.baseline.outcome_counts).difference(
            *(self.run.activity.find_actors_in_a_call(fault.targets, fault.injected) for fault in self.injection.faults)
        )

    def did_tasks_outrun_faults(self) -> bool:
        """Return whether the faults' targets ran only tasks, and all of them ended before they could be killed."""
        return (
            bool(self.injection.faults)
            and not self._find_interrupted_tasks()
            and all(
                (missed_tasks := self._find_missed_tasks(fault)) and missed_tasks == self._find_components(fault)
                for fault in self.injection.faults
            )
        )

    def were_targets_busy(self, faults: Sequence[recording.Fault]) -> bool:
        """Return whether there are faults, and each of them met work on its targets."""
        return bool(faults) and all(
            self.run.activity.was_busy(
                find_affected_nodes(self.session, fault.targets),
                fault.injected - scale_seconds(ACTIVITY_LOOKBACK_SECONDS),
                fault.injected,
            )
            and not self._took_effect_too_late(fault)
            and (not has_notice(fault) or self._find_components(fault))
            for fault in faults
        )

    def check_targets_were_busy(self) -> None:
        """Raise InconclusiveError, with the reason, unless the faults met work on their targets."""
        row, injection = self.row, self.injection
        if not injection.faults and (dependency_servers := self.session.dependencies.find_targeted(row.target)):
            raise make_no_dependency_traffic_error(dependency_servers[0])
        if not injection.faults and row.faults.hits_one_actor and not injection.was_target_found:
            raise make_no_actor_error(row)
        if not injection.faults:
            work = "a checkpoint and work" if injection.awaits_checkpoint and not row.is_moment_chosen else "work"
            if self._had_work_on_target():
                raise self._make_missed_work_error()
            busy_nodes = ", ".join(self.run.activity.busy_nodes) or "no node"
            raise InconclusiveError(
                f"the job ended before it had {work} on {row.target}, so '{row.faults}' was not injected; "
                f"it had work on {busy_nodes}: target that, or let it run longer"
            )
        for fault in injection.faults:
            if fault.effective is not None and self._took_effect_too_late(fault):
                seconds_to_full_effect = fault.effective - fault.injected
                problem = (
                    f"'{fault.kind}' took {seconds_to_full_effect:.1f} s to reach its full effect, "
                    "and the job's work had ended"
                )
                raise InconclusiveError(append_advice(problem, "let it run longer"))
        if not self.were_targets_busy(injection.faults):
            targets = format_short_list({node for fault in injection.faults for node in fault.targets})
            problem = f"the job had no work on {targets} any more when '{row.faults}' was injected"
            raise InconclusiveError(append_advice(problem, "let it run longer"))

    def check_repetitions(self) -> None:
        """Raise InconclusiveError unless the faults met work as often as the row asks for."""
        row, hits = self.row, sum(map(self.were_targets_busy, self.injection.repetitions))
        if hits < row.times:
            problem = f"'{row.faults}' met the job's work on {row.target} only {hits} of {row.times} times"
            advice = f"let it run longer, lower times=, or follow its work with the target '{BUSIEST_WORKER}'"
            raise InconclusiveError(append_advice(problem, advice))

    def _had_work_on_target(self) -> bool:
        """Return whether the samplers saw work on each part of the target, at any time."""
        busy_nodes = set(self.run.activity.busy_nodes)
        try:
            return all(
                busy_nodes - {HEAD_NODE_NAME}
                if part == BUSIEST_WORKER
                else busy_nodes.intersection(
                    find_affected_nodes(self.session, part.nodes(self.session.context.machines))
                )
                for part in self.row.target.parts
            )
        except NoSuchNodeError:
            return False

    def _make_missed_work_error(self) -> InconclusiveError:
        row = self.row
        if row.is_moment_chosen:
            reason, advice = "had ended at the chosen moment", "choose an earlier one, or let the job run longer"
        elif self.injection.awaits_checkpoint:
            reason, advice = "ended before a checkpoint", "save one earlier, or let the job run longer"
        else:
            reason, advice = "was too short to aim at", "let its tasks run for a second or longer"
        problem = f"the job's work on {row.target} {reason}, so '{row.faults}' was not injected"
        return InconclusiveError(append_advice(problem, advice))

    def _took_effect_too_late(self, fault: recording.Fault) -> bool:
        """Return whether a fault, such as a filling disk, reached its full effect after the job's work ended.

        A fault that kills is exempt: it ends the work itself, and Ray's records show whether it did.

        Ray moves work away from a node that is running out of memory, so an idle target does not mean that the job is
        done. The work on all nodes is therefore considered.
        """
        if _ends_tasks_at_once(fault) or fault.effective is None:
            return False
        activity, start_time = self.run.activity, fault.effective - scale_seconds(ACTIVITY_LOOKBACK_SECONDS)
        return not activity.was_busy(activity.busy_spans_by_node, start_time, math.inf)

    def _find_components(self, fault: recording.Fault) -> set[Component]:
        components = self.run.placement_history.find_components_on_nodes_during(
            fault.targets, fault.injected - scale_seconds(ACTIVITY_LOOKBACK_SECONDS), fault.injected
        )
        return drop_components_that_ended(components, fault, self.run)

    def _find_missed_tasks(self, fault: recording.Fault) -> set[Component]:
        """Return the tasks that were seen on the fault's targets, but ended before the fault could kill them."""
        if not _ends_tasks_at_once(fault):
            return set()
        return {
            component
            for component in self._find_components(fault)
            if component.kind == TASK_KIND
            and self.run.outcome_counts.was_task_unaffected(component.name, self.baseline.outcome_counts)
        }

    def _find_killed_actors(self) -> set[Component]:
        killed, normal = (
            Counter(actor.name for actor in run.outcome_counts.fates.actors if actor.outcome is ActorOutcome.DEAD)
            for run in (self.run, self.baseline)
        )
        return {Component(ACTOR_KIND, name) for name in killed - normal}

    def _find_interrupted_tasks(self) -> set[Component]:
        task_names = self.run.outcome_counts.find_interrupted_tasks(self.baseline.outcome_counts)
        return {Component(TASK_KIND, name) for name in task_names}
