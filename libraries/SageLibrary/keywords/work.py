"""Keywords that run workloads during faults and check their results and latency."""

from __future__ import annotations

from datetime import timedelta

from robot.api.deco import keyword

from sage_apps.judge.promise import Promise
from sage_apps.session import ApplicationSession
from sage_apps.workloads.runner import WorkloadRunner
from sage_harness.steps.faults import skip_if_any_fault_unsupported
from sage_harness.vocabulary.checks import check_timed_fault_arguments, with_argument_check
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import NO_DELAY, Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_harness.vocabulary.workload import Workload
from SageLibrary.component import ApplicationComponent
from SageLibrary.tags import CHECK_TAG, make_fault_tags


class WorkloadKeywords(ApplicationComponent):
    """Workloads under faults.

    A workload is a program in ``resources/workloads`` that sends requests to Ray. Every request is recorded, and
    checked when the workload ends.
    """

    def __init__(self, session: ApplicationSession) -> None:
        super().__init__(session)
        self._workload_runner = WorkloadRunner(session)

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_timed_fault_arguments)
    def work_should_survive(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        workload: Workload,
        *should: Promise,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Runs a workload on a running cluster, injects a fault, heals it after ``lasting``, and checks the work.

        Fails if a check of `Workload Should Keep Its Promises` fails, or if the supervisor does not get all nodes
        running again. Without a supervisor, the keyword itself starts any stopped nodes after checking the workload. A
        failure message ends with a test row that reproduces the failure.

        ``during`` is a ``sage-cluster`` operation to run meanwhile, which must succeed. ``when`` sets
        the time of the injection: after a delay, when a node reaches a given phase of that operation, or when a text
        appears in a Ray log. Join simultaneous faults with ``+``, and give either one target for all faults or one
        target per fault.

        | Work Should Survive | raylet killed | one worker | 0 s | tasks | lose nothing | stall at most 10 s |
        | Work Should Survive | reboot | worker-1 | 0 s | tasks | be right | during=restart --rolling | when=9 s |
        | Work Should Survive | lossy + frozen | worker-1 + worker-2 | 3 s | tasks | lose nothing | percent=30 |
        """
        scenario_row = ScenarioRow(Faults.parse(kind), target, lasting, during, when, options)
        skip_if_any_fault_unsupported(self.context, scenario_row.faults)
        evaluation = self._workload_runner.run_under_faults(
            workload, should, lambda: self._workload_runner.inject_scenario_faults(scenario_row, workload, *should)
        )
        self._workload_runner.raise_unless_passed(evaluation)

    @keyword
    def start_workload(self, workload: Workload) -> None:
        """Starts a workload in the background.

        It runs until `Workload Should Keep Its Promises` or `Stop Workload`.

        Fails if another workload is running or this one does not start.

        | Start Workload | tasks, objects |
        """
        self._workload_runner.start_workload(workload)

    @keyword(tags=[CHECK_TAG])
    def workload_should_keep_its_promises(self, *should: Promise) -> None:
        """Stops the workload started by `Start Workload`, and checks it against promises such as ``lose nothing``.

        Fails if a promise is broken. ``sage-lab vocabulary promise`` lists the available promises. Regardless of the
        promises, it also fails if an answer is wrong, a request runs twice when it must not, an actor has two live
        copies, or a node runs more work than its CPUs allow.

        The test is inconclusive if no request was answered or a fault did not hit the workload. It is also inconclusive
        if a promise could not be checked because no request was relevant to it.

        | Workload Should Keep Its Promises | lose nothing | stall at most 10 s |
        """
        self._workload_runner.stop_and_check_promises(should)

    @keyword
    def stop_workload(self) -> None:
        """Stops the workload started by `Start Workload` without checking it.

        Meant for teardowns. Does not fail if no workload is running.

        | Stop Workload |
        """
        self._workload_runner.stop_without_checking()
