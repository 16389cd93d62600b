"""Work that runs on the cluster while something disturbs it."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from pathlib import Path

from robot.api import SkipExecution, logger

from sage_cluster import NodeState
from sage_lab.faults.events import FILE
from sage_results.recording.events import Event
from sage_results.report.log import links, work_table
from SageLibrary.arguments.workload import Workload
from SageLibrary.context import Context
from SageLibrary.steps.drivers import driver_environ, driver_python, gcs_address
from SageLibrary.steps.health import HEALTHY, await_healthy, await_seen_running, await_state_of_all
from SageLibrary.waiting import patient
from SageLibrary.wheels import fetch
from SageLibrary.work import history
from SageLibrary.work.judge import Judgement, judge
from SageLibrary.work.promise import Promise
from SageLibrary.work.running import RunningWork

BEFORE_SECONDS = 2.0
"""So long the work runs undisturbed, for its usual rate."""


class Work:
    """One workload at a time, from its start to its judgement."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._running: RunningWork | None = None
        self._began = 0.0
        self._more: list[Event] = []

    def begin(self, workload: Workload) -> None:
        """Start the workload. Raises AssertionError when another one runs."""
        if self._running is not None:
            raise AssertionError("other work runs already; 'The Work Should' ends it, and in teardowns 'End The Work'")
        context = self._context
        python, address, environ = driver_python(context), gcs_address(context), driver_environ(context)
        wheels = [wheel for program in workload.programs for wheel in self._needed_by(program)]
        self._running = RunningWork(self._context.lab, workload.programs, python, address, environ, wheels)
        self._began = time.monotonic()
        self._more = []

    def record(self, event: Event) -> None:
        """Add an event to the history of the work that runs."""
        self._more.append(event)

    def abandon(self) -> None:
        """End the work without judging it."""
        if self._running is not None:
            self._running.end()
            self._running = None

    def live_through(self, workload: Workload, should: Sequence[Promise], disturb: Callable[[], None]) -> Judgement:
        """Let work run while something disturbs it, and until everything runs again. Returns what became of it."""
        watched = self._context.is_supervised
        if watched:
            await_seen_running(self._context)
        self.begin(workload)
        try:
            time.sleep(patient(BEFORE_SECONDS))
            disturb()
            if watched:
                await_state_of_all(self._context, NodeState.RUNNING, HEALTHY)
                await_healthy(self._context)
        finally:
            judgement = self.end(should)
            if not watched:
                self._context.cluster.start_cluster()
        return judgement

    def _needed_by(self, program: Path) -> list[Path]:
        """The packages that a workload names in a file beside it. The test is skipped where this Python has none."""
        requirements = program.with_suffix(".txt")
        if not requirements.exists():
            return []
        directory = self._context.results().absolute() / "wheels-of-work" / program.stem
        lines = requirements.read_text(encoding="utf-8").splitlines()
        wheels = fetch(directory, "--no-deps", *(line for line in lines if line and not line.startswith("#")))
        if not wheels:
            raise SkipExecution(f"{requirements.name} names no package for this Python")
        return wheels

    def end(self, should: Sequence[Promise]) -> Judgement:
        """End the work, write its history, and judge it. Raises AssertionError when none runs."""
        if self._running is None:
            raise AssertionError("no work runs; say 'Work Begins' first")
        running, self._running = self._running, None
        events = running.end()
        faults = self._context.timeline.recording(self._began, faults=self._context.lab.directory / FILE).faults
        events += [history.as_event(fault) for fault in faults if not fault.ineffective]
        directory = self._context.results() / "work"
        path = directory / f"{len(list(directory.glob('*.jsonl'))) + 1:03d}.jsonl"
        history.write(path, [*events, *self._more, history.asked_for(self._began, should)])
        judgement = judge(history.read(path))
        for figures in judgement.figures:
            self._context.timeline.record_work(figures)
        logger.info(links("every request", {path.name: f"work/{path.name}"}), html=True)
        logger.info(work_table(judgement.figures), html=True)
        return judgement
