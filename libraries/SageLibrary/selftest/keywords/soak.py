"""A keyword that injects random faults for a long time and looks for resource leaks."""

from __future__ import annotations

import random
import time
from datetime import timedelta

import psutil
from robot.api import logger
from robot.api.deco import keyword

from sage_harness.seed import choose_seed
from sage_harness.steps.faults import inject_on_nodes
from sage_harness.steps.health import require_supervisor_pid
from sage_harness.steps.members import list_configured_workers
from sage_harness.waiting import wait_for_value
from sage_lab import LabError
from sage_lab.faults import FaultNotEffectiveError, kind_of
from sage_lab.model import SPARE
from sage_results.recording.verdict import InconclusiveError, InfraError
from sage_results.report import trend
from sage_results.report.log import Row, render_table
from SageLibrary.component import Component
from SageLibrary.selftest.stress.long_manager import ClusterManagerSubprocess
from SageLibrary.selftest.stress.model import Action, Operation
from SageLibrary.selftest.stress.random_faults import RandomFault, choose_random_fault
from SageLibrary.selftest.stress.sampling import (
    MIN_SAMPLES,
    MetricTrend,
    compute_metric_trends,
    get_growth_limits,
    sample_resource_usage,
)
from SageLibrary.tags import make_fault_tags

RECOVERY_TIMEOUT = timedelta(minutes=5)
RUNNING_IN_BOTH_VIEWS = ("running", "running")


