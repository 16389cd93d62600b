"""Ray's record of the actors and calls that a fault has killed, and the advice that follows from it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Self

from sage_apps.observers import advice
from sage_apps.observers.components import strip_locals_prefix
from sage_results.recording.events import Event


class ActorOutcome(StrEnum):
    """The state of an actor after its process has died."""

    DEAD = "dead"
    ORPHANED = "orphaned"
    RESTARTING = "restarting"
    FAILED_TO_RESTART = "failed to restart"
    RESTARTED = "restarted"


@dataclass(frozen=True)
class ActorFate:
    """One actor whose process has died."""

    name: str
    outcome: ActorOutcome
    max_restarts: int = 0
    changed_at: float = 0.0
    retries: int | None = None
    """How often Ray repeated the calls that it lost in the end, or None if it lost none."""
    pulls_work: bool = False
    """Whether the actor made calls of its own while nothing called it."""
    was_replaced: bool = False
    library: str = ""
    """The module of its class if that is in an installed package, whose code the user cannot change."""

    def advise(self) -> str:
        """Return the setting that this actor lacked, or an empty string if it returned and lost no call."""
        actor = f"{'the busy ' * self.pulls_work}actor {self.name}"
        match self.outcome:
            case _ if self.library and (self.outcome is not ActorOutcome.RESTARTED or self.retries is not None):
                text = (
                    f"{actor} belongs to the library {self.library}: "
                    "turn on that library's own restarts or retries, or repeat the failed step in your code"
                )
            case ActorOutcome.DEAD if self.max_restarts > 0:
                text = f"{actor} used up its max_restarts of {self.max_restarts}: raise it, or use -1"
            case ActorOutcome.DEAD if self.max_restarts:
                text = f"Ray could not restart {actor}: create it again after an error"
            case ActorOutcome.DEAD:
                text = f"{actor} died for good: give it max_restarts, and restore any state in its constructor"
                text += "; Ray repeats only calls that have max_task_retries" * (self.retries == 0)
            case ActorOutcome.ORPHANED:
                text = f"{actor} died with the process that created it: give it a name, and the lifetime 'detached'"
            case ActorOutcome.FAILED_TO_RESTART:
                text = f"the constructor of {actor} failed at its restart: make it safe to run again"
            case _ if self.retries:
                text = f"calls of {actor} used up their max_task_retries during its restart: raise it, or use -1"
            case _ if self.retries == 0:
                text = (
                    f"calls of {actor} failed during its restart: "
                    "give them max_task_retries if they may be executed twice, or handle the error"
                )
            case ActorOutcome.RESTARTING:
                text = f"{actor} was still restarting: leave room for it on another node, and keep its start short"
            case _:
                text = ""
        return text


@dataclass(frozen=True)
class Fates:
    """The deaths and retries of one run. It is empty if Ray's tables could not be read."""

    actors: Sequence[ActorFate] = ()
    task_retries: int | None = None
    """How often Ray repeated the tasks that it lost in the end, or None if it lost none."""
    retries_exceptions: bool = False
    classes_without_restarts: Sequence[str] = ()

    @classmethod
    def from_events(cls, gcs_events: Sequence[Event]) -> Self:
        if not (event := next((event for event in gcs_events if event.name == "fates"), None)):
            return cls()
        actors = [
            ActorFate(
                strip_locals_prefix(actor["name"]),
                ActorOutcome(actor["outcome"]),
                actor["max_restarts"],
                event.at - actor["age"],
                actor["retries"],
                actor["pulls_work"],
                actor["was_replaced"],
                actor["library"],
            )
            for actor in event.details["actors"]
        ]
        without_restarts = list(map(strip_locals_prefix, event.details.get("without_restarts", ())))
        return cls(actors, event.details["task_retries"], event.details["retries_exceptions"], without_restarts)

    @property
    def dead_busy_actors(self) -> list[ActorFate]:
        """The actors that pulled their work and died for good. No failed call shows such a death."""
        return [actor for actor in self.actors if actor.outcome is ActorOutcome.DEAD and actor.pulls_work]

    def refine(self, hints: Iterable[str], output: str = "") -> tuple[str, ...]:
        """Replace general advice on retries and restarts by what this run and its output show to be missing."""
        task_hint = advice.LOST_TASK_ADVICE
        if self.task_retries:
            task_hint = f"a task died {self.task_retries + 1} times, and used up its max_retries: raise it, or use -1"
        # A job's actors end with its driver, so an orphan matters only if it lost a call, or nothing else died.
        actors = [one for one in self.actors if one.outcome is not ActorOutcome.ORPHANED or one.retries is not None]
        actor_hints = list(filter(None, (actor.advise() for actor in actors or self.actors))) or [
            f"Ray restarted actor {actor.name}: wait for its calls, and repeat those that fail meanwhile"
            for actor in actors
        ]
        hit_names = {one.name for one in actors if one.outcome is ActorOutcome.DEAD and not one.max_restarts}
        if hit_names and (spared := [name for name in self.classes_without_restarts if name not in hit_names]):
            actor_hints.append(
                f"this fault spared actor {', '.join(spared)}, but max_restarts is missing there as well"
            )
        replacements = {advice.LOST_TASK_ADVICE: [task_hint]}
        if actors or self.task_retries is not None:
            task_hints = [task_hint] * (self.task_retries is not None)
            replacements[advice.MEMORY_AND_RETRIES_ADVICE] = [advice.MEMORY_ADVICE, *task_hints, *actor_hints]
        if self.retries_exceptions:
            replacements[advice.UNRETRIED_EXCEPTION_ADVICE] = [
                "a call raised an exception at each of its retries: wait between them, or allow more"
            ]
        if advice.has_used_up_max_failures(output):
            replacements[advice.LOST_TRIAL_ADVICE] = [advice.USED_UP_FAILURES_ADVICE]
        refined: list[str] = []
        for hint in hints:
            is_about_actors = isinstance(hint, advice.LostActorAdvice)
            refined += actor_hints if is_about_actors and actor_hints else replacements.get(hint, [hint])
        return tuple(dict.fromkeys(refined))
