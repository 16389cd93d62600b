"""Deploy a user's Ray Serve application, and follow the state of its replicas."""

from __future__ import annotations

import hashlib
import json
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import timedelta

from robot.api import logger

from sage_apps.driver import Driver, ProgramProgress
from sage_apps.judge import history
from sage_apps.observers.advice import LostActorAdvice, RunConditions, get_error_advice
from sage_apps.observers.components import (
    Placement,
    PlacementHistory,
)
from sage_apps.observers.job_output import find_forwarded_exception
from sage_apps.observers.shortage import describe_persistent_resource_shortage
from sage_apps.on_node.sage_serve_driver import OPEN_NETWORK_VARIABLE, SERVE_KEPT_STATUS
from sage_apps.services.access_log import strip_successful_requests
from sage_apps.services.balancer import Balancer
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.serve_status import ServeStatus
from sage_apps.services.upgrade import Upgrade
from sage_apps.session import ApplicationSession
from sage_apps.spec.service import Service
from sage_apps.spec.sources import SHARED_DIR_ENV_VAR
from sage_apps.staging.gcs_watch import GcsMonitor
from sage_apps.staging.leftovers import claim_idle_serve, clear_ray, is_gcs_running
from sage_apps.staging.packages import REQUIREMENTS_KEY
from sage_apps.staging.staging import (
    NODE_SCRIPTS_DIRECTORY,
    StagedApplication,
    ensure_cluster_ready,
    get_node_names_by_address,
    list_cluster_nodes,
    start_gcs_monitor,
)
from sage_apps.workloads.running import parse_node_events
from sage_cli.waiting import Deadline, poll, wait_while
from sage_harness.ray_processes import (
    find_replica_deployments,
    kill_replicas,
    list_replica_deployment_names,
)
from sage_harness.redaction import redact
from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import append_advice, prefix_message
from sage_results.recording.events import Event, parse_events
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import ApplicationError, DeadlineError, InconclusiveError, InfraError

SERVE_DRIVER_PATH = NODE_SCRIPTS_DIRECTORY / "sage_serve_driver.py"
REPLICA_RECOVERY_TIMEOUT_SECONDS = 120.0
"""How long to wait for lost replicas to be replaced, unless the test sets a longer limit."""
SHUTDOWN_TIMEOUT_SECONDS = 45.0
FIRST_RESPONSE_TIMEOUT_SECONDS = 10.0
POLL_SECONDS = 1.0
MAX_ERROR_MESSAGE_LINES = 12


def digest_serve_settings(service: Service) -> str:
    """Return a digest of the settings that Serve reads only at its start, or an empty string if it cannot be kept.

    A Serve that a program starts inherits that program's code and environment, and gRPC or tracing options make it
    import the application's modules.
    """
    settings = {key: value for key, value in service.config.items() if key != "applications"}
    imports_code = (settings.get("grpc_options") or {}).get("grpc_servicer_functions") or settings.get("tracing_config")
    if service.program or imports_code:
        return ""
    variables = {name: value for name, value in service.sources.environment.items() if name.startswith("RAY_")}
    return hashlib.sha256(json.dumps([settings, variables], sort_keys=True, default=str).encode()).hexdigest()


def count_max_replicas_per_node(counts: Mapping[str, Counter[str]], target_nodes: Sequence[str]) -> Counter[str]:
    """Map each Serve deployment to the largest number of its replicas on any single node.

    Only deployments whose replicas all run on ``target_nodes`` are included.
    """
    return Counter({name: max(nodes.values()) for name, nodes in counts.items() if nodes.keys() <= set(target_nodes)})


