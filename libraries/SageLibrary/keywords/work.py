"""Keywords for work that runs while things break: does it get through, is it right, how long does it stall."""

from __future__ import annotations

from datetime import timedelta

from robot.api.deco import keyword

from SageLibrary.arguments.checks import checked_by, fault_row
from SageLibrary.arguments.faults import Faults
from SageLibrary.arguments.moment import AT_ONCE, Moment
from SageLibrary.arguments.row import Row
from SageLibrary.arguments.target import Target
from SageLibrary.arguments.workload import Workload
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.steps.faults import need_faults
from SageLibrary.steps.work import Work
from SageLibrary.tags import breaks
from SageLibrary.work.promise import Promise


class WorkKeywords(Component):
    """Work that runs while things break.

    Workloads are programs in ``resources/workloads``: tasks, actors, objects and others, each with what Ray promises of
    it. What becomes of every request is written down, and judged when the work ends.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._work = Work(context)

    @keyword(tags=breaks())
    @checked_by(fault_row)
    def work_should_survive(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        workload: Workload,
        *should: Promise,
        during: str = "",
        when: Moment = AT_ONCE,
        **options: str,
    ) -> None:
        """Work runs, the fault comes and goes, and the work keeps what it should: see `The Work Should`.

        It begins with a cluster of which everything runs, and ends with one. Where nobody supervises, what the fault
        ended is started again after the work has been judged.

        ``during``: an operation of ``sage-cluster`` that the fault meets; what becomes of it is not judged. ``when``:
        the moment of the fault: a time after the start of that operation, a node's phase, or a text in a log. The
        message of a failure, and the history, have the row that repeats it, with the node's name and the second.

        Several faults happen at once with ``+`` between them, on one target or on one each. ``options`` are those of
        the faults, such as ``percent=30``.

        | Work Should Survive | raylet killed | one worker | 0 s | tasks | lose nothing | stall at most 10 s |
        | Work Should Survive | reboot | worker-1 | 0 s | tasks | be right | during=restart --rolling | when=9 s |
        | Work Should Survive | lossy + frozen | worker-1 + worker-2 | 3 s | tasks | lose nothing | percent=30 |
        """
        row = Row(Faults.parse(kind), target, lasting, during, when, options)
        need_faults(self.context, row.faults)
        self._work.live_through(workload, should, lambda: self._work.disturb(row, workload, *should)).prove()

    @keyword
    def work_begins(self, workload: Workload) -> None:
        """Let the cluster work from now on, until `The Work Should` judges how it got through.

        | Work Begins | tasks, objects |
        """
        self._work.begin(workload)

    @keyword
    def the_work_should(self, *should: Promise) -> None:
        """End the work that `Work Begins` began, once it goes on as before, and judge it.

        ``be right``: each answer is right, nothing runs twice that must not, of one actor there are never two, and no
        node runs more than it has CPUs for; this is looked for whatever is asked. ``lose nothing``: what Ray may
        execute again gets its answer. ``fail as documented``: what fails does so by an error of Ray's, and nothing is
        left without an end. ``stall at most 10 s``: nobody waits longer until what he asked answers anybody again;
        the warm-up does not count. ``p99 at most 500 ms``: a percentile of the latency. A promise that applies to no
        request, or work without any answer, is inconclusive.

        | The Work Should | lose nothing | stall at most 10 s |
        """
        self._work.end(should).prove()

    @keyword
    def end_the_work(self) -> None:
        """End what `Work Begins` began and nobody judged: for teardowns."""
        self._work.abandon()
