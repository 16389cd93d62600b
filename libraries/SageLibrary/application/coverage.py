"""The choice of the component that a fault hits next, and the record of its hits."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from sage_results.recording.findings import HIT, NOT_HIT, with_advice
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.application.components import DEPLOYMENT, TASK, Component, listed

MIN_SECONDS = 1.0
"""A component that runs for less cannot be targeted."""
MAX_ATTEMPTS = 3


class Coverage:
    """The components of one application, and the hits of the current row.

    A row has to hit every deployment, actor class and placement group, but only one task function, as a pipeline may
    have dozens. The rows take the task functions in turn.
    """

    def __init__(self) -> None:
        self.seconds: dict[Component, float] = {}
        """The time that each component ran on workers."""
        self.hit: set[Component] = set()
        self.attempts: Counter[Component] = Counter()
        self._copies: Counter[Component] = Counter()
        self._lasting: set[Component] = set()
        self._earlier_hits: Counter[Component] = Counter()

    def learn(self, copies: Counter[Component], seconds: Mapping[Component, float]) -> None:
        self._copies |= copies
        self.seconds |= seconds
        self._lasting |= {one for one in seconds if seconds[one] >= MIN_SECONDS}

    def learn_from_miss(self, target: Component, seconds: Mapping[Component, float]) -> None:
        """Take the times of a run that ended before its fault. A task that was not seen has become too short."""
        self.learn(Counter(), {target: 0.0, **seconds} if target.kind == TASK else seconds)

    def learn_from_hit(self, seconds: Mapping[Component, float], at_most: float) -> None:
        """Take only the components that were on the head before, as a fault distorts the times."""
        moved = (self._copies.keys() - self.seconds.keys()) & seconds.keys()
        self.learn(Counter(), {one: min(seconds[one], at_most) for one in moved if one.kind != TASK})

    @property
    def remaining(self) -> list[Component]:
        """The components that the row still has to hit, fewest copies first."""
        reachable = [one for one, seconds in self.seconds.items() if seconds >= MIN_SECONDS]
        tasks = sorted(
            (one for one in reachable if one.kind == TASK),
            key=lambda one: (self._earlier_hits[one], -self.seconds[one]),
        )
        others = [one for one in reachable if one.kind != TASK and one not in self.hit]
        if self.hit.intersection(tasks):  # perhaps in passing: a function that no row has hit still gets one attempt
            new = [one for one in tasks if not self._earlier_hits[one]]
            tasks = [] if any(one in self.hit or self.attempts[one] for one in new) else new
        tasks = sorted(tasks, key=self.attempts.__getitem__)[:1]
        return sorted(others, key=lambda one: (self._copies[one], one)) + tasks

    def next_target(self) -> Component | None:
        """Count an attempt at the next component, if one is left."""
        target = next((one for one in self.remaining if self.attempts[one] < MAX_ATTEMPTS), None)
        self.attempts.update([target] if target else [])
        return target

    @contextmanager
    def row(self) -> Iterator[None]:
        """Count the hits of a row, and add them to its failure. Raises InconclusiveError if it misses a component."""
        self._earlier_hits.update(self.hit)
        self.hit, self.attempts = set(), Counter()
        try:
            yield
            on_head = [one for one in self._copies if one.kind == DEPLOYMENT and one not in self.seconds]
            if on_head:
                advice = "give its replicas a num_cpus above 0, and the head no CPU"
                raise InconclusiveError(with_advice(f"{listed(on_head)} ran only on the head", advice))
            if missed := self.remaining:
                advice = "let the application use it for some more seconds"
                raise InconclusiveError(with_advice(f"the fault never hit {listed(missed)} while in use", advice))
        except AssertionError as error:
            raise type(error)(f"{error}{self.summary}") from error

    @property
    def summary(self) -> str:
        """Lines to append to a row's message."""
        notable = {one for one in self._copies if one.kind != TASK or one in self._lasting}
        lines = {HIT: listed(self.hit), NOT_HIT: listed(f"{one}{self._why_not_hit(one)}" for one in notable - self.hit)}
        return "".join(f"\n{label}{text}" for label, text in lines.items() if text)

    def _why_not_hit(self, component: Component) -> str:
        if component not in self.seconds:
            return " (on the head)"
        return " (too short-lived)" if self.seconds[component] < MIN_SECONDS else ""
