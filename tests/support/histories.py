"""Histories of work that never ran: good ones by chance, each of which may be spoilt in one place."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from hypothesis import strategies as st

from sage_apps.judge.history import History, build_history, fault_to_event
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault

WORKERS = ("worker-1", "worker-2", "worker-3")
Spoil = Callable[["Written"], None]


@dataclass
class Written:
    """The events of a history, before they are told."""

    events: list[Event] = field(default_factory=list)
    to_its_end: bool = True

    def add(self, at: float, name: str, node: str = "", **details: Any) -> None:
        """Something happened."""
        self.events.append(Event(at, name, node, details))

    def ask(self, number: int, at: float, *, expects: Any = None, key: str = "", again: bool = True) -> str:
        """An request is asked; returns its name."""
        name = f"tasks {number}"
        self.add(at, "asked", work="tasks", request=name, expects=expects, key=key, again=again)
        return name

    def execute(self, name: str, node: str, at: float, seconds: float = 0.02, cpus: float = 1) -> None:
        """It is executed on a node."""
        execution = f"{name} {node} {at}"
        self.add(at, "execution began", node, request=name, execution=execution, cpus=cpus)
        self.add(at + seconds, "execution ended", node, request=name, execution=execution)

    def answer(self, name: str, at: float, answer: Any) -> None:
        """It has its answer."""
        self.add(at, "answered", request=name, answer=answer)

    def live(self, key: str, incarnation: str, node: str, first: float, last: float) -> None:
        """A process is the one that is called so."""
        for at in (first, last):
            self.add(at, "alive", node, key=key, incarnation=incarnation)

    def whole(self) -> list[Event]:
        """All events in their order; work that came to its end says so last."""
        events = sorted(self.events, key=lambda event: event.at)
        return [*events, Event(events[-1].at, "over", "", {"work": "tasks"})] if self.to_its_end else events

    def as_history(self) -> History:
        """All of it as a history."""
        return build_history(self.whole())


def begun(requests: int = 0, every: float = 0.1) -> Written:
    """Work that began at 100 s on three nodes with a CPU each; so many requests, each right and soon answered."""
    written = Written()
    written.add(100.0, "cluster", cpus=dict.fromkeys(WORKERS, 1))
    written.add(100.0, "begun", work="tasks")
    for number in range(requests):
        at = 100.0 + number * every
        name = written.ask(number, at, expects=number**2)
        written.execute(name, WORKERS[number % len(WORKERS)], at + 0.01)
        written.answer(name, at + 0.05, number**2)
    return written


@st.composite
def good(draw: st.DrawFn) -> Written:
    """Tasks that are run again when a node dies, and an actor that lives on elsewhere: all as Ray promises."""
    written = begun()
    dies = draw(st.floats(101, 104))
    written.events.append(fault_to_event(Fault("", "raylet killed", (WORKERS[0],), dies, healed=dies + 1)))
    for number in range(draw(st.integers(6, 60))):
        at = 100 + number * 0.1
        again = draw(st.booleans())
        name = written.ask(number, at, expects=number**2, again=again)
        node = WORKERS[number % len(WORKERS)]
        written.execute(name, node, at + 0.01)
        if node == WORKERS[0] and at > dies and again:
            written.execute(name, WORKERS[1], at + 3.05 + number * 0.1)
            written.answer(name, at + 3.1 + number * 0.1, number**2)
        elif node == WORKERS[0] and at > dies:
            written.add(at + 0.5, "failed", request=name, error="WorkerCrashedError", by_ray=True)
        else:
            written.answer(name, at + 0.05, number**2)
    written.live("the coordinator", "first", WORKERS[0], 100, dies)
    written.live("the coordinator", "second", WORKERS[1], dies + draw(st.floats(0.01, 5)), dies + 6)
    for count in range(1, draw(st.integers(2, 9))):
        name = written.ask(1000 + count, 100 + count * 0.1, key="the coordinator", again=False)
        written.answer(name, 100.05 + count * 0.1, {"incarnation": "first", "count": count})
    return written
