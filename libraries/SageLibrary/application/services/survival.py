"""Deploy a user's Ray Serve application, and send it requests while faults are injected and healed."""

from __future__ import annotations

import json
import math
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from functools import cached_property

from robot.api import logger

from sage_cli.waiting import Deadline, wait_while
from sage_results.recording.events import Event, parse_events
from sage_results.recording.findings import append_advice
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError
from SageLibrary.application.advice import LOST_ACTOR_ADVICE, RunConditions, get_error_advice
from SageLibrary.application.command_check import AFTER_RECOVERY_LABEL, DURING_FAULT_LABEL, run_check_command
from SageLibrary.application.components import (
    ACTOR_KIND,
    HEAD_NODE_NAME,
    Placement,
    PlacementHistory,
    find_components_on_nodes,
    find_worker_with_most_instances,
)
from SageLibrary.application.coverage import FaultCoverage
from SageLibrary.application.gcs_watch import GcsMonitor
from SageLibrary.application.packages import REQUIREMENTS_KEY
from SageLibrary.application.services.access_log import strip_successful_requests
from SageLibrary.application.services.capacity import describe_congestion, describe_overload
from SageLibrary.application.services.probe import Endpoint
from SageLibrary.application.services.read_back import WriteVerifier
from SageLibrary.application.services.request_mix import RequestMix
from SageLibrary.application.services.serve_status import ServeStatus
from SageLibrary.application.services.summary import summarize_service_test
from SageLibrary.application.services.traffic import TrafficGenerator
from SageLibrary.application.services.upgrade import Upgrade
from SageLibrary.application.shortage import describe_persistent_resource_shortage
from SageLibrary.application.spec.service import Service
from SageLibrary.application.spec.sources import SHARED_DIR_ENV_VAR
from SageLibrary.application.staging import (
    NODE_SCRIPTS_DIRECTORY,
    StagedApplication,
    ensure_cluster_ready,
    get_node_names_by_address,
    list_cluster_nodes,
    start_gcs_monitor,
)
from SageLibrary.arguments.faults import NO_FAULT
from SageLibrary.arguments.row import ScenarioRow
from SageLibrary.arguments.target import EACH_COMPONENT, REPLICA_OF, Target
from SageLibrary.context import Context
from SageLibrary.ray_processes import list_ray_worker_titles, list_replica_deployment_names
from SageLibrary.redaction import redact
from SageLibrary.steps.dependencies import get_dependency_environ, get_targeted_dependencies
from SageLibrary.steps.faults import skip_if_any_fault_unsupported
from SageLibrary.steps.work import WorkloadRunner
from SageLibrary.stress.search_space import SearchSpace
from SageLibrary.waiting import scale_seconds
from SageLibrary.work import history
from SageLibrary.work.driver import Driver, ProgramProgress
from SageLibrary.work.judge import WorkloadEvaluation, evaluate_history
from SageLibrary.work.promise import Promise
from SageLibrary.work.running import parse_node_events
from SageLibrary.work.writes import DUPLICATE_NO_WRITE_PHRASE

SERVE_DRIVER_PATH = NODE_SCRIPTS_DIRECTORY / "sage_serve_driver.py"
REPLICA_RECOVERY_TIMEOUT_SECONDS = 120.0
"""How long to wait for lost replicas to be replaced, unless the test sets a longer limit."""
SHUTDOWN_TIMEOUT_SECONDS = 45.0
FIRST_RESPONSE_TIMEOUT_SECONDS = 10.0
RECONNECT_TIMEOUT_SECONDS = 60.0
PROBE_REPEAT_COUNT = 6
"""How many times each request is sent after a recovery or an upgrade, so that it reaches several replicas."""
TRAFFIC_AFTER_RECOVERY_SECONDS = 2.0
"""How long requests continue after the service has recovered."""
POLL_SECONDS = 1.0
MAX_RANDOM_FAULT_DELAY_SECONDS = 5.0
MAX_ERROR_MESSAGE_LINES = 12
MIN_BASELINE_SECONDS = 4.0
MIN_BASELINE_REQUESTS = 6
WARM_UP_TIMEOUT_SECONDS, SCALE_UP_TIMEOUT_SECONDS = 10.0, 60.0
"""How long a service may take to catch up with the request rate, without and with autoscaling.

By default, Serve adds replicas only after 30 s.
"""
RECONNECT_ADVICE = (
    "reconnect to the dependency after an error, or let check_health fail so that Serve replaces the replica"
)
LOST_REQUESTS_ADVICE = (
    "Serve does not repeat the requests that a lost replica had accepted: retry them in the client, "
    "and lower health_check_period_s and health_check_timeout_s so that it is replaced sooner"
)


