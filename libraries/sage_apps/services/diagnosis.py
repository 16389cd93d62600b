"""Choose the advice for a service's failed row, from its broken promises and from what the fault has killed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from sage_apps.judge.judge import PASS_CHECKS_PHRASE
from sage_apps.judge.promise import BE_RIGHT_PHRASE
from sage_apps.judge.recovery import ANSWER_AGAIN_PHRASE
from sage_apps.judge.writes import WRITE_PROMISE_PHRASES
from sage_apps.observers.fates import ActorFate, ActorOutcome
from sage_apps.observers.shortage import format_resources
from sage_apps.services.serve_status import ServeStatus
from sage_harness.vocabulary.faults import NO_FAULT
from sage_harness.vocabulary.row import ScenarioRow
from sage_lab.faults import Kills

RECONNECT_ADVICE = (
    "reconnect to the dependency after an error, or let check_health fail so that Serve replaces the replica"
)
UNNOTICED_FAILURE_ADVICE = (
    "a replica still depends on something that is gone, such as an actor: "
    "create it again after an error, or let check_health fail so that Serve replaces the replica"
)
HEAD_LOSS_ADVICE = (
    "the service ended with its head, and was deployed again: "
    "to keep it answering, set recovery.keep_workers, or GCS fault tolerance in KubeRay (--gcs-fault-tolerance)"
)
LOST_REQUESTS_ADVICE = "Serve does not repeat the requests that a lost replica had accepted: retry them in the client"
UNNOTICED_CHILD_ADVICE = (
    "Serve kept the replica after the child processes had died: "
    "let its check_health raise an error when one has ended, or start them again"
)
_CORRECTNESS_PHRASES = frozenset({BE_RIGHT_PHRASE, PASS_CHECKS_PHRASE, *WRITE_PROMISE_PHRASES})


@dataclass(frozen=True)
class Diagnosis:
    """The evidence of a failed row. ``status`` and ``hit_replicas`` date from before the fault."""

    row: ScenarioRow
    broken_promises: Collection[str]
    status: ServeStatus
    hit_replicas: Mapping[str, int]
    """The most replicas on one node, of each deployment whose replicas were all hit."""
    replaced_deployments: Collection[str] = ()
    """The deployments that have lost a replica."""
    actors: Sequence[ActorFate] = ()
    has_lost_requests: bool = False
    was_redeployed: bool = False
    starved_replicas: Sequence[tuple[str, Mapping[str, float]]] = ()
    """The deployment and the resources of each replica that fitted on no node afterwards."""
    crowded_deployments: Collection[str] = ()
    """The deployments that had several replicas, all on one node."""

    def advise(self) -> list[str]:
        if self.row.faults == NO_FAULT:
            return []
        if self.was_redeployed:
            return [HEAD_LOSS_ADVICE]
        hints = list(filter(None, map(self._advise_on_actor, self.actors)))
        if self.starved_replicas:
            hints.append(self._advise_on_starved_replicas())
        has_lost_children = self.row.faults.kills_children
        if has_lost_children and not self.replaced_deployments and (self._stays_broken or self._is_wrong):
            return [*hints, UNNOTICED_CHILD_ADVICE]
        if self._stays_broken and self.starved_replicas:
            return hints
        if self._stays_broken:
            return [*hints, RECONNECT_ADVICE if self.row.target.dependencies else UNNOTICED_FAILURE_ADVICE]
        return self._add_availability_advice(hints) if self._was_unavailable else hints

    def _add_availability_advice(self, hints: list[str]) -> list[str]:
        if self.replaced_deployments or any(each.kills is not Kills.ACTOR for each in self.row.faults.traits):
            settings = self.status.suggest_settings(self.hit_replicas)
            spared = [name for name in self.crowded_deployments if settings and name not in self.hit_replicas]
            settings += [
                f"all replicas of {name} ran on one node: {self.status.suggest_spreading(name)}" for name in spared
            ]
            hints = [*settings, *hints]
        if self.row.faults.kills_children:
            return [*hints, self._advise_on_replaced_children()]
        if hints or not self.has_lost_requests or not self.replaced_deployments or self.row.target.dependencies:
            return hints
        slow = " and ".join(self.status.list_slow_health_settings(self.replaced_deployments))
        return [LOST_REQUESTS_ADVICE + f", and lower {slow} so that it is replaced sooner" * bool(slow)]

    def _advise_on_starved_replicas(self) -> str:
        counts = Counter((name, format_resources(shape)) for name, shape in self.starved_replicas)
        waiting = ", ".join(f"{count} of {name} for {needed}" for (name, needed), count in counts.items())
        lower = "lower max_replicas, so that all fit, or " * self.status.uses_autoscaling
        return f"replicas wait for resources that no node has free ({waiting}): {lower}use more cpus= or workers="

    @property
    def _stays_broken(self) -> bool:
        return ANSWER_AGAIN_PHRASE in self.broken_promises

    @property
    def _is_wrong(self) -> bool:
        return not _CORRECTNESS_PHRASES.isdisjoint(self.broken_promises)

    @property
    def _was_unavailable(self) -> bool:
        return not _CORRECTNESS_PHRASES.issuperset(self.broken_promises)

    def _advise_on_replaced_children(self) -> str:
        if not self.replaced_deployments:
            return "requests suffered until the child processes were back: start them sooner, or retry in the client"
        is_slow = "health_check_period_s" in self.status.list_slow_health_settings(self.replaced_deployments)
        return (
            "the replica got requests until Serve replaced it, which takes three failed health checks: "
            f"{'lower health_check_period_s, or ' * is_slow}end the replica as soon as a child process ends"
        )

    def _advise_on_actor(self, actor: ActorFate) -> str:
        if actor.was_replaced and not self._stays_broken and not self._is_wrong:
            return ""
        if actor.outcome is ActorOutcome.RESTARTED and (self._is_wrong or self._stays_broken):
            return f"Ray restarted actor {actor.name}, which lost its state: restore that in its constructor"
        return actor.advise() or (
            f"actor {actor.name} was away until Ray had restarted it: if requests wait for it, keep a second one"
        )