class ServiceDeployment:
    """A Ray Serve application on the cluster, which stays deployed until the current test or suite ends."""

    def __init__(
        self, session: ApplicationSession, service: Service, request_mix: RequestMix, timeout: timedelta
    ) -> None:
        """Deploy the service, and wait for its first correct response. Raises ApplicationError if it fails."""
        self._session, self._context = session, session.context
        self._service, self._request_mix = service, request_mix
        self._is_network_open = self._context.lab.provider == "static"
        if self._is_network_open:
            service.refuse_opening_proxies()
        self._deploy_timeout_seconds = scale_seconds(timeout)
        needs_shared_directory = SHARED_DIR_ENV_VAR in " ".join(service.sources.environment.values())
        self.staged_application = StagedApplication(
            session, service.sources, needs_shared_directory=needs_shared_directory
        )
        self._driver: Driver | None = None
        self._driver_progress = ProgramProgress(is_running=False, output="", errors="")
        self._serve_digest = digest_serve_settings(service) if session.warm else ""
        """Empty unless Serve is to outlive this service."""
        self._driver_arguments = "--reusable" if self._serve_digest else service.program
        self._may_have_actors = False
        self.is_upgraded = False
        self._multi_node_deployments: set[str] = set()
        """The deployments that began with replicas on several nodes."""
        self._context.cleanups.add(self.shut_down)
        self.deploy()

    @property
    def is_running(self) -> bool:
        """Whether the driver that holds the application was running when it was last polled."""
        return self._driver_progress.is_running

    def shut_down(self) -> None:
        """Shut the service down if it is running, and end its detached actors and placement groups."""
        if self._driver and self._serve_digest:
            with suppress(InfraError):  # without the file, Serve ends too
                self._driver.write_file("keep-serve", "")
        if self._stop_driver() == SERVE_KEPT_STATUS and self._session.warm:
            self._session.warm.record.serve = self._serve_digest
        if self._may_have_actors:
            self._may_have_actors = False
            clear_ray(self._session, "services")

    def _stop_driver(self) -> int | None:
        """Stop the driver, which deletes the application. Return its exit status, if it has one."""
        driver, self._driver = self._driver, None
        return driver.stop_and_wait(scale_seconds(SHUTDOWN_TIMEOUT_SECONDS)).status if driver else None

    def prepare_upgrade(self, version: str) -> Upgrade:
        config = self._context.cluster.config
        old_requirements = config.get(REQUIREMENTS_KEY)
        upgrade = Upgrade(self._session, self._service.load_next_version(version), self.staged_application)
        if config.get(REQUIREMENTS_KEY) != old_requirements:  # the cluster may have been restarted
            self._stop_driver()
        return upgrade

    def start_upgrade(self, upgrade: Upgrade) -> Event:
        """Start Serve's rolling update, and return an event that records when it began."""
        self.is_upgraded = True
        return upgrade.start_rollout(self._require_driver())

    def await_upgrade(self, upgrade: Upgrade) -> Event:
        """Wait for the rolling update, and return an event with its result. Raises DeadlineError on timeout."""
        event = upgrade.await_rollout(self._require_driver(), self._deploy_timeout_seconds)
        self._driver_progress = self._require_driver().poll_progress()
        return event

    def replace_replicas(self) -> str:
        """Kill all replicas, and wait for new ones. Return what is wrong with those, or an empty string."""
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}replacing the replicas, to read the writes from their store")
        for node in list_cluster_nodes(self._context):
            kill_replicas(node)
        timeout_seconds = max(self._deploy_timeout_seconds, scale_seconds(REPLICA_RECOVERY_TIMEOUT_SECONDS))
        if not self.await_replicas(timeout_seconds):
            return f"they did not start: {self.describe_status()}"
        problem = self.await_correct_responses(REPLICA_RECOVERY_TIMEOUT_SECONDS / 2)
        return problem and f"they answered {problem}"

    def count_replicas_by_deployment(self) -> dict[str, Counter[str]]:
        replica_counts: dict[str, Counter[str]] = defaultdict(Counter)
        for node in list_cluster_nodes(self._context):
            for name in list_replica_deployment_names(node):
                replica_counts[name][node.name] += 1
        return replica_counts

    def find_deployments_left_on_one_node(self) -> list[str]:
        """Return the deployments whose replicas started on several nodes but now all run on one node.

        This can happen after a fault, because Serve does not rebalance replicas.
        """
        replica_counts = self.count_replicas_by_deployment()
        return sorted(
            name
            for name in self._multi_node_deployments
            if len(replica_counts[name]) == 1 < replica_counts[name].total()
        )

    def query_actor_placement(self) -> Placement:
        if self.status.uses_autoscaling:  # the service may have scaled to zero
            self.await_correct_responses()
        gcs_monitor = start_gcs_monitor(self._context, include_existing_jobs=True)
        try:
            return PlacementHistory.from_events(
                gcs_monitor.wait_for_events(), {}, get_node_names_by_address(self._context)
            ).latest_placement
        finally:
            gcs_monitor.stop()

    def deploy(self) -> None:
        """Deploy the service, and wait for its first correct answers.

        Raises an AssertionError if it fails: ApplicationError, DeadlineError or InconclusiveError.
        """
        self._stop_driver()
        lacks_only_supervisor = self._is_on_kept_cluster()
        if not lacks_only_supervisor:
            ensure_cluster_ready(self._session)
        claim_idle_serve(self._session, self._serve_digest)
        self.is_upgraded, self._may_have_actors = False, True
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}deploying the service")
        self._start_driver(self._driver_arguments)
        if lacks_only_supervisor:  # it starts while the driver imports Ray
            ensure_cluster_ready(self._session)
        gcs_monitor = start_gcs_monitor(self._context, include_existing_jobs=True)
        try:
            if not self.await_replicas(self._deploy_timeout_seconds, gcs_monitor):
                raise self._make_start_error()
            if problem := self.await_correct_responses():
                raise self._make_first_answer_error(problem)
            logger.info("the service gives the expected answers")
        finally:
            gcs_monitor.stop()
            self.record_output_in_timeline()
        self._multi_node_deployments = {
            name for name, nodes in self.count_replicas_by_deployment().items() if len(nodes) > 1
        }

    def _make_start_error(self) -> AssertionError:
        """Return a DeadlineError, which a starved lab can explain, unless the application has shown an error."""
        is_still_starting = self._driver_progress.is_running and not self.status.shows_error
        timeout_phrase = f" within {self._deploy_timeout_seconds:g} s" if is_still_starting else ""
        return (DeadlineError if is_still_starting else ApplicationError)(
            prefix_message(
                f"the application {self._service.name} did not start{timeout_phrase}, without any fault: ",
                self.describe_status(RunConditions.NO_FAULT),
            )
        )

    def _make_first_answer_error(self, problem: str) -> ApplicationError:
        """Return the error for a wrong first answer, with the exception that a replica has logged for it."""
        self._driver_progress = self._require_driver().poll_progress()
        message = f"without any fault, {self._service.name} answered {problem}"
        if exception := find_forwarded_exception(redact(self._driver_progress.errors)):
            message += f"; its last logged error is {exception}"
        return ApplicationError(
            append_advice(message, "check the request in ask= and body=, and its answer in expect=")
        )

    def _is_on_kept_cluster(self) -> bool:
        """Return whether Ray and Serve still run from the last run, which has stopped their supervisor."""
        context = self._context
        has_idle_serve = bool(self._session.warm and self._session.warm.record.serve)
        lacks_supervisor = has_idle_serve and context.is_supervised and not context.supervision.is_running()
        return lacks_supervisor and is_gcs_running(context)

    def resume_after_head_loss(self) -> bool:
        """Follow the service again once the head is back. Return whether it had to be deployed anew.

        A recoverable GCS still has the service. Otherwise all workers have restarted, and it is deployed as KubeRay or
        the managers' ``work.serve`` would.
        """
        self._stop_driver()
        ensure_cluster_ready(self._session)
        has_survived = bool(self._context.cluster.config.get("recovery.keep_workers"))
        self._start_driver("--watch" if has_survived else self._driver_arguments, is_resumed=True)
        return not has_survived

    def _start_driver(self, arguments: str, *, is_resumed: bool = False) -> None:
        staged = self.staged_application
        config = json.dumps(
            self._service.build_serve_config(staged.archive_uri, staged.environment, staged.python_command), default=str
        )
        self._driver = staged.start_command_on_head(
            f"python -m {SERVE_DRIVER_PATH.stem} {arguments}",
            [SERVE_DRIVER_PATH],
            {"SAGE_SERVE_CONFIG": config, OPEN_NETWORK_VARIABLE: "yes" * self._is_network_open},
            is_resumed=is_resumed,
        )
        self._driver_progress = ProgramProgress(is_running=True, output="", errors="")

    def await_lost_replicas_noticed(self, timeout_seconds: float) -> bool:
        """Wait until Serve counts no more running replicas than the nodes have. Return whether that happened."""

        def is_noticed() -> bool:
            self._driver_progress = self._require_driver().poll_progress()
            return self.status.running_replica_count <= len(self.list_replica_processes())

        return poll(is_noticed, Deadline(timeout_seconds), interval_seconds=scale_seconds(POLL_SECONDS))

    def await_correct_responses(self, timeout_seconds: float = FIRST_RESPONSE_TIMEOUT_SECONDS, rounds: int = 1) -> str:
        """Wait until the service answers every request correctly ``rounds`` times in a row.

        Return an empty string on success, or a description of the wrong response on timeout.
        """

        def describe_wrong_response() -> str:
            problems = (
                request.describe_response_problem(request.send(balancer), is_upgraded=self.is_upgraded)
                for request in self._request_mix.iter_probes(rounds)
            )
            return next(filter(None, problems), "")

        with self.make_balancer() as balancer:
            return wait_while(
                describe_wrong_response,
                Deadline(scale_seconds(timeout_seconds)),
                interval_seconds=scale_seconds(POLL_SECONDS / 4),
            )

    def await_replicas(self, timeout_seconds: float, gcs_monitor: GcsMonitor | None = None) -> bool:
        """Wait until all replicas are running. Return whether that happened within ``timeout_seconds``.

        Serve is slow to notice a lost replica, so the processes on the nodes are checked in addition to Serve's status.
        Raises InconclusiveError if ``gcs_monitor`` shows that the service does not fit the lab.
        """
        deadline = Deadline(timeout_seconds)
        while self._driver:
            replica_process_count = sum(
                len(list_replica_deployment_names(node)) for node in list_cluster_nodes(self._context)
            )
            self._driver_progress = self._driver.poll_progress()
            status = self.status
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
                    prefix_message(f"the application {self._service.name} does not fit this lab: ", resource_shortage)
                )
            self._driver.poll_progress(scale_seconds(2 * POLL_SECONDS), len(self._driver_progress.output))
        return False

    def list_replica_processes(self) -> set[tuple[str, str, str]]:
        """Return the node, the pid and the deployment of each replica."""
        return {
            (node.name, pid, deployment)
            for node in list_cluster_nodes(self._context)
            for pid, deployment in find_replica_deployments(node).items()
        }

    def await_replica_recovery(self, timeout_seconds: float) -> Event:
        if not self.await_replicas(timeout_seconds):
            return Event(time.monotonic(), history.REPLICAS_MISSING_EVENT, "", {})
        recovered_at = parse_node_events(self._context.lab, "head", self._driver_progress.output)[-1].at
        return Event(recovered_at, history.REPLICAS_RESTORED_EVENT, "", {})

    @property
    def status(self) -> ServeStatus:
        events = parse_events(self._driver_progress.output).events
        return ServeStatus(events[-1].details["status"] if events else {})

    def make_balancer(self) -> Balancer:
        """Return a load balancer for all nodes, because Serve starts and ends proxies as its replicas move."""
        port = self._port
        return Balancer({node.name: (node.cluster_address, port) for node in list_cluster_nodes(self._context)})

    @property
    def _port(self) -> int:
        events = parse_events(self._driver_progress.output).events
        return int((events and events[-1].details.get("port")) or self._service.port)

    def describe_status(self, conditions: RunConditions = RunConditions.FAULT) -> str:
        """Describe the service's status, with the last lines of its error messages and any advice."""
        reason = redact(self.status.messages if self._driver_progress.is_running else self._driver_progress.errors)
        status = str(self.status) if self._driver_progress.is_running else "Serve has ended"
        return append_advice(
            "\n".join([status, *reason.strip().splitlines()[-MAX_ERROR_MESSAGE_LINES:]]),
            # Advice on actors comes from Ray's record of them, in `Diagnosis`.
            *(hint for hint in get_error_advice(reason, conditions) if not isinstance(hint, LostActorAdvice)),
        )

    def record_output_in_timeline(self) -> None:
        output = strip_successful_requests(redact(self._driver_progress.errors))
        self._context.timeline.record_output(f"service {self._service.name}", output)

    def _require_driver(self) -> Driver:
        if self._driver is None:
            raise AssertionError("the service has been shut down; use 'Serve Application' again")
        return self._driver