class SoakKeywords(Component):
    """Soak."""

    @keyword(tags=make_fault_tags("faults at random"))
    def soak_test_should_find_no_leak(self, lasting: timedelta, seed: str = "") -> None:
        """Injects random faults into a running, supervised cluster, and looks for resource leaks.

        ``lasting`` is the duration of the test. A cluster operation runs after each fault. All operations run in one
        long-lived cluster manager process, so that its leaks accumulate and become measurable. Fails if the cluster
        does not recover within five minutes, or if resource usage keeps growing. Threads, file descriptors, connections
        and memory are measured for the manager and the supervisor. Processes and files are counted on the nodes.

        | Soak Test Should Find No Leak | 2 hours | seed=4711 |
        """
        workers = list_configured_workers(self.context)
        rng = random.Random(choose_seed(seed))  # noqa: S311 - must be reproducible, not secret
        usage_samples: list[tuple[float, dict[str, float]]] = []
        log_dir = str(self.context.cluster.config.get("worker.log_dir"))
        table_rows: list[Row] = []
        effective_count = 0
        with ClusterManagerSubprocess(self.context.lab.config_path) as manager:
            monitored_processes = {
                "manager": psutil.Process(manager.pid),
                "supervisor": psutil.Process(require_supervisor_pid(self.context)),
            }
            # The manager keeps one connection per node. Open them now, so that they do not count as growth.
            manager.run_operation(Operation(Action.ADD, SPARE))
            manager.run_operation(Operation(Action.STATUS))
            start_time = time.monotonic()
            try:
                while time.monotonic() - start_time < lasting.total_seconds():
                    fault = choose_random_fault(rng, workers, SPARE)
                    elapsed = time.monotonic() - start_time
                    if reason := kind_of(fault.kind).unsupported_reason(self.context.lab):
                        table_rows.append((f"{elapsed:.0f} s", str(fault), "", f"not possible here: {reason}", ""))
                        continue
                    effective_count += self._inject(fault)
                    outcome = self._run_operation_and_await_recovery(fault, manager)
                    usage_samples.append(
                        (
                            time.monotonic() - start_time,
                            sample_resource_usage(self.context.lab, monitored_processes, log_dir),
                        )
                    )
                    table_rows.append(
                        (
                            f"{elapsed:.0f} s",
                            str(fault),
                            str(fault.next_operation),
                            outcome,
                            f"{usage_samples[-1][0] - elapsed:.1f} s",
                        )
                    )
                    logger.console(
                        f"  {elapsed:5.0f} s  {fault}; {fault.next_operation}: {outcome}, "
                        f"{usage_samples[-1][0] - elapsed:.1f} s"
                    )
            finally:
                headers = ("at", "fault", "then", "which", "recovered after")
                logger.info(render_table(headers, table_rows), html=True)
        resource_trends = compute_metric_trends(usage_samples, get_growth_limits(monitored_processes))
        self._log_resource_trends(resource_trends, usage_samples)
        if leak_descriptions := [
            f"{resource_trend.name} rose by {resource_trend.estimated_increase:.1f}"
            for resource_trend in resource_trends
            if resource_trend.exceeds_limit
        ]:
            raise AssertionError(
                f"in {lasting} with {len(usage_samples)} faults {'; '.join(leak_descriptions)}, should not grow"
            )
        if effective_count < MIN_SAMPLES:
            raise InconclusiveError(
                f"the faults that had an effect were {effective_count}, should be {MIN_SAMPLES} or more: soak longer"
            )

    def _inject(self, fault: RandomFault) -> bool:
        """Inject and remove a fault, and return whether it had an effect."""
        try:
            with inject_on_nodes(
                self.context, fault.kind, fault.targets, timedelta(seconds=fault.duration_seconds), {}
            ):
                time.sleep(fault.duration_seconds)
        except FaultNotEffectiveError as error:
            logger.warn(f"{fault} had no effect: {error}")
            return False
        except LabError as error:
            raise InfraError(f"{fault}: {error}") from error
        return True

    def _run_operation_and_await_recovery(self, fault: RandomFault, manager: ClusterManagerSubprocess) -> str:
        """Run the operation that follows a fault, wait until all nodes run, and return "succeeded" or "failed"."""
        outcome = manager.run_operation(fault.next_operation)
        if not outcome.success:
            logger.info(f"{fault.next_operation} after {fault}: {outcome.error}")
        wait_for_value(
            "the unhealthy nodes (status, supervisor's view)", self._find_unhealthy_nodes, {}, RECOVERY_TIMEOUT
        )
        return "succeeded" if outcome.success else "failed"

    def _find_unhealthy_nodes(self) -> dict[str, str]:
        """Map each unhealthy node to a string with two reports of its state, such as "running, lost".

        The first state comes from the cluster status. The second comes from the supervisor, and may be out of date.
        """
        status = self.context.cluster.status_cluster()
        supervisor_states = {
            name: supervisor_view["state"] for name, supervisor_view in self.context.supervision.states().items()
        }
        state_pairs = {node.name: (node.state.value, supervisor_states.get(node.name)) for node in status.nodes}
        return {
            name: f"{state}, {supervisor_view}"
            for name, (state, supervisor_view) in state_pairs.items()
            if (state, supervisor_view) != RUNNING_IN_BOTH_VIEWS
        }

    @staticmethod
    def _log_resource_trends(
        resource_trends: list[MetricTrend], usage_samples: list[tuple[float, dict[str, float]]]
    ) -> None:
        table_rows: list[Row] = []
        for resource_trend in resource_trends:
            formatted_values = (
                f"{value:g}"
                for value in (
                    resource_trend.first_value,
                    resource_trend.last_value,
                    resource_trend.min_value,
                    resource_trend.max_value,
                )
            )
            verdict = "GREW" if resource_trend.exceeds_limit else "did not grow"
            table_rows.append(
                (
                    resource_trend.name,
                    *formatted_values,
                    f"{resource_trend.estimated_increase:+.1f}",
                    f"{resource_trend.allowed_increase:.1f}",
                    verdict,
                )
            )
        headers = ("", "first", "last", "least", "most", "rise by the slope", "allowed", "verdict")
        logger.info(f"judged without the warm-up: {render_table(headers, table_rows)}", html=True)
        for name in usage_samples[0][1]:
            chart = trend.TrendChart.from_points(
                name, [(f"{elapsed:.0f} s", values[name]) for elapsed, values in usage_samples], ""
            )
            logger.info(name + trend.render_chart(chart), html=True)