class ServedApplication:
    """A user's Ray Serve application, which stays deployed until the current test or suite ends."""

    def __init__(self, context: Context, service: Service, request_mix: RequestMix, timeout: timedelta) -> None:
        """Deploy the service, and wait for its first correct response. Raises ApplicationError if it fails."""
        self._context, self._service, self._request_mix = context, service, request_mix
        self._deploy_timeout_seconds = scale_seconds(timeout)
        needs_shared_directory = SHARED_DIR_ENV_VAR in " ".join(service.sources.environment.values())
        self._staged_application = StagedApplication(
            context, service.sources, needs_shared_directory=needs_shared_directory
        )
        self._driver: Driver | None = None
        self._driver_progress = ProgramProgress(is_running=False, output="", errors="")
        self._last_scenario_failed = self._is_upgraded = False
        self._multi_node_deployments: set[str] = set()
        """The deployments that began with replicas on several nodes."""
        context.cleanups.add(self.shut_down)
        self._deploy()
        self._write_verifier = WriteVerifier(request_mix.templates_with_read_back, self._choose_endpoint())
        context.applications.append(self)
        context.cleanups.add(context.applications.pop)

    def get_search_space(self) -> SearchSpace:
        """Return where and when random faults can be injected into this service.

        A fault can target any Serve deployment that has a replica on a worker. Faults are injected within the first few
        seconds of traffic. The request rate is constant, so a later fault would test nothing new.
        """
        deployment_names = sorted(
            name for name, nodes in self._count_replicas_by_deployment().items() if nodes.keys() - {HEAD_NODE_NAME}
        )
        targets = [Target.parse(f"{REPLICA_OF} {name}") for name in deployment_names]
        return SearchSpace(
            targets,
            list(self._context.dependencies),
            self._staged_application.has_written_shared_files,
            MAX_RANDOM_FAULT_DELAY_SECONDS,
        )

    def shut_down(self) -> None:
        """Shut the service down if it is running."""
        driver, self._driver = self._driver, None
        if driver:
            driver.stop_and_wait(scale_seconds(SHUTDOWN_TIMEOUT_SECONDS))

    def check_survival(self, row: ScenarioRow, should: Sequence[Promise]) -> str:
        """Send requests while the faults in ``row`` are injected and healed, and return a summary of the result.

        Raises AssertionError if the service does not survive, or InconclusiveError if the faults hit no replica.
        """
        if self._request_mix.may_miss_duplicate_writes and any(
            promise.phrase == DUPLICATE_NO_WRITE_PHRASE for promise in should
        ):
            problem = (
                f"'{DUPLICATE_NO_WRITE_PHRASE}' cannot be checked: read_back= returns only the record in the response"
            )
            raise InconclusiveError(append_advice(problem, "read back a list, or a search for {{unique}}"))
        skip_if_any_fault_unsupported(self._context, row.faults)
        get_targeted_dependencies(self._context, row.target)  # raises ValueError for an unknown dependency
        upgrade = self._prepare_upgrade(row.upgrade_version) if row.upgrade_version else None
        self._redeploy_if_needed()
        if row.faults == NO_FAULT:
            row = replace(row, target=Target("every node"))
        if row.faults != NO_FAULT or upgrade:
            self._check_baseline(should)
        if row.target != EACH_COMPONENT:
            return summarize_service_test(self._request_mix, [self._run_fault_scenario(row, should, upgrade)])
        coverage, evaluations = FaultCoverage(), list[WorkloadEvaluation]()
        with coverage.track_scenario():
            while not evaluations or coverage.remaining_targets:
                # Redeploy, so that this fault is not blamed for the effect of the previous fault.
                if self._is_upgraded or self._find_deployments_left_on_one_node():
                    self._deploy()
                placement = self._query_actor_placement()
                instance_counts = Counter({component: nodes.total() for component, nodes in placement.items()})
                coverage.record_components(
                    instance_counts,
                    {candidate: math.inf for candidate, nodes in placement.items() if nodes.keys() - {HEAD_NODE_NAME}},
                )
                if not (component := coverage.take_next_target()):
                    break
                if worker := find_worker_with_most_instances(placement, component, coverage.remaining_targets):
                    components_on_worker = find_components_on_nodes(placement, [worker])
                    coverage.hit_components |= components_on_worker
                    advice = [LOST_ACTOR_ADVICE for candidate in components_on_worker if candidate.kind == ACTOR_KIND]
                    evaluations.append(
                        self._run_fault_scenario(replace(row, target=Target(worker)), should, upgrade, advice)
                    )
        if not evaluations:
            raise InconclusiveError("the service had no replica to hit; set its min_replicas to 1 or more")
        advice = [
            f"all replicas of {name} share one node afterwards: set max_replicas_per_node"
            for name in self._find_deployments_left_on_one_node()
        ]
        return append_advice(summarize_service_test(self._request_mix, evaluations) + coverage.summary, *advice)

    def _prepare_upgrade(self, version: str) -> Upgrade:
        config = self._context.cluster.config
        old_requirements = config.get(REQUIREMENTS_KEY)
        upgrade = Upgrade(self._context, self._service.load_next_version(version), self._staged_application)
        if config.get(REQUIREMENTS_KEY) != old_requirements:  # the cluster was restarted
            self.shut_down()
        return upgrade

    def _count_replicas_by_deployment(self) -> dict[str, Counter[str]]:
        replica_counts: dict[str, Counter[str]] = defaultdict(Counter)
        for node in list_cluster_nodes(self._context):
            for name in list_replica_deployment_names(node):
                replica_counts[name][node.name] += 1
        return replica_counts

    def _find_deployments_left_on_one_node(self) -> list[str]:
        """Return the deployments whose replicas started on several nodes but now all run on one node.

        This can happen after a fault, because Serve does not rebalance replicas.
        """
        replica_counts = self._count_replicas_by_deployment()
        return sorted(
            name
            for name in self._multi_node_deployments
            if len(replica_counts[name]) == 1 < replica_counts[name].total()
        )

    def _redeploy_if_needed(self) -> None:
        """Redeploy the service if an earlier test or a cluster restart left it stopped, broken or upgraded."""
        ensure_cluster_ready(self._context)
        if (
            self._is_upgraded
            or not self._await_replicas(
                0.0 if self._last_scenario_failed else scale_seconds(REPLICA_RECOVERY_TIMEOUT_SECONDS)
            )
            or (
                self._last_scenario_failed
                and self._await_correct_responses(self._choose_endpoint(), rounds=PROBE_REPEAT_COUNT)
            )
        ):
            self._deploy()
        self._last_scenario_failed = False

    @cached_property
    def _baseline_history(self) -> history.History:
        """The requests and responses recorded during a few seconds without faults, at the full request rate."""
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}measuring the service without faults")
        deadline = Deadline(
            scale_seconds(
                SCALE_UP_TIMEOUT_SECONDS if self._latest_ray_serve_status.uses_autoscaling else WARM_UP_TIMEOUT_SECONDS
            )
        )
        while True:
            traffic_generator = TrafficGenerator(self._request_mix, self._choose_endpoint(), self._write_verifier)
            try:
                time.sleep(scale_seconds(max(MIN_BASELINE_SECONDS, MIN_BASELINE_REQUESTS / self._request_mix.rate)))
            finally:
                baseline = history.build_history(traffic_generator.stop())
            if not describe_overload(baseline, self._request_mix.rate) or deadline.has_expired():
                return baseline

    def _check_baseline(self, promises: Sequence[Promise]) -> None:
        if overload_message := describe_overload(self._baseline_history, self._request_mix.rate):
            del self._baseline_history  # the machine may be less busy at the next row
            raise InconclusiveError(overload_message)
        evaluation = evaluate_history(self._baseline_history)
        for violation in (
            *evaluation.violations,
            *(
                promise_violation
                for promise in promises
                for promise_violation in promise.find_violations(self._baseline_history, evaluation.workload_stats)
            ),
        ):
            advice = "ask only for what holds without faults: change expect=, rate= or the promises"
            raise InconclusiveError(append_advice(f"without any fault, {violation.message}", advice))

    def _query_actor_placement(self) -> Placement:
        if self._latest_ray_serve_status.uses_autoscaling:  # the service may have scaled to zero
            self._await_correct_responses(self._choose_endpoint())
        gcs_monitor = start_gcs_monitor(self._context, include_existing_jobs=True)
        try:
            return PlacementHistory.from_events(
                gcs_monitor.wait_for_events(), {}, get_node_names_by_address(self._context)
            ).latest_placement
        finally:
            gcs_monitor.stop()

    def _run_fault_scenario(
        self, row: ScenarioRow, promises: Sequence[Promise], upgrade: Upgrade | None, advice: Sequence[str] = ()
    ) -> WorkloadEvaluation:
        context = self._context
        self._await_replicas(0.0)  # refreshes the Serve status
        row = replace(row, target=row.target.resolved(context.lab.nodes))
        targets = [] if row.faults == NO_FAULT else row.target.nodes(context.lab.nodes)
        is_dependency_targeted = bool(get_targeted_dependencies(context, row.target))
        advice = [*self._latest_ray_serve_status.suggest_settings(self._count_max_replicas_per_node(targets)), *advice]
        endpoint = self._choose_endpoint(targets)
        environ_for_checks = {
            **get_dependency_environ(context),
            "SERVICE_URL": f"http://{endpoint[0]}:{endpoint[1]}",
        }
        logger.info(
            f"{KEYWORD_PROGRESS_PREFIX}sending requests" + (f", with the fault on {row.target}" if targets else "")
        )
        promised_recovery_seconds = [
            scale_seconds(promise.max_replica_recovery_time)
            for promise in promises
            if promise.max_replica_recovery_time is not None
        ]
        workload_runner = WorkloadRunner(context)

        def record_problem(problem: str) -> None:
            if problem:
                workload_runner.record_event(
                    Event(time.monotonic(), history.CHECK_FAILED_EVENT, "", {"message": problem})
                )

        def inject_faults() -> None:
            if upgrade and self._driver:
                self._is_upgraded = True
                workload_runner.record_event(upgrade.start_rollout(self._driver))
            workload_runner.inject_scenario_faults(
                row,
                *promises,
                run_during_fault=lambda: record_problem(
                    run_check_command(row.check_during_fault, environ_for_checks, DURING_FAULT_LABEL)
                ),
            )

        def await_recovery() -> None:
            if upgrade and self._driver:
                workload_runner.record_event(
                    rollout_end_event := upgrade.await_rollout(self._driver, self._deploy_timeout_seconds)
                )
                if rollout_end_event.name != history.UPGRADE_ENDED_EVENT:
                    self._driver_progress = self._driver.poll_progress()
                    return
            workload_runner.record_event(
                self._await_replica_recovery(
                    max([scale_seconds(REPLICA_RECOVERY_TIMEOUT_SECONDS), *promised_recovery_seconds])
                )
            )
            if self._driver_progress.is_running:
                # Serve's status shows neither a dead connection to a database nor a wrong answer to a rare request.
                timeout_seconds = (
                    RECONNECT_TIMEOUT_SECONDS if is_dependency_targeted else FIRST_RESPONSE_TIMEOUT_SECONDS
                )
                if (is_dependency_targeted or upgrade) and (
                    problem := self._await_correct_responses(endpoint, timeout_seconds, PROBE_REPEAT_COUNT)
                ):
                    record_problem(
                        append_advice(
                            f"afterwards, the service still answered {problem}",
                            *[RECONNECT_ADVICE] * is_dependency_targeted,
                        )
                    )
                time.sleep(scale_seconds(TRAFFIC_AFTER_RECOVERY_SECONDS))
            workload_runner.record_event(
                Event(time.monotonic(), "driver ended", "head", {"said": self._describe_status()})
            )

        self._last_scenario_failed = True
        try:
            evaluation = workload_runner.run_under_faults(
                lambda: TrafficGenerator(self._request_mix, endpoint, self._write_verifier),
                promises,
                inject_faults,
                await_recovery,
                on_requests_finished=lambda: record_problem(
                    run_check_command(row.check_after_recovery, environ_for_checks, AFTER_RECOVERY_LABEL)
                ),
            )
        finally:
            self._record_output_in_timeline()
        (stats,) = evaluation.workload_stats
        self._last_scenario_failed = bool(evaluation.violations)
        # If there is advice, the fault hit a single point of failure. That also explains any backlog of requests.
        if (
            targets
            and not advice
            and not is_dependency_targeted
            and (congestion_message := describe_congestion(evaluation, self._request_mix.rate))
        ):
            raise InconclusiveError(congestion_message)
        advice = advice or [LOST_REQUESTS_ADVICE] * bool(stats.lost and targets and not is_dependency_targeted)
        service_stall_seconds = context.stall_monitor.subtract_lost_time(stats.stalled, stats.stall)
        if evaluation.violations and any(
            promise.max_stall_duration is not None and service_stall_seconds > scale_seconds(promise.max_stall_duration)
            for promise in promises
        ):
            # The stall is too long even without the time lost to a busy machine.
            raise WrongResultError(append_advice(evaluation.format_violations(), *advice))
        workload_runner.raise_unless_passed(evaluation, *advice)
        self._staged_application.check_shared_directory_was_used(row.faults)
        return evaluation

    def _deploy(self) -> None:
        self.shut_down()
        ensure_cluster_ready(self._context)
        self._is_upgraded = False
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}deploying the service")
        config = json.dumps(
            self._service.build_serve_config(
                self._staged_application.archive_uri, self._staged_application.environment
            ),
            default=str,
        )
        self._driver = self._staged_application.start_command_on_head(
            f"python -m {SERVE_DRIVER_PATH.stem} {self._service.program}",
            [SERVE_DRIVER_PATH],
            {"SAGE_SERVE_CONFIG": config},
        )
        self._driver_progress = ProgramProgress(is_running=True, output="", errors="")
        gcs_monitor = start_gcs_monitor(self._context, include_existing_jobs=True)
        try:
            if not self._await_replicas(self._deploy_timeout_seconds, gcs_monitor):
                is_still_starting = (
                    self._driver_progress.is_running
                    and not self._latest_ray_serve_status.has_failed
                    and not self._latest_ray_serve_status.messages
                )
                timeout_phrase = f" within {self._deploy_timeout_seconds:g} s" if is_still_starting else ""
                raise (AssertionError if is_still_starting else ApplicationError)(
                    f"the application {self._service.name} did not start{timeout_phrase}, without any fault: "
                    + self._describe_status(RunConditions.NO_FAULT)
                )
            if problem := self._await_correct_responses(self._choose_endpoint()):
                message = f"without any fault, {self._service.name} answered {problem}"
                raise ApplicationError(
                    append_advice(message, "check the request in ask= and body=, and its answer in expect=")
                )
        finally:
            gcs_monitor.stop()
            self._record_output_in_timeline()
        self._multi_node_deployments = {
            name for name, nodes in self._count_replicas_by_deployment().items() if len(nodes) > 1
        }

    def _await_correct_responses(
        self, endpoint: Endpoint, timeout_seconds: float = FIRST_RESPONSE_TIMEOUT_SECONDS, rounds: int = 1
    ) -> str:
        """Wait until the service answers every request correctly ``rounds`` times in a row.

        Return an empty string on success, or a description of the wrong response on timeout.
        """

        def describe_wrong_response() -> str:
            problems = (
                request.describe_response_problem(request.send(endpoint), is_upgraded=self._is_upgraded)
                for request in self._request_mix.iter_probes(rounds)
            )
            return next(filter(None, problems), "")

        return wait_while(
            describe_wrong_response,
            Deadline(scale_seconds(timeout_seconds)),
            interval_seconds=scale_seconds(POLL_SECONDS / 4),
        )

    def _await_replicas(self, timeout_seconds: float, gcs_monitor: GcsMonitor | None = None) -> bool:
        """Wait until all replicas are running. Return whether that happened within ``timeout_seconds``.

        Serve is slow to notice a lost replica, so the processes on the nodes are checked in addition to Serve's status.
        """
        deadline = Deadline(timeout_seconds)
        while self._driver:
            replica_process_count = sum(
                len(list_replica_deployment_names(node)) for node in list_cluster_nodes(self._context)
            )
            self._driver_progress = self._driver.poll_progress()
            status = self._latest_ray_serve_status
            if (
                self._driver_progress.is_running
                and status.is_fully_running
                and replica_process_count >= status.running_replica_count
            ):
                return True
            if not self._driver_progress.is_running or status.has_failed or deadline.has_expired():
                break
            if gcs_monitor and (
                resource_shortage := describe_persistent_resource_shortage(gcs_monitor.read_events(), is_service=True)
            ):
                raise InconclusiveError(
                    f"the application {self._service.name} does not fit this lab: {resource_shortage}"
                )
            self._driver.poll_progress(scale_seconds(2 * POLL_SECONDS), len(self._driver_progress.output))
        return False

    def _await_replica_recovery(self, timeout_seconds: float) -> Event:
        if not self._await_replicas(timeout_seconds):
            return Event(time.monotonic(), history.REPLICAS_MISSING_EVENT, "", {})
        recovered_at = parse_node_events(self._context.lab, "head", self._driver_progress.output)[-1].at
        return Event(recovered_at, history.REPLICAS_RESTORED_EVENT, "", {})

    @property
    def _latest_ray_serve_status(self) -> ServeStatus:
        events = parse_events(self._driver_progress.output).events
        return ServeStatus(events[-1].details["status"] if events else {})

    def _choose_endpoint(self, targets: Sequence[str] = ()) -> Endpoint:
        events = parse_events(self._driver_progress.output).events
        return self._find_unaffected_proxy(targets), int(
            (events and events[-1].details.get("port")) or self._service.port
        )

    def _describe_status(self, conditions: RunConditions = RunConditions.FAULT) -> str:
        """Describe the service's status, with the last lines of its error messages and any advice."""
        reason = redact(
            self._latest_ray_serve_status.messages if self._driver_progress.is_running else self._driver_progress.errors
        )
        status = str(self._latest_ray_serve_status) if self._driver_progress.is_running else "Serve has ended"
        return append_advice(
            "\n".join([status, *reason.strip().splitlines()[-MAX_ERROR_MESSAGE_LINES:]]),
            *get_error_advice(reason, conditions),
        )

    def _count_max_replicas_per_node(self, target_nodes: Sequence[str]) -> Counter[str]:
        """Map each Serve deployment to the largest number of its replicas on any single node.

        Only deployments whose replicas all run on ``target_nodes`` are included.
        """
        replica_counts = self._count_replicas_by_deployment()
        return Counter(
            {
                name: max(counts_by_node.values())
                for name, counts_by_node in replica_counts.items()
                if counts_by_node.keys() <= set(target_nodes)
            }
        )

    def _find_unaffected_proxy(self, targets: Sequence[str]) -> str:
        """Return the address of a Serve proxy that the fault does not target.

        This imitates a load balancer that avoids failed nodes. If every node is targeted, the head's address is
        returned.
        """
        head, *_ = nodes = list_cluster_nodes(self._context)
        unaffected_nodes = [node for node in nodes if node.name not in targets]
        if head in unaffected_nodes or not unaffected_nodes:
            return head.cluster_address
        for node in unaffected_nodes:
            if any(title.startswith(("ProxyActor", "HAProxyManager")) for title in list_ray_worker_titles(node)):
                return node.cluster_address
        raise InconclusiveError(
            f"no node outside of {', '.join(targets)} has a proxy to send requests to; "
            "set proxy_location to EveryNode, and have a replica on a worker, as with head.num_cpus=0"
        )

    def _record_output_in_timeline(self) -> None:
        output = strip_successful_requests(redact(self._driver_progress.errors))
        self._context.timeline.record_output(f"service {self._service.name}", output)
