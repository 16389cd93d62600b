"""Check that a user's Ray Serve application keeps its promises in each row of a table."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta

from robot.api import logger

from sage_apps.judge import history
from sage_apps.judge.judge import WorkloadEvaluation, evaluate_history
from sage_apps.judge.promise import BE_RIGHT_PHRASE, Promise
from sage_apps.judge.promise_results import describe_broken_promises, select_results
from sage_apps.judge.writes import DUPLICATE_NO_WRITE_PHRASE, DUPLICATE_READ_BACK_ADVICE, WRITE_PROMISE_PHRASES
from sage_apps.observers.components import (
    ACTOR_KIND,
    DEPLOYMENT_KIND,
    HEAD_NODE_NAME,
    Component,
    Placement,
    find_components_on_nodes,
    find_worker_with_most_instances,
)
from sage_apps.observers.coverage import FaultCoverage
from sage_apps.search.search_space import SearchSpace
from sage_apps.services.answers import AnswerChecker
from sage_apps.services.balancer import Balancer
from sage_apps.services.capacity import choose_baseline_seconds, describe_congestion, describe_overload
from sage_apps.services.deployment import (
    FIRST_RESPONSE_TIMEOUT_SECONDS,
    REPLICA_RECOVERY_TIMEOUT_SECONDS,
    ServiceDeployment,
    count_max_replicas_per_node,
)
from sage_apps.services.diagnosis import Diagnosis
from sage_apps.services.read_back import READ_BY_ID_BLIND_SPOT, WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.scenario import ServiceScenario, ServiceUnderTest
from sage_apps.services.summary import (
    format_promises_and_latency,
    list_service_figures,
    summarize_service_test,
)
from sage_apps.services.traffic import TrafficGenerator
from sage_apps.services.upgrade import Upgrade
from sage_apps.session import ApplicationSession
from sage_apps.spec.service import Service
from sage_apps.staging.staging import (
    ensure_cluster_ready,
)
from sage_cli.waiting import Deadline
from sage_harness.steps.faults import has_actor_to_hit, skip_if_any_fault_unsupported
from sage_harness.vocabulary.faults import NO_FAULT
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import EACH_COMPONENT, REPLICA_OF, Target
from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import AdvisedMessage, append_advice
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.row_result import PromiseState
from sage_results.recording.verdict import ApplicationError, InconclusiveError

PROBE_REPEAT_COUNT = 6
"""How many times each request is sent to see whether a failed row has left the service broken."""
MAX_RANDOM_FAULT_DELAY_SECONDS = 5.0
MIN_BASELINE_SECONDS = 4.0
MIN_BASELINE_REQUESTS = 6
WARM_UP_TIMEOUT_SECONDS, SCALE_UP_TIMEOUT_SECONDS = 10.0, 60.0
"""How long a service may take to catch up with the request rate, without and with autoscaling.

