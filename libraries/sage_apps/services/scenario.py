"""Send requests to a deployed service during one fault, and record the evidence for its promises."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from datetime import timedelta
from functools import cached_property

from robot.api import logger

from sage_apps.command_check import AFTER_RECOVERY_LABEL, DURING_FAULT_LABEL, run_check_command
from sage_apps.judge import history
from sage_apps.judge.judge import WorkloadEvaluation
from sage_apps.judge.promise import Promise
from sage_apps.judge.recovery import RECOVERED_TRAFFIC_SECONDS
from sage_apps.judge.writes import WRITE_PROMISE_PHRASES
from sage_apps.observers.components import HEAD_NODE_NAME
from sage_apps.observers.fates import ActorFate, ActorOutcome, Fates
from sage_apps.services.answers import AnswerChecker
from sage_apps.services.deployment import (
    FIRST_RESPONSE_TIMEOUT_SECONDS,
    POLL_SECONDS,
    REPLICA_RECOVERY_TIMEOUT_SECONDS,
    ServiceDeployment,
)
from sage_apps.services.read_back import READ_BACK_TIMEOUT_SECONDS, WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.target_use import describe_idle_target, is_running_application_code
from sage_apps.services.traffic import TrafficGenerator
from sage_apps.services.upgrade import Upgrade
from sage_apps.session import ApplicationSession
from sage_apps.staging.staging import (
    ensure_cluster_ready,
    start_gcs_monitor,
)
from sage_apps.workloads.runner import WorkloadRunner
from sage_cli.waiting import Deadline, poll
from sage_harness.steps.faults import restore_lost_nodes
from sage_harness.vocabulary.faults import NO_FAULT, get_traits
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_harness.waiting import scale_seconds
from sage_lab import LabError
from sage_lab.faults import FaultKind, Kills
from sage_results.recording.events import Event
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import ApplicationError, InfraError

RECONNECT_TIMEOUT_SECONDS = 60.0
"""How long a service with all its replicas may take to answer again, unless the test allows a longer stall."""
REPLICA_WATCH_SECONDS = 10.0
DYING_REPLICAS_MESSAGE = "they came back, but keep dying; see their output"


@dataclass(frozen=True)
class ServiceUnderTest:
    """A deployed service, with its requests and the means to read their writes back."""

    session: ApplicationSession
    deployment: ServiceDeployment
    request_mix: RequestMix
    write_verifier: WriteVerifier


class ServiceScenario:
    """One run of a row, whose target is resolved to nodes."""

    def __init__(
        self,
        service: ServiceUnderTest,
        row: ScenarioRow,
        promises: Sequence[Promise],
        upgrade: Upgrade | None,
        named_target: Target,
    ) -> None:
        """``named_target`` is the row's target as it was written, which may name a deployment or an actor."""
        self._named_target = named_target
        self._service, self._row, self._promises, self._upgrade = service, row, promises, upgrade
        self._session, self._context = service.session, service.session.context
        self._deployment = service.deployment
        self.targets = [] if row.faults == NO_FAULT else row.target.nodes(self._context.machines)
        self.runner = WorkloadRunner(self._session, is_running_application_code)
        self._balancer = self._deployment.make_balancer()
        self._is_disturbed = bool(self.targets or upgrade)
        self._checks_writes = any(promise.phrase in WRITE_PROMISE_PHRASES for promise in promises)
        self.is_head_lost = any(
            get_traits(name).kills is Kills.NODE and "head" in target.nodes(self._context.machines)
            for name, target in row.faults.pair_with_targets(row.target)
        )
        if self.is_head_lost and upgrade:
            raise ValueError("an upgrade cannot be followed without the head; test the two in separate rows")
        self.was_redeployed = False
        self._recovery_deadline: Deadline | None = None
        self._recovered_replicas: set[tuple[str, str, str]] = set()
        self.kills_children = row.faults.kills_children
        self._first_replicas = self._deployment.list_replica_processes()
        self.replaced_deployments: set[str] = set()
        """The deployments that lost a replica during the traffic."""
        self._start_time, self._traffic_end_time = time.monotonic(), math.inf

    def run(self, baseline: history.History | None) -> WorkloadEvaluation:
        """Inject and heal the row's faults under traffic, and return the evaluation of the recorded history."""
        logger.info(
            f"{KEYWORD_PROGRESS_PREFIX}sending requests"
            + f", with the fault on {self._row.target}" * bool(self.targets)
        )

        def await_recovery() -> None:
            self._await_recovery()
            if baseline:
                self._traffic.await_enough_requests(baseline, self._promises)

        try:
            with self._balancer:
                return self.runner.run_under_faults(
                    self._start_traffic,
                    self._promises,
                    lambda: self._inject_faults(baseline),
                    await_recovery,
                    self._check_afterwards,
                )
        finally:
            self._service.write_verifier.is_disturbed = False
            self._deployment.record_output_in_timeline()

    @cached_property
    def _gcs_events(self) -> list[Event]:
        try:
            return start_gcs_monitor(self._context, include_existing_jobs=True).stop()
        except (InfraError, LabError) as error:  # missing advice must not hide the row's failure
            logger.info(f"there is no advice on actors, because Ray's record of them cannot be read: {error}")
            return []

    def query_starved_replicas(self) -> list[tuple[str, dict[str, float]]]:
        """Return the deployment and the resources of each replica that waits, and that fits on no node."""
        actors = (actor for event in self._gcs_events if event.name == "starved" for actor in event.details["actors"])
        return [(name.rpartition(":")[2], needed) for name, needed in actors if name.startswith("ServeReplica:")]

    def query_actor_fates(self) -> list[ActorFate]:
        """Return the service's own actors that died or restarted during the traffic, as far as Ray can tell."""
        actors = Fates.from_events(self._gcs_events).actors
        return [
            actor
            for actor in actors
            if self._start_time <= actor.changed_at <= self._traffic_end_time
            or actor.outcome is ActorOutcome.RESTARTING
        ]

    def _start_traffic(self) -> TrafficGenerator:
        if self._service.request_mix.has_flows:  # an earlier row may have ended the sessions
            if problem := self._deployment.await_correct_responses():
                raise ApplicationError(f"before the fault, the service answered {problem}")
        elif self._deployment.status.uses_autoscaling:  # the service may have scaled to zero
            self._deployment.await_correct_responses()
        self._traffic = TrafficGenerator(self._service.request_mix, self._balancer, self._service.write_verifier)
        return self._traffic

    def _inject_faults(self, baseline: history.History | None) -> None:
        def send_writes(_: Sequence[str] = ()) -> None:
            if self._checks_writes and self.targets:
                self._traffic.send_writes()

        def run_during_fault() -> None:
            send_writes()
            self._run_check(self._row.check_during_fault, DURING_FAULT_LABEL)

        if self.targets:
            self._await_use_of_targets()
        self._service.write_verifier.reread_trial_writes(self._balancer)
        self._service.write_verifier.is_disturbed = self._is_disturbed
        if baseline:
            self.runner.record_event(history.make_baseline_event(time.monotonic(), baseline))
        if self._upgrade:
            self.runner.record_event(self._deployment.start_upgrade(self._upgrade))
        self._context.fault_observers.append(send_writes)
        try:
            self.runner.inject_scenario_faults(self._row, *self._promises, run_during_fault=run_during_fault)
        finally:
            self._context.fault_observers.remove(send_writes)

    def _await_use_of_targets(self) -> None:
        """Wait until each fault's target serves a request, and record if not. A dependency has its own check."""
        row, machines, lowest_rate = self._row, self._context.machines, self._service.request_mix.lowest_rate
        dependency_nodes = {server.node.name for server in self._session.dependencies.values()}
        named_targets = (target for _, target in row.faults.pair_with_targets(self._named_target))
        for (fault, target), named in zip(row.faults.pair_with_targets(row.target), named_targets, strict=True):
            names = [row.actor] if row.actor and get_traits(fault).hits_one_actor else named.actors
            ray_nodes = set(target.nodes(machines)) - dependency_nodes
            nodes = [node for node in machines if node.name in ray_nodes]
            if nodes and (message := describe_idle_target(nodes, names, self._balancer, lowest_rate)):
                self._record_event(history.TARGET_IDLE_EVENT, message=message)

    def _record_kept_unsynced_writes(self) -> None:
        """Record a power loss on a node that may have the store, if this lab's nodes keep what they have not synced."""
        context = self._context
        if not context.lab.keeps_unsynced_writes:
            return
        stores = {server.node.name for server in self._session.dependencies.values()}
        if self._deployment.staged_application.has_written_shared_files:
            stores.add(HEAD_NODE_NAME)
        for fault, target in self._row.faults.pair_with_targets(self._row.target):
            nodes = [node for node in target.nodes(context.machines) if node in stores or not stores]
            traits = get_traits(fault)
            # A reboot syncs, and no write is read from a node that is lost for good.
            if nodes and traits.kills is Kills.NODE and fault != FaultKind.REBOOT and not traits.stays_down:
                self._record_event(history.UNSYNCED_WRITES_KEPT_EVENT, fault=f"'{fault}' on {', '.join(nodes)}")

    def _await_recovery(self) -> None:
        if self._upgrade:
            self.runner.record_event(rollout_end_event := self._deployment.await_upgrade(self._upgrade))
            if rollout_end_event.name != history.UPGRADE_ENDED_EVENT:
                return
        if self.is_head_lost and self._deployment.resume_after_head_loss():
            self.was_redeployed = True
        if self.kills_children:  # Serve counts the replica as running until its health checks have failed
            self._await_answers()
        self._await_replicas()
        if self._deployment.is_running:
            self._recovered_replicas = self._deployment.list_replica_processes()
            # Serve's status shows neither a dead connection to a database nor a handle to a dead actor.
            if not self.kills_children or self._recovered_replicas != self._first_replicas:
                self._await_answers()
        self._record_event("driver ended", "head", said=self._deployment.describe_status())

    def _await_answers(self) -> None:
        stall_limits = (promise.max_stall_duration for promise in self._promises)
        start_time, self._recovery_deadline = (
            time.monotonic(),
            Deadline(
                _choose_timeout(RECONNECT_TIMEOUT_SECONDS, stall_limits)
                if self._is_disturbed
                else scale_seconds(RECOVERED_TRAFFIC_SECONDS)
            ),
        )
        poll(
            lambda: self._traffic.is_answering(start_time),
            self._recovery_deadline,
            interval_seconds=scale_seconds(POLL_SECONDS / 4),
        )

    def _await_replicas(self) -> None:
        """Wait for all replicas. Without a lost node they may not fit, so they are then awaited only if promised."""
        limits = [promise.max_replica_recovery_time for promise in self._promises]
        timeout_seconds = _choose_timeout(REPLICA_RECOVERY_TIMEOUT_SECONDS, limits)
        if not any(self._context.lasting_faults) or any(limit is not None for limit in limits):
            self.runner.record_event(self._deployment.await_replica_recovery(timeout_seconds))
        elif not self._deployment.await_lost_replicas_noticed(timeout_seconds):
            self._record_event(history.REPLICAS_MISSING_EVENT)

    def _check_afterwards(self) -> None:
        """Collect the evidence that needs a quiet service. New replicas come last, as they would hide a broken one."""
        self._traffic_end_time = time.monotonic()
        if self._recovery_deadline:
            lost_replicas = self._first_replicas - self._deployment.list_replica_processes()
            self.replaced_deployments = {deployment for _, _, deployment in lost_replicas}
        grace_period = Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS))
        if self._recovery_deadline:
            final_check = self._check_answers(self._recovery_deadline)
            self._record_event(history.FINAL_CHECK_EVENT, result=asdict(final_check))
            if self._is_disturbed and not self._deployment.status.uses_autoscaling and self._do_replicas_keep_dying():
                self._record_event(history.REPLICAS_MISSING_EVENT)
                self._record_event("driver ended", "head", said=DYING_REPLICAS_MESSAGE)
        self._run_check(self._row.check_after_recovery, AFTER_RECOVERY_LABEL)
        if self._checks_writes and self.targets:
            self._record_kept_unsynced_writes()
        may_have_cached_writes = self._traffic.writes and (self._is_disturbed or self._session.dependencies)
        if self._recovery_deadline and self._checks_writes and may_have_cached_writes:
            # A service may store a write after acknowledging it; killing it sooner would be a fault of our own.
            time.sleep(grace_period.remaining_seconds())
            self._read_writes_through_new_replicas()

    def _check_answers(self, deadline: Deadline) -> history.FinalCheck:
        checker = AnswerChecker(self._service.request_mix, self._balancer, is_upgraded=self._deployment.is_upgraded)
        seconds = max(deadline.remaining_seconds(), scale_seconds(FIRST_RESPONSE_TIMEOUT_SECONDS))
        return checker.check(seconds, is_after_fault=self._is_disturbed)

    def _do_replicas_keep_dying(self) -> bool:
        """Return whether a replica has ended since the recovery, and another ends after the next recovery."""
        deployment = self._deployment
        if self._recovered_replicas <= deployment.list_replica_processes():
            return False
        if not deployment.await_replicas(scale_seconds(REPLICA_RECOVERY_TIMEOUT_SECONDS)):
            return True
        replicas, deadline = deployment.list_replica_processes(), Deadline(scale_seconds(REPLICA_WATCH_SECONDS))
        return bool(
            poll(
                lambda: replicas - deployment.list_replica_processes(),
                deadline,
                interval_seconds=scale_seconds(POLL_SECONDS),
            )
        )

    def _read_writes_through_new_replicas(self) -> None:
        if any(self._context.lasting_faults):  # all new replicas must fit
            restore_lost_nodes(self._context)
            ensure_cluster_ready(self._session)
        self._service.write_verifier.reread_trial_writes(self._balancer)
        self._service.write_verifier.is_disturbed = True
        if problem := self._deployment.replace_replicas():
            message = f"the replicas were replaced, to read the writes from their store, but {problem}"
            self._record_event(history.CHECK_FAILED_EVENT, message=message)
            return
        events = self._service.write_verifier.verify(self._traffic.writes, self._balancer)
        if not any(event.details["copies"] for event in events) and self._are_replicas_the_store():
            self._record_event(history.WRITES_IN_REPLICAS_EVENT)
            return
        for event in events:
            self._record_event(event.name, **event.details, new_replicas=True)

    def _are_replicas_the_store(self) -> bool:
        """Return whether the service has no dependency, and its writes end with its replicas even without faults."""
        if self._session.dependencies:
            return False
        verifier = self._service.write_verifier
        writes = verifier.send_writes(self._balancer)
        time.sleep(scale_seconds(READ_BACK_TIMEOUT_SECONDS))
        return not self._deployment.replace_replicas() and not any(
            event.details["copies"] for event in verifier.verify(writes, self._balancer)
        )

    def _run_check(self, command: str, phase_label: str) -> None:
        node = min(self._balancer.list_nodes_in_service(), key=lambda name: name in self.targets)
        host, port = self._balancer.endpoints[node]
        environ = {**self._session.dependencies.get_environ(), "SERVICE_URL": f"http://{host}:{port}"}
        if problem := run_check_command(command, environ, phase_label):
            self._record_event(history.CHECK_FAILED_EVENT, message=problem)

    def _record_event(self, name: str, node: str = "", **details: object) -> None:
        self.runner.record_event(Event(time.monotonic(), name, node, details))


def _choose_timeout(default_seconds: float, promised_limits: Iterable[timedelta | None]) -> float:
    return max([scale_seconds(default_seconds), *(scale_seconds(limit) for limit in promised_limits if limit)])
