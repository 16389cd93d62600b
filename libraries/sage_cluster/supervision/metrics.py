"""The supervisor's Prometheus metrics, served while ``recovery.metrics_port`` is set."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from sage_cluster.context import ClusterContext
from sage_cluster.errors import ConfigError
from sage_cluster.model import SupervisorView
from sage_cluster.provisioning.differences import is_restart_pending
from sage_cluster.provisioning.releases import ReleaseTracker
from sage_cluster.steps.declared_work import load_declared_workloads
from sage_cluster.supervision.alerts import Event
from sage_cluster.supervision.health import Health, NodeRecord
from sage_cluster.supervision.leadership import Leadership

if TYPE_CHECKING:
    from wsgiref.simple_server import WSGIServer

    from prometheus_client import Metric

NODE_COUNTER_SPECS_BY_ALERT = {
    "incident": ("incidents", "Times that a node was lost."),
    "repaired": ("repairs", "Repairs that succeeded."),
    "repair_failed": ("failed_repairs", "Repairs that failed."),
    "quarantined": ("quarantines", "Times that a node was left to an operator."),
    "damaged": ("damages", "Times that a log monitor, Ray Client server, jobs API or dashboard failed."),
}
JOB_COUNTER_SPECS_BY_ALERT = {
    "job_failed": ("job_failures", "Failed attempts of a declared job."),
    "job_given_up": ("jobs_given_up", "Times that a declared job failed with no retry left."),
}


class MetricsExporter:
    """A Prometheus collector for the supervisor. `prometheus_client` is imported only if metrics are enabled."""

    def __init__(self, context: ClusterContext, leadership: Leadership) -> None:
        self.states_by_node: Mapping[str, SupervisorView] = {}
        self.node_records: Sequence[NodeRecord] = ()
        self._context = context
        self._leadership = leadership
        self._alert_counts: Counter[tuple[str, str]] = Counter()
        self._is_unhealthy_by_application: dict[str, bool] = {}
        self._lock = threading.Lock()
        self._server: WSGIServer | None = None
        self._endpoint: tuple[str, int | None] | None = None
        self._last_listen_error = ""

    def __call__(self, event: Event) -> None:
        with self._lock:
            self._alert_counts[event["event"], event.get("job", event["node"])] += 1
            if name := event.get("application"):
                self._is_unhealthy_by_application[name] = event["event"] == "application_unhealthy"

    def serve(self, host: str, port: int | None) -> None:
        """Serve metrics at the given address, or stop serving if ``port`` is None.

        If the port cannot be opened, the next call tries again. The same error is written to the journal only once.
        """
        if (host, port) == self._endpoint:
            return
        self.stop()
        try:
            if port:
                from prometheus_client import CollectorRegistry, ProcessCollector, start_http_server  # noqa: PLC0415

                registry = CollectorRegistry()
                registry.register(self)
                ProcessCollector(registry=registry)
                self._server, _ = start_http_server(port, host, registry)
        except OSError as error:
            problem = f"{host}:{port} cannot be used: {error.strerror}; change recovery.metrics_port or metrics_host"
            if problem != self._last_listen_error:
                self._last_listen_error = problem
                self._context.journal.record("supervisor error", part="metrics", error=problem)
            return
        self._endpoint, self._last_listen_error = (host, port), ""

    def stop(self) -> None:
        server, self._server, self._endpoint = self._server, None, None
        if server:
            server.shutdown()
            server.server_close()

    def collect(self) -> Iterator[Metric]:
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily  # noqa: PLC0415

        is_leader, is_paused, states = self._leadership.is_leader, self._leadership.is_paused, self.states_by_node
        yield GaugeMetricFamily("sage_cluster_supervisor_leader", "1 if this supervisor repairs, else 0.", is_leader)
        yield GaugeMetricFamily("sage_cluster_repairs_paused", "1 between pause and resume, else 0.", is_paused)
        gauge = GaugeMetricFamily("sage_cluster_node_state", "1 for the state of a node.", labels=["node", "state"])
        for node, node_status in states.items():
            for state in Health:
                gauge.add_metric([node, state.value], node_status["state"] == state.value)
        yield gauge
        disks = GaugeMetricFamily(
            "sage_cluster_disk_used_ratio", "The used share of a disk that Ray writes to.", labels=["node", "directory"]
        )
        for record in self.node_records:
            for directory, percent in (heartbeat.get("disks", {}) if (heartbeat := record.heartbeat) else {}).items():
                disks.add_metric([record.name, directory], percent / 100)
        yield disks
        yield from self._collect_releases()
        with self._lock:
            alert_counts, is_unhealthy = self._alert_counts.copy(), self._is_unhealthy_by_application.copy()
        applications = GaugeMetricFamily(
            "sage_cluster_application_unhealthy", "1 while a declared application is unhealthy.", labels=["application"]
        )
        for name in self._get_application_names():
            applications.add_metric([name], is_unhealthy.get(name, False))
        yield applications
        for label, counter_specs, label_values in (
            ("node", NODE_COUNTER_SPECS_BY_ALERT, states),
            ("job_name", JOB_COUNTER_SPECS_BY_ALERT, self._get_job_names()),
        ):
            for event, (name, help_text) in counter_specs.items():
                counter = CounterMetricFamily(f"sage_cluster_{name}", help_text, labels=[label])
                # Counters start at zero, so that rate() sees the first event.
                for label_value in sorted(
                    {
                        *label_values,
                        *(label_value for counted_event, label_value in alert_counts if counted_event == event),
                    }
                ):
                    counter.add_metric([label_value], alert_counts[event, label_value])
                yield counter

    def _collect_releases(self) -> Iterator[Metric]:
        from prometheus_client.core import GaugeMetricFamily  # noqa: PLC0415

        try:
            record = ReleaseTracker(self._context, self._context.config.load(), dry_run=True).record
        except ConfigError:
            return
        cluster = GaugeMetricFamily(
            "sage_cluster_release_info", "The cluster's releases.", labels=["running", "deployed"]
        )
        cluster.add_metric([record.running.default.name, record.deployed.default.name], 1)
        nodes = GaugeMetricFamily(
            "sage_cluster_node_release_differs",
            "1 if a node runs other code than the cluster.",
            labels=["node", "release"],
        )
        is_pending = False
        for node in self.node_records:
            if (heartbeat := node.heartbeat) and (package := heartbeat.get("release")) is not None:
                nodes.add_metric([node.name, package], bool(record) and package not in record.running.default)
                is_pending |= is_restart_pending(record, node.name, package)
        yield from (cluster, nodes)
        yield GaugeMetricFamily(
            "sage_cluster_restart_pending", "1 if a restart would change a node's code.", is_pending
        )

    def _get_job_names(self) -> list[str]:
        try:
            return list(self._context.config.load().work.jobs)
        except ConfigError:
            return []

    def _get_application_names(self) -> list[str]:
        try:
            serve_config = load_declared_workloads(self._context.config)["serve"] or {}
        except ConfigError:
            return []
        return [application.get("name", "default") for application in serve_config.get("applications", ())]
