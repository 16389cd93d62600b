"""Keywords that inject faults and check how the cluster handles them."""

from __future__ import annotations

import time
from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword
from robot.libraries.BuiltIn import BuiltIn

from sage_cluster import NodeState
from sage_harness.context import Context
from sage_harness.not_checked import record_not_checked
from sage_harness.steps.fault_expiry import FaultExpiryCheck
from sage_harness.steps.fault_row import FaultRowRunner
from sage_harness.steps.faults import (
    inject_and_heal,
    inject_faults,
    inject_on_nodes,
    keep_injected,
    restore_after_healing,
    restore_lost_nodes,
)
from sage_harness.steps.health import (
    HEALTHY_CLUSTER_TIMEOUT,
    await_all_reported_running,
    await_healthy,
    await_lasting_recovery,
    await_node_state,
    get_detection_seconds,
)
from sage_harness.steps.operations import ensure_cluster_running
from sage_harness.steps.processes import assert_processes_ended
from sage_harness.steps.task_check import assert_nodes_run_a_task
from sage_harness.vocabulary.checks import check_real_fault_arguments, check_timed_fault_arguments, with_argument_check
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import NO_DELAY, Moment
from sage_harness.vocabulary.node_name import NodeName, require_at_least_one_node
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_harness.waiting import format_for_message, scale_seconds
from sage_lab import Capability
from sage_lab.faults import FaultKind, cluster_processes, heal_all
from sage_lab.faults.agent import call_on_node
from sage_lab.faults.on_node.process_faults import kill_own_processes
from sage_results.recording.verdict import DeadlineError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG, make_fault_tags

ZERO_DURATION = timedelta(seconds=0)
NODE_STATE_TIMEOUT = timedelta(seconds=10)
MIN_SLOWDOWN_FOR_ONE_TASK_CHECK = 3.0
KILL_SCRIPT_TIMEOUT_SECONDS = 10.0
KILL_USER_PROCESSES_SCRIPT = """
spared=" $$ "
up=$$
while up=$(ps -o ppid= -p "$up" | tr -d " ") && [ "${up:-0}" -gt 1 ]; do spared="$spared$up "; done
for signal in STOP KILL; do
    for process in $(ps -u "$(id -u)" -o pid=); do
        case "$spared" in *" $process "*) ;; *) kill -s "$signal" "$process" 2>/dev/null ;; esac
    done
done
"""
"""A shell script that kills all processes of the current user.

The script spares its own shell and that shell's ancestors, which may belong to an SSH session. It suspends all
processes first, so that none can start a new one. Processes that have already exited are ignored.
"""