By default, Serve adds replicas only after 30 s.
"""


class ServedApplication:
    """A user's Ray Serve application, which stays deployed until the current test or suite ends."""

    def __init__(
        self, session: ApplicationSession, service: Service, request_mix: RequestMix, timeout: timedelta
    ) -> None:
        """Deploy the service, and wait for its first correct response. Raises ApplicationError if it fails."""
        self._session, self._context = session, session.context
        self._request_mix = request_mix
        self._deployment = ServiceDeployment(session, service, request_mix, timeout)
        self._last_scenario_failed = False
        self._baselines_by_rate: dict[float, history.History] = {}
        with self._deployment.make_balancer() as balancer:
            self._write_verifier = WriteVerifier(request_mix.templates_with_read_back, balancer)
        session.applications.append(self)
        self._context.cleanups.add(session.applications.pop)

    def get_search_space(self) -> SearchSpace:
        """Return where and when random faults can be injected into this service.

        A fault can target any Serve deployment that has a replica on a worker. Faults are injected within the first few
        seconds of traffic. The request rate is constant, so a later fault would test nothing new.
        """
        deployment_names = sorted(
            name
            for name, nodes in self._deployment.count_replicas_by_deployment().items()
            if nodes.keys() - {HEAD_NODE_NAME}
        )
        targets = [Target.parse(f"{REPLICA_OF} {name}") for name in deployment_names]
        return SearchSpace(
            targets,
            list(self._session.dependencies),
            self._deployment.staged_application.has_written_shared_files,
            MAX_RANDOM_FAULT_DELAY_SECONDS,
        )

    def shut_down(self) -> None:
        """Shut the service down if it is running."""
        self._deployment.shut_down()

    def check_survival(self, row: ScenarioRow, should: Sequence[Promise]) -> str:
        """Send requests while the faults in ``row`` are injected and healed, and return a summary of the result.

        Raises AssertionError if the service does not survive, or InconclusiveError if a promise was not shown.
        """
        self._context.rows.begin(row.faults, row.target, row.upgrade_version)
        for promise in should:
            if promise.request_name:
                self._request_mix.check_request_name(promise.request_name)
        usual_rate, self._request_mix.rate = self._request_mix.rate, row.request_rate or self._request_mix.rate
        try:
            return self._check_row(row, should)
        finally:
            self._request_mix.rate = usual_rate

    def _check_row(self, row: ScenarioRow, should: Sequence[Promise]) -> str:
        if self._request_mix.may_miss_duplicate_writes and any(
            promise.phrase == DUPLICATE_NO_WRITE_PHRASE for promise in should
        ):
            problem = f"'{DUPLICATE_NO_WRITE_PHRASE}' cannot be checked: {READ_BY_ID_BLIND_SPOT}"
            raise InconclusiveError(append_advice(problem, DUPLICATE_READ_BACK_ADVICE))
        skip_if_any_fault_unsupported(self._context, row.faults)
        self._session.dependencies.find_targeted(row.target)  # raises ValueError for an unknown dependency
        upgrade = self._deployment.prepare_upgrade(row.upgrade_version) if row.upgrade_version else None
        self._redeploy_if_needed()
        if row.faults == NO_FAULT:
            row = replace(row, target=Target("every node"))
        if row.faults != NO_FAULT or upgrade:
            self._check_baseline(should)
        if row.target != EACH_COMPONENT:
            return self._summarize([self._run_fault_scenario(row, should, upgrade)])
        coverage, evaluations = FaultCoverage(), list[WorkloadEvaluation]()
        with coverage.track_scenario(self._context.rows.set_coverage):
            while not evaluations or coverage.remaining_targets:
                # Redeploy, so that this fault is not blamed for the effect of the previous fault.
                if self._deployment.is_upgraded or self._deployment.find_deployments_left_on_one_node():
                    self._deployment.deploy()
                placement = self._query_placement(row)
                instance_counts = Counter({component: nodes.total() for component, nodes in placement.items()})
                coverage.record_components(
                    instance_counts,
                    {candidate: math.inf for candidate, nodes in placement.items() if nodes.keys() - {HEAD_NODE_NAME}},
                )
                if not (component := coverage.take_next_target()):
                    break
                if worker := find_worker_with_most_instances(placement, component, coverage.remaining_targets):
                    components_on_worker = find_components_on_nodes(placement, [worker])
                    if row.faults.hits_one_actor:
                        components_on_worker = {component}
                    aimed_row = replace(row.aim_at_actor(component.name), target=Target(worker))
                    coverage.hit_components |= components_on_worker
                    actors = [candidate.name for candidate in components_on_worker if candidate.kind == ACTOR_KIND]
                    evaluations.append(self._run_fault_scenario(aimed_row, should, upgrade, actors))
        if not evaluations:
            raise InconclusiveError("the service had no replica to hit; set its min_replicas to 1 or more")
        advice = [
            f"all replicas of {name} share one node afterwards: {self._deployment.status.suggest_spreading(name)}"
            for name in self._deployment.find_deployments_left_on_one_node()
        ]
        return self._summarize(evaluations, coverage.summary, *advice)

    def _query_placement(self, row: ScenarioRow) -> Placement:
        """Return the components that the row's faults can hit. Raises InconclusiveError if they find no actor."""
        placement = self._deployment.query_actor_placement()
        if not row.faults.needs_actor:
            return placement
        reachable: dict[Component, Counter[str]] = {}
        for component, counts in placement.items():
            for node, count in counts.items():
                if component.is_actor(row.actor) and has_actor_to_hit(self._context, row.faults, node, component.name):
                    reachable.setdefault(component, Counter())[node] = count
        if not reachable:
            problem = f"'{row.faults}' found nothing to kill in {row.actor or 'any replica or actor of the service'}"
            raise InconclusiveError(append_advice(problem, "name an actor that has such a process, or another fault"))
        return reachable

    def _summarize(self, evaluations: Sequence[WorkloadEvaluation], coverage: str = "", *advice: str) -> str:
        """Record the summary of a row that passed, and return its message."""
        summary = summarize_service_test(self._request_mix, evaluations)
        self._context.rows.summarize(summary, *advice)
        return append_advice(summary + format_promises_and_latency(evaluations) + coverage, *advice)

    def _redeploy_if_needed(self) -> None:
        """Redeploy the service if an earlier test or a cluster restart left it stopped, broken or upgraded."""
        ensure_cluster_ready(self._session)
        if (
            self._deployment.is_upgraded
            or not self._deployment.await_replicas(
                0.0 if self._last_scenario_failed else scale_seconds(REPLICA_RECOVERY_TIMEOUT_SECONDS)
            )
            or (
                (self._last_scenario_failed or self._request_mix.has_flows)
                and self._deployment.await_correct_responses(
                    rounds=PROBE_REPEAT_COUNT if self._last_scenario_failed else 1
                )
            )
        ):
            self._deployment.deploy()
        self._last_scenario_failed = False

    @property
    def _baseline_history(self) -> history.History:
        if self._request_mix.rate not in self._baselines_by_rate:
            with self._deployment.make_balancer() as balancer:
                self._baselines_by_rate[self._request_mix.rate] = self._measure_baseline(balancer)
        return self._baselines_by_rate[self._request_mix.rate]

    def _measure_baseline(self, balancer: Balancer) -> history.History:
        """Record the requests and responses of a few seconds without faults, at the full request rate.

        Raises ApplicationError if a request or a data row gets a wrong answer before that.
        """
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}measuring the service without faults")
        checker = AnswerChecker(self._request_mix, balancer)
        if problem := checker.check(scale_seconds(FIRST_RESPONSE_TIMEOUT_SECONDS), is_after_fault=False).problem:
            raise ApplicationError(f"without any fault, the service answered {problem}")
        deadline = Deadline(
            scale_seconds(
                SCALE_UP_TIMEOUT_SECONDS if self._deployment.status.uses_autoscaling else WARM_UP_TIMEOUT_SECONDS
            )
        )
        rate = self._request_mix.rate
        seconds = short_seconds = scale_seconds(max(MIN_BASELINE_SECONDS, MIN_BASELINE_REQUESTS / rate))
        while True:
            traffic_generator = TrafficGenerator(self._request_mix, balancer, self._write_verifier)
            try:
                time.sleep(seconds)
            finally:
                baseline = history.build_history(traffic_generator.stop())
            is_overloaded, needed_seconds = (
                bool(describe_overload(baseline, rate)),
                choose_baseline_seconds(baseline, rate),
            )
            if not is_overloaded and seconds == short_seconds < needed_seconds:
                logger.info(f"{KEYWORD_PROGRESS_PREFIX}measuring its long answers for {needed_seconds:.0f} s")
                seconds = needed_seconds
            elif not is_overloaded or deadline.has_expired():
                return baseline

    def _check_baseline(self, promises: Sequence[Promise]) -> None:
        """Raise ApplicationError if the service is wrong without faults, or InconclusiveError if it is too slow."""
        if overload_message := describe_overload(self._baseline_history, self._request_mix.rate):
            del self._baselines_by_rate[self._request_mix.rate]  # the machine may be less busy at the next row
            raise InconclusiveError(overload_message)
        evaluation = evaluate_history(replace(self._baseline_history, promise_phrases=tuple(map(str, promises))))
        if broken := select_results(evaluation.results, PromiseState.BROKEN):
            is_wrong = broken[0].promise in {BE_RIGHT_PHRASE, *WRITE_PROMISE_PHRASES}
            advice = "ask only for what holds without faults: change expect=, rate= or the promises"
            raise (ApplicationError if is_wrong else InconclusiveError)(
                append_advice(f"without any fault, {describe_broken_promises(broken)}", *broken[0].advice, advice)
            )

    def _run_fault_scenario(
        self, row: ScenarioRow, promises: Sequence[Promise], upgrade: Upgrade | None, hit_actors: Sequence[str] = ()
    ) -> WorkloadEvaluation:
        context, deployment = self._context, self._deployment
        deployment.await_replicas(0.0)  # refreshes the Serve status
        named_target = row.target
        row = replace(row.aim_at_actor(), target=named_target.resolved(context.machines))
        service = ServiceUnderTest(self._session, deployment, self._request_mix, self._write_verifier)
        scenario = ServiceScenario(service, row, promises, upgrade, named_target)
        status, counts = deployment.status, deployment.count_replicas_by_deployment()
        hit_replicas = count_max_replicas_per_node(counts, scenario.targets)
        if row.faults.hits_one_actor:  # it spares the other replicas on its node
            hit_replicas = Counter(
                name for name in hit_replicas if Component(DEPLOYMENT_KIND, name).is_actor(row.actor)
            )
        crowded = [name for name, nodes in counts.items() if len(nodes) == 1 < nodes.total()]
        self._last_scenario_failed = True
        evaluation = scenario.run(self._baseline_history if scenario.targets or upgrade else None)
        self._last_scenario_failed = bool(evaluation.violations)
        for stats in evaluation.workload_stats:
            figures = list_service_figures(stats, evaluation)
            context.rows.add_injection(scenario.targets, (stats.begin, stats.end), evaluation.results, figures)
        # A single point of failure explains a backlog of requests, so the lab's capacity is then no excuse.
        is_explained = scenario.was_redeployed or hit_actors or status.find_single_points_of_failure(hit_replicas)
        # So does a replica that stays in service without its child processes.
        may_be_congested = scenario.targets and not is_explained and not scenario.kills_children
        if may_be_congested and (congestion := describe_congestion(evaluation, self._request_mix.rate)):
            raise InconclusiveError(AdvisedMessage(congestion, appendix=evaluation.format_latency()))
        advice = []
        if broken := select_results(evaluation.results, PromiseState.BROKEN):
            advice = Diagnosis(
                row,
                [result.promise for result in broken],
                status,
                hit_replicas,
                scenario.replaced_deployments,
                scenario.query_actor_fates(),
                has_lost_requests=any(stats.lost for stats in evaluation.workload_stats),
                was_redeployed=scenario.was_redeployed,
                starved_replicas=scenario.query_starved_replicas(),
                crowded_deployments=crowded,
            ).advise()
        scenario.runner.raise_unless_passed(evaluation, *advice)
        deployment.staged_application.check_shared_directory_was_used(row.faults)
        return evaluation
