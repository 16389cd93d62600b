"""The states of every node over a run, collected from any thread, for the report and for Robot's log."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

from sage_results.recording.output import Output
from sage_results.recording.recording import STOPPED, Limits, Mark, Observation, RayObservation, Recording, collect
from sage_results.recording.work import WorkFigures
from sage_results.report.lanes import draw

ON_PURPOSE = {"stopping", "restarting", "removing", "draining"}


class Timeline:
    """Collects observations from any thread, without a lock: to add to a list is one step."""

    def __init__(self) -> None:
        self._observations: list[Observation] = []
        self._marks: list[Mark] = []
        self.ray: list[RayObservation] = []
        """What Ray reported in the whole run."""
        self.measures: dict[str, list[float]] = {}
        """What was measured in the whole run, in seconds."""
        self._limits: dict[str, tuple[float, Limits]] = {}
        self._work: list[WorkFigures] = []
        self._outputs: list[Output] = []
        self._in_test = False
        self.test_began = time.monotonic()
        """When the current test began, in seconds on the monotonic clock: messages and reports count from it.

        In a suite setup it is the time of the last `clear`."""

    def clear(self) -> None:
        """Begin anew, for the next suite. What Ray reported stays: it may notice a fault when the suite is over."""
        self._observations.clear()
        self._marks.clear()
        if not self._in_test:
            self.test_began = time.monotonic()

    def start_test(self, name: str) -> None:
        """A test begins now."""
        self.mark(name)  # before the begin: the test's own picture needs no mark of its own
        self.test_began = time.monotonic()
        self._in_test = True

    def end_test(self) -> None:
        """The test is over, and its outputs are dropped."""
        self._in_test = False
        self._outputs = [output for output in self._outputs if output.at < self.test_began]

    def record(self, node: str, state: str) -> None:
        now = time.monotonic()
        self._observations.append(Observation(node, state, now))
        if state in ON_PURPOSE:
            self.ray.append(RayObservation(node, "", STOPPED, now))

    def states(self) -> dict[str, str]:
        """The last state of each node that was seen in one, in the order of their first observations."""
        return {observation.node: observation.state for observation in self._observations}

    def measure(self, what: str, seconds: float) -> None:
        self.measures.setdefault(what, []).append(seconds)

    def record_work(self, figures: WorkFigures) -> None:
        self._work.append(figures)

    def record_output(self, name: str, text: str) -> None:
        """Keep the last lines of an application's output for the failure card; ``name`` is such as "job report.py".

        The text may have any size, colours and control characters.
        """
        self._outputs.append(Output.of(name, text, time.monotonic()))

    def outputs(self, begin: float) -> tuple[Output, ...]:
        """The outputs recorded from ``begin`` (seconds, monotonic) on, oldest first."""
        return tuple(output for output in self._outputs if output.at >= begin)

    def expect(self, fault: str, noticed: float | None, repaired: float) -> None:
        """Set the limits of a row's fault, in seconds: noticed from the hit, all well from its end.

        Without a supervisor there is none to notice it.
        """
        self._limits[fault] = time.monotonic(), Limits(noticed, repaired)

    def row_failed(self, begin: float) -> None:
        """The row that began then (seconds, monotonic) failed, and so did its limits and outputs."""
        for index, output in enumerate(self._outputs):
            if output.at >= begin:
                self._outputs[index] = replace(output, failed=True)
        for fault, (at, limits) in self._limits.items():
            if at >= begin:
                self._limits[fault] = at, replace(limits, failed=True)

    def mark(self, text: str) -> None:
        """Something that concerns all nodes happened now: a test began."""
        self._marks.append(Mark(text, time.monotonic()))

    def recording(
        self, begin: float | None = None, journal: Path | None = None, faults: Path | None = None
    ) -> Recording:
        """What happened from ``begin`` (seconds, monotonic; else from the first observation) until now.

        With the files of the managers and of the lab it has operations, the supervisor's view and faults too.
        """
        now = time.monotonic()
        limits = {fault: what for fault, (_, what) in self._limits.items()}
        if begin is None:
            begin = min([seen.at for seen in self._observations] + [mark.at for mark in self._marks], default=now)
        return collect(begin, now, self._observations, self._marks, journal, faults, limits, self.ray, self._work)

    def picture(self) -> str:
        """The HTML of every observation since the last `clear`, or an empty string when no node was seen."""
        return draw(replace(self.recording(), ray=(), work=()))
