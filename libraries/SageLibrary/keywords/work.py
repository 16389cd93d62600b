"""Keywords for work that runs while things break: does it get through, is it right, how long does it stall."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from datetime import timedelta
from pathlib import Path

from robot.api import SkipExecution, logger
from robot.api.deco import keyword

from sage_cluster import NodeState
from sage_lab.faults import FaultKind
from sage_lab.faults.events import FILE
from sage_results.recording.events import Event
from sage_results.report.log import links, work_table
from SageLibrary.arguments.moment import Moment
from SageLibrary.arguments.target import Target
from SageLibrary.arguments.workload import Workload
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.keywords.expectations import ExpectationKeywords
from SageLibrary.keywords.faults import FaultKeywords
from SageLibrary.keywords.jobs import JobKeywords
from SageLibrary.keywords.moments import Moments
from SageLibrary.keywords.supervisor import HEALTHY, SupervisorKeywords
from SageLibrary.tags import breaks
from SageLibrary.waiting import patient
from SageLibrary.wheels import fetch
from SageLibrary.work import history
from SageLibrary.work.judge import Judgement, judge
from SageLibrary.work.promise import Promise
from SageLibrary.work.running import RunningWork

BEFORE_SECONDS = 2.0
"""So long the work runs undisturbed, for its usual rate."""
AT_ONCE = Moment()


class WorkKeywords(Component):
    """Work that runs while things break.

    Workloads are programs in ``resources/workloads``: tasks, actors, objects and others, each with what Ray promises of
    it. What becomes of every request is written down, and judged when the work ends.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._expectations = ExpectationKeywords(context)
        self._faults = FaultKeywords(context)
        self._jobs = JobKeywords(context)
        self._moments = Moments(context)
        self._supervisor = SupervisorKeywords(context)
        self._running: RunningWork | None = None
        self._began = 0.0
        self._more: list[Event] = []
        """What the history of the work that runs has besides what it writes itself."""

    @keyword(tags=breaks())
    def work_should_survive(
        self,
        kind: FaultKind,
        target: Target,
        lasting: timedelta,
        workload: Workload,
        *should: Promise,
        during: str = "",
        when: Moment = AT_ONCE,
    ) -> None:
        """Work runs, the fault comes and goes, and the work keeps what it should: see `The Work Should`.

        It begins with a cluster of which everything runs, and ends with one. Where nobody supervises, what the fault
        ended is started again after the work has been judged.

        ``during``: an operation of ``sage-cluster`` that the fault meets; what becomes of it is not judged. ``when``:
        the moment of the fault: a time after the start of that operation, a node's phase, or a text in a log. The
        message of a failure, and the history, have the row that repeats it, with the node's name and the second.

        | Work Should Survive | raylet killed | one worker | 0 s | tasks | lose nothing | stall at most 10 s |
        | Work Should Survive | reboot | worker-1 | 0 s | tasks | be right | during=restart --rolling | when=9 s |
        """

        def disturb() -> None:
            with self._moments.during(during, when) as passed:
                found = target.resolved(self.context.lab.nodes)
                row = [kind.value, found, f"{lasting.total_seconds():g} s", workload, *should]
                row += [f"during={during}"] if during else []
                row += [f"when={Moment.after(passed)}"] if during or when != AT_ONCE else []
                self._more.append(history.same_again(time.monotonic(), row))
                self._faults.let_it_come_and_go(kind, found, lasting)

        self.live_through(workload, should, disturb).prove()

    @keyword
    def work_begins(self, workload: Workload) -> None:
        """Let the cluster work from now on, until `The Work Should` judges how it got through.

        | Work Begins | tasks, objects |
        """
        if self._running is not None:
            raise AssertionError("other work runs already; 'The Work Should' ends it, and in teardowns 'End The Work'")
        python, address, environ = self._jobs.python(), self._jobs.address(), self._jobs.environ()
        wheels = [wheel for program in workload.programs for wheel in self._needed_by(program)]
        self._running = RunningWork(self.context.lab, workload.programs, python, address, environ, wheels)
        self._began = time.monotonic()
        self._more = []

    @keyword
    def the_work_should(self, *should: Promise) -> None:
        """End the work that `Work Begins` began, once it goes on as before, and judge it.

        ``be right``: each answer is right, nothing runs twice that must not, of one actor there are never two, and no
        node runs more than it has CPUs for; this is looked for whatever is asked. ``lose nothing``: what Ray may
        execute again gets its answer. ``fail as documented``: what fails does so by an error of Ray's, and nothing is
        left without an end. ``stall at most 10 s``: nobody waits longer until what he asked answers anybody again.

        | The Work Should | lose nothing | stall at most 10 s |
        """
        self._end(should).prove()

    @keyword
    def end_the_work(self) -> None:
        """End what `Work Begins` began and nobody judged: for teardowns."""
        if self._running is not None:
            self._running.end()
            self._running = None

    def live_through(self, workload: Workload, should: Sequence[Promise], disturb: Callable[[], None]) -> Judgement:
        """Let work run while something disturbs it, and until everything runs again. Returns what became of it."""
        watched = self.context.is_supervised
        if watched:
            self._supervisor.every_node_should_be_seen_running()
        self.work_begins(workload)
        try:
            time.sleep(patient(BEFORE_SECONDS))
            disturb()
            if watched:
                self._expectations.every_node_should_be(NodeState.RUNNING, HEALTHY)
                self._supervisor.everything_should_run()
        finally:
            judgement = self._end(should)
            if not watched:
                self.context.cluster.start_cluster()
        return judgement

    def _needed_by(self, program: Path) -> list[Path]:
        """The packages that a workload names in a file beside it. The test is skipped where this Python has none."""
        requirements = program.with_suffix(".txt")
        if not requirements.exists():
            return []
        directory = self.context.results().absolute() / "wheels-of-work" / program.stem
        lines = requirements.read_text(encoding="utf-8").splitlines()
        wheels = fetch(directory, "--no-deps", *(line for line in lines if line and not line.startswith("#")))
        if not wheels:
            raise SkipExecution(f"{requirements.name} names no package for this Python")
        return wheels

    def _end(self, should: Sequence[Promise]) -> Judgement:
        if self._running is None:
            raise AssertionError("no work runs; say 'Work Begins' first")
        running, self._running = self._running, None
        events = running.end()
        faults = self.context.timeline.recording(self._began, faults=self.context.lab.directory / FILE).faults
        events += [history.as_event(fault) for fault in faults if not fault.ineffective]
        directory = self.context.results() / "work"
        path = directory / f"{len(list(directory.glob('*.jsonl'))) + 1:03d}.jsonl"
        history.write(path, [*events, *self._more, history.asked_for(self._began, should)])
        judgement = judge(history.read(path))
        for figures in judgement.figures:
            self.context.timeline.record_work(figures)
        logger.info(links("every request", {path.name: f"work/{path.name}"}), html=True)
        logger.info(work_table(judgement.figures), html=True)
        return judgement