class FaultKeywords(Component):
    """Fault injection.

    A test is inconclusive if the fault has no effect, or if the lab cannot inject it. With a tag such as
    ``may-skip:kernel-panic``, a test or row that the lab cannot run is skipped instead. The
    ``options`` argument takes the fault's own settings, such as ``percent=30``.

    Join faults with ``+``, and give one target for all or one for each. They are injected in the order written; an
    alarm about any target counts, and ``noticed`` begins with the last injection. ``during`` and ``when`` are as in
    `Work Should Survive`.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._last_test_with_task_check: list[str] = []
        self._rows = FaultRowRunner(context)
        self._expiry_check = FaultExpiryCheck(context)

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def fault_should_be_repaired(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta = ZERO_DURATION,
        noticed: timedelta = timedelta(seconds=5),
        repaired: timedelta = timedelta(seconds=60),
        *,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.

        ``noticed`` is the time limit for detecting the fault. ``repaired`` is the time limit for all nodes to run again
        after the fault ends. Fails if a limit is exceeded, nothing is repaired, or an incident gets a wrong cause. Each
        repaired node must have a new raylet, unless only its dashboard was repaired. It must then pass
        `Repaired Node Should Run A Task`, which does not count towards the limits. Without a supervisor, only the
        ``repaired`` time limit and the task are checked, which needs the tag ``may-skip:supervisor``.

        The duration ``lasting`` is counted from the moment when the fault takes full effect, for example once the disk
        has filled up. The same applies to the other keywords that inject a fault for a given time.

        The supervisor kills a hung process only after about a minute. For a shorter row, first run
        ``Configure  recovery.hung_after  2``.

        | Fault Should Be Repaired | raylet killed | one worker | 0 s | noticed=2 s | repaired=60 s |
        """
        raylets_before = self.raylets()
        row = ScenarioRow(Faults(kind), target, lasting, during, when, options)
        repair_decisions = self._rows.inject_and_await_recovery(row, noticed, repaired)
        raylets_after = self.raylets()
        running_nodes = {node for node, raylets in raylets_after.items() if raylets}
        restarted_nodes = {node for node in running_nodes if raylets_after[node] != raylets_before.get(node)}
        if not self.context.is_supervised:
            self._check_task(restarted_nodes or running_nodes)
            return
        if not repair_decisions:
            raise AssertionError(f"the repairs decided after '{kind}' were none, should be at least one")
        repaired_nodes = {repair.node for repair in repair_decisions if repair.action != "dashboard"}
        if nodes_with_old_raylet := [
            node for node in sorted(repaired_nodes) if raylets_after[node] == raylets_before[node]
        ]:
            raise AssertionError(
                f"the nodes whose repair started no raylet were {format_for_message(nodes_with_old_raylet)}, "
                "should be none"
            )
        self._check_task(restarted_nodes | {repair.node for repair in repair_decisions})

    @keyword(tags=[CHECK_TAG])
    def repaired_node_should_run_a_task(self, *nodes: NodeName) -> None:
        """Fails unless each of these nodes runs a Ray task within 30 seconds. Bypasses the cluster manager.

        The task needs no free CPU. The test is inconclusive if the task fails while a fault is active
        (``may-skip:other-faults``), or if the cluster runs in an image that the head's own Ray cannot connect to
        (``may-skip:image``).

        | Repaired Node Should Run A Task | worker-1 |
        """
        require_at_least_one_node(nodes)
        if gap := assert_nodes_run_a_task(self.context, set(nodes)):
            self.context.omissions.record_missed_check(gap)

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def fault_should_need_no_repair(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        noticed: timedelta = timedelta(seconds=5),
        over: timedelta = timedelta(seconds=30),
        *,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Injects a fault, heals it after ``lasting``, and expects the cluster to recover without a repair.

        ``noticed`` is the time limit for the supervisor to detect the fault. ``over`` is the time limit for all nodes
        to run again after the fault ends. Fails if a limit is exceeded or anything is repaired. Without a supervisor,
        all nodes must recover in time without restarting their raylets.

        | Fault Should Need No Repair | isolated | worker-1 | 3 s | noticed=5 s |
        """
        row = ScenarioRow(Faults(kind), target, lasting, during, when, options)
        repair_decisions = self._rows.inject_and_await_recovery(row, noticed, over)
        if repair_decisions:
            raise AssertionError(
                f"the repairs decided during '{kind}' were {format_for_message(repair_decisions)}, should be none"
            )

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def fault_should_be_reported(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        reason: str,
        noticed: timedelta = timedelta(seconds=5),
        *,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Injects a fault, heals it after ``lasting``, and expects the supervisor to report it without a repair.

        The supervisor must raise an alarm about the target, with ``reason`` in its text. ``noticed`` is the time limit
        for that alarm. Also fails if anything is repaired, or if a node is not running afterwards. Skips the test if
        there is no supervisor.

        | Fault Should Be Reported | sshd down | one worker | 6 s | sshd does not listen | noticed=8 s |
        """
        self.context.skip_unless_supervised()
        row = ScenarioRow(Faults(kind), target, lasting, during, when, options)
        repair_decisions = self._rows.inject_and_await_recovery(row, noticed, HEALTHY_CLUSTER_TIMEOUT, reason)
        if repair_decisions:
            raise AssertionError(
                f"the repairs decided during '{kind}' were {format_for_message(repair_decisions)}, should be none"
            )

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def fault_should_raise_no_alarm(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        *,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Injects a fault and heals it after ``lasting``. Fails if the supervisor raises an alarm about any node.

        If ``lasting`` is shorter than the time that the supervisor needs to detect a dead node, it is extended to that
        time. Also fails unless all nodes run afterwards. Without a supervisor, fails if a raylet was restarted.

        | Fault Should Raise No Alarm | lossy | all workers | 4 s | percent=10 |
        """
        row = ScenarioRow(Faults(kind), target, lasting, during, when, options)
        if not self.context.is_supervised:
            if restarted_nodes := self._rows.inject_without_supervisor(row, NODE_STATE_TIMEOUT):
                raise AssertionError(
                    f"the nodes restarted during '{kind}' were {format_for_message(restarted_nodes)}, should be none"
                )
            return
        min_fault_duration = timedelta(seconds=get_detection_seconds(self.context))
        await_all_reported_running(self.context)
        start_time = time.monotonic()
        with self._rows.wait_for_moment(row):
            inject_and_heal(self.context, row.faults, target, max(lasting, min_fault_duration), options)
        restore_lost_nodes(self.context)
        await_healthy(self.context)
        alarms = [
            f"{event['node']}: {event['state']}: {event['reason']}"
            for event in self.events("observed", since=start_time)
        ]
        if alarms:
            # A starved node misses its heartbeats.
            raise DeadlineError(f"the alarms during '{kind}' were {format_for_message(alarms)}, should be none")

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_timed_fault_arguments)
    def cluster_should_recover_from(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta = ZERO_DURATION,
        repaired: timedelta = timedelta(seconds=60),
        *,
        during: str = "",
        when: Moment = NO_DELAY,
        **options: str,
    ) -> None:
        """Injects a fault, heals it after ``lasting``, and expects a working cluster, with or without a repair.

        Choose this keyword if it does not matter what the supervisor does. Fails unless all nodes run within
        ``repaired`` after the fault and the operation ``during`` have ended, and keep running for as long as the
        supervisor needs to detect a dead node. Each node must then run a task. A fault that kills nothing needs a
        ``lasting`` above zero.

        | Cluster Should Recover From | disk full + raylet killed | one worker | 5 s | repaired=60 s |
        """
        await_all_reported_running(self.context)
        with self._rows.wait_for_moment(ScenarioRow(Faults(kind), target, lasting, during, when, options)):
            duration = timedelta(seconds=scale_seconds(lasting))
            faults = inject_and_heal(self.context, Faults(kind), target, duration, options)
            if faults and not during:  # else the limit begins at the operation's end, which the page does not know
                self.context.timeline.record_fault_time_limits(faults[0].id, None, scale_seconds(repaired))
            restore_lost_nodes(self.context)
        states = await_lasting_recovery(self.context, f"the state of every node after '{kind}'", repaired)
        if gap := assert_nodes_run_a_task(self.context, set(states)):
            self.context.omissions.record_missed_check(gap)

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def lab_should_inject_and_heal_the_fault(self, kind: Faults, target: Target, **options: str) -> None:
        """Injects a fault and heals it at once, to test the lab itself. Needs no running cluster.

        Fails if the fault cannot be healed. The test is inconclusive if the fault has no effect.

        | Lab Should Inject And Heal The Fault | kernel panic | one worker |
        """
        with keep_injected(self.context, Faults(kind), target, ZERO_DURATION, options):
            logger.info(f"'{kind}' took effect")

    @keyword(tags=make_fault_tags())
    @with_argument_check(check_real_fault_arguments)
    def fault_should_put_the_node_in_state(
        self,
        kind: Faults,
        target: Target,
        node: NodeName,
        state: NodeState,
        within: timedelta = NODE_STATE_TIMEOUT,
        **options: str,
    ) -> None:
        """Starts the cluster, injects a fault, checks the state of ``node``, and heals the fault.

        Fails unless the node reaches ``state`` in time. ``within`` is the time limit. Turn the supervisor off first, or
        it may repair the node.

        | Fault Should Put The Node In State | gcs stopped | the head | worker-1 | unregistered |
        """
        ensure_cluster_running(self.context)
        with keep_injected(self.context, Faults(kind), target, ZERO_DURATION, options):
            await_node_state(self.context, node, state, within)

    @keyword(tags=make_fault_tags(leaves_fault_active=True))
    @with_argument_check(check_real_fault_arguments)
    def inject_fault(self, kind: Faults, target: Target, **options: str) -> None:
        """Injects a fault and verifies that it took effect.

        The fault stays active until `Heal Every Fault` is called, but for five minutes at most; longer on a slow lab.
        A test that outlasts its fault is inconclusive.

        Fails if no node matches ``target``. The test is inconclusive if the fault has no effect, or if the lab
        does not support it. ``sage-lab vocabulary fault`` lists the faults and their ``options``.

        | Inject Fault | lossy | worker-1 | percent=30 |
        """
        self._expiry_check.track(inject_faults(self.context, Faults(kind), target, ZERO_DURATION, options))

    @keyword
    def heal_every_fault(self) -> None:
        """Removes all injected faults. Use it in the teardown of every test that injects one.

        Does not restart processes that a fault killed. Fails if a fault cannot be healed; a node that no longer exists
        counts as healed.

        | Heal Every Fault |
        """
        self._expiry_check.finish()
        for fault in heal_all(self.context.lab):
            logger.info(f"healed: {fault.kind.value} on {', '.join(fault.targets)}")
        restore_after_healing(self.context)

    @keyword(tags=make_fault_tags("unplugged"))
    def flap_the_network_link(self, node: NodeName, times: int, down: timedelta, up: timedelta) -> None:
        """Repeatedly disconnects the node from the cluster network and reconnects it. The node ends up connected.

        ``times`` is the number of outages, ``down`` is their duration, and ``up`` is the pause between them.

        Fails if the link cannot be restored. Skips the test if the lab does not support it.

        | Flap The Network Link | worker-2 | times=4 | down=3 s | up=1 s |
        """
        self.skip_unless_supported(Capability.UNPLUG)
        for _ in range(times):
            with inject_on_nodes(self.context, FaultKind.UNPLUGGED, [node], down, {}):
                time.sleep(down.total_seconds())
            time.sleep(up.total_seconds())

    @keyword(tags=make_fault_tags("everything killed"))
    def kill_cluster_processes_on(self, *nodes: NodeName) -> None:
        """Kills all processes of the cluster's user on these nodes with SIGKILL, leaving their files behind.

        Fails if one of them is still there after five seconds. A supervisor may start new ones at once. On existing
        machines that are not dedicated, only the lab's Ray is killed.

        | Kill Cluster Processes On | worker-1 | worker-2 |
        """
        victims = {node: cluster_processes(self.context.lab, node) for node in nodes}
        for node in nodes:
            if self.context.lab.node(node).own_ray_directories is None:
                self.run_on(node, ["sh", "-c", KILL_USER_PROCESSES_SCRIPT], "sage", KILL_SCRIPT_TIMEOUT_SECONDS)
            else:
                call_on_node(self.context.lab, node, kill_own_processes, {})
        for node in nodes:  # a killed process takes a moment to exit
            assert_processes_ended(self.context.lab, node, victims[node])

    def _check_task(self, nodes: set[str]) -> None:
        if scale_seconds(1) >= MIN_SLOWDOWN_FOR_ONE_TASK_CHECK:
            test = [BuiltIn().get_variable_value(name) for name in ("${SUITE NAME}", "${TEST NAME}")]
            if test == self._last_test_with_task_check:
                logger.info("this lab is slow, so only a test's first repair is checked with a task")
                return
            self._last_test_with_task_check = test
        if gap := assert_nodes_run_a_task(self.context, nodes):
            record_not_checked(str(gap))  # the row asks for a repair; the task is our addition
