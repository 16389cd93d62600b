"""Keywords for an application's packages, backing services, worker resources, logs and metrics."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import cache
from typing import Any

from robot.api import logger
from robot.api.deco import keyword

from sage_apps.dependencies.definition import Dependency, create_dependency
from sage_apps.spec.sources import resolve_requirements, split_comma_separated
from sage_apps.staging.packages import install_requirements
from sage_apps.staging.staging import list_cluster_nodes
from sage_cli.sizes import parse_size
from sage_harness.observers.metrics import scrape_metrics, sum_metric
from sage_harness.steps.worker_settings import override_worker_settings
from sage_harness.vocabulary.checks import with_argument_check
from sage_harness.vocabulary.metric import Comparison, Metric
from sage_harness.vocabulary.node_name import NodeName
from sage_harness.vocabulary.target import NoSuchNodeError, Target
from sage_harness.waiting import wait_until
from sage_lab.model import SPARE
from sage_lab.providers import Machine
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.component import ApplicationComponent
from SageLibrary.tags import CHECK_TAG

EVERY_NODE = Target("every node")
SPARE_NODE = NodeName(SPARE)
DEPENDENCY_START_TIMEOUT = timedelta(minutes=1)
LOG_SEARCH_TIMEOUT = timedelta(seconds=10)
METRIC_WAIT_TIMEOUT = timedelta(seconds=30)


def _parse_requirements(arguments: Mapping[str, Any]) -> tuple[str, ...]:
    if not (entries := [entry for cell in arguments["requirements"] for entry in split_comma_separated(cell)]):
        raise ValueError("no requirement is named; name packages or requirements files")
    return resolve_requirements(entries)


def _parse_worker_settings(arguments: Mapping[str, Any]) -> dict[str, object]:
    settings = {"num_cpus": arguments["cpus"], "num_gpus": arguments["gpus"]}
    if negative_counts := [count for count in settings.values() if count is not None and count < 0]:
        raise ValueError(f"a worker cannot have {negative_counts[0]} CPUs or GPUs; give a whole number from 0")
    label_partitions = [label.partition("=") for label in split_comma_separated(arguments["labels"])]
    if labels_without_value := [name for name, equals_sign, _ in label_partitions if not equals_sign]:
        raise ValueError(f"the label '{labels_without_value[0]}' has no value; write labels=zone=east, disk=fast")
    settings["labels"] = {name.strip(): value.strip() for name, _, value in label_partitions} or None
    settings["memory"] = parse_size(arguments["memory"]) if arguments["memory"] else None
    if not (given_settings := {key: value for key, value in settings.items() if value is not None}):
        raise ValueError("nothing is declared; give cpus=, gpus=, memory= or labels=")
    return given_settings


def _check_dependency_arguments(arguments: Mapping[str, Any]) -> Dependency:
    return create_dependency(*(arguments[name] for name in ("name", "command", "port", "init")))


def _check_text_is_not_empty(arguments: Mapping[str, Any]) -> None:
    if not arguments["text"].strip():
        raise ValueError("the text is empty, and every log would contain it")


class ApplicationKeywords(ApplicationComponent):
    """Requirements, resources, logs and metrics."""

    @keyword
    @with_argument_check(_parse_requirements)
    def install_requirements(self, *requirements: str) -> None:
        """Installs Python packages, named directly or in requirements files, on every node until the suite ends.

        The packages and their dependencies are downloaded and cached on this machine. New ones restart a running
        cluster. Fails if the packages cannot be resolved, or if they conflict with the Ray version on the nodes.

        | Install Requirements | etl/requirements.txt | ray[serve] |
        """
        install_requirements(self.session, _parse_requirements({"requirements": requirements}))

    @keyword
    @with_argument_check(_check_dependency_arguments)
    def start_dependency(
        self,
        name: str,
        *,
        command: str = "",
        port: int | None = None,
        init: str = "",
        node: NodeName = SPARE_NODE,
        timeout: timedelta = DEPENDENCY_START_TIMEOUT,
    ) -> None:
        """Runs a server on a spare node until the test ends. In a suite setup, the server runs until the suite ends.

        ``postgresql`` and ``redis`` are built in; any other server needs a shell ``command`` and its ``port``. Fails if
        the program is missing or the port is not ready within ``timeout``. Jobs and services that start later get the
        server's address in environment variables such as ``REDIS_HOST``, ``REDIS_PORT`` and ``REDIS_URL``. To inject a
        fault into the server, use a target such as ``dependency redis``. If a fault kills the server, the server is
        restarted and keeps its data.

        | Start Dependency | postgresql | init=orders/schema.sql |
        | Start Dependency | cache | command=memcached -l $HOST -p $PORT | port=11211 |
        """
        self.session.dependencies.start(create_dependency(name, command, port, init), node, timeout)

    @keyword
    @with_argument_check(_parse_worker_settings)
    def set_worker_resources_and_labels(
        self, worker: NodeName, *, cpus: int | None = None, gpus: int | None = None, memory: str = "", labels: str = ""
    ) -> None:
        """Sets a worker's Ray resources and labels for the current test, or for the suite if used in a suite setup.

        Resources are logical: a GPU needs no hardware. If the cluster is running, the worker is restarted. Fails if the
        node is not a configured worker or the restart fails. Faults can then target ``a node with a GPU`` or
        ``a node with label zone=east``.

        | Set Worker Resources And Labels | worker-2 | cpus=2 | gpus=1 | memory=1.5 GiB | labels=zone=east, disk=ssd |
        """
        settings = _parse_worker_settings({"cpus": cpus, "gpus": gpus, "memory": memory, "labels": labels})
        override_worker_settings(self.context, worker, settings)

    @keyword(tags=[CHECK_TAG])
    @with_argument_check(_check_text_is_not_empty)
    def log_should_contain(
        self, text: str, *, target: Target = EVERY_NODE, within: timedelta = LOG_SEARCH_TIMEOUT
    ) -> None:
        """Waits until ``text`` appears in a log. Fails after ``within``.

        Searches the job's output and, on the ``target`` nodes, the logs of Ray, tasks, actors and replicas. Lines
        written before the last job or service started are ignored.

        | Log Should Contain | resumed from checkpoint | within=30 s |
        """
        log_offsets, find_nodes = self.session.logs, self._make_node_finder(target)

        def find_first_match() -> str:
            matches = (
                (node.name, log_offsets.search_new_lines(node, self.context.ray_directory(node.name), text))
                for node in find_nodes()
            )
            return next((f"{name}, {line}" for name, line in matches if line), "absent")

        wait_until(
            f"a log line with '{text}'",
            find_first_match,
            lambda first_match: first_match != "absent",
            within,
            f"on {target}",
            retry_on=(NoSuchNodeError,),
        )

    @keyword(tags=[CHECK_TAG])
    def metric_should_be(
        self,
        metric: Metric,
        comparison: Comparison,
        *,
        target: Target = EVERY_NODE,
        within: timedelta = METRIC_WAIT_TIMEOUT,
    ) -> None:
        """Waits until a Prometheus metric of Ray or your application satisfies ``comparison``. Fails after ``within``.

        The value is the sum of all matching samples on the ``target`` nodes; a metric without samples never passes. Ray
        publishes new values about every 10 seconds.

        | Metric Should Be | ray_serve_num_http_requests_total{route="/price"} | at least 10 | within=30 s |
        """
        if self.session.warm and self.session.warm.has_reused_serve and str(metric).startswith("ray_serve_"):
            raise InconclusiveError(
                f"Serve was kept warm, so {metric} may count earlier services too; check it without KEEP_LAB"
            )
        find_nodes, cluster = self._make_node_finder(target), self.context.cluster
        token = cluster.head.token() if cluster.config.get("cluster.auth_token_path") else ""

        def read_metric() -> float | str:
            samples_per_node = (
                scrape_metrics(node, self.context.ray_directory(node.name), token) for node in find_nodes()
            )
            return sum_metric(metric, (sample for node_samples in samples_per_node for sample in node_samples))

        def satisfies_comparison(metric_value: float | str) -> bool:
            return not isinstance(metric_value, str) and comparison.is_satisfied_by(metric_value)

        value = wait_until(
            f"the metric {metric}",
            read_metric,
            satisfies_comparison,
            within,
            str(comparison),
            retry_on=(NoSuchNodeError,),
        )
        logger.info(f"{metric} is {value}")

    def _make_node_finder(self, target: Target) -> Callable[[], list[Machine]]:
        """Return a function that lists the target's cluster nodes, except those that are powered off or frozen.

        The function raises NoSuchNodeError until the target matches, and keeps to the first match.
        """
        find_names = cache(lambda: target.nodes(self.context.machines))
        return lambda: [
            node
            for node in list_cluster_nodes(self.context)
            if node.name in find_names() and node.health().state == "running"
        ]
