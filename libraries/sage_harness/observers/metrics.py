"""The Prometheus metrics that Ray exports on each node."""

from __future__ import annotations

import difflib
import http.client
from collections.abc import Iterable, Iterator

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from sage_harness.ray_processes import read_raylet_option
from sage_harness.vocabulary.metric import Metric
from sage_harness.waiting import scale_seconds
from sage_lab.providers import Machine

SCRAPE_TIMEOUT_SECONDS = 5.0


def scrape_metrics(node: Machine, ray_directory: str, token: str = "") -> list[Sample]:
    """Fetch all Prometheus samples from a node. Return an empty list if Ray does not respond there.

    The calling thread must have entered the lab's network namespace. Since Ray 2.61, a cluster with authentication
    requires ``token`` for metrics too.
    """
    port = read_raylet_option(node, "metrics-export-port")
    if not port.isdigit() or not int(port):  # the agent chose a port and wrote it to a file
        port_file = f"{ray_directory}/session_latest/metrics_export_port_{read_raylet_option(node, 'node_id')}"
        port = node.run(["cat", port_file]).stdout.strip()
    if not port.isdigit():
        return []
    connection = http.client.HTTPConnection(
        node.cluster_address, int(port), timeout=scale_seconds(SCRAPE_TIMEOUT_SECONDS)
    )
    try:
        connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"} if token else {})
        return list(parse_samples(connection.getresponse().read().decode(errors="replace")))
    except (OSError, http.client.HTTPException, ValueError):
        return []
    finally:
        connection.close()


def parse_samples(text: str) -> Iterator[Sample]:
    """Parse text in the Prometheus exposition format, and return an iterator over its samples."""
    return (sample for family in text_string_to_metric_families(text) for sample in family.samples)


def sum_metric(metric: Metric, samples: Iterable[Sample]) -> float | str:
    """Return the sum of the samples that match a metric's name and labels.

    If no sample matches, return an explanatory message, so that a missing metric is not mistaken for zero.
    """
    samples = list(samples)
    samples_with_same_name = [sample for sample in samples if sample.name == metric.name]
    if matching_values := [
        sample.value for sample in samples_with_same_name if metric.labels.items() <= sample.labels.items()
    ]:
        return sum(matching_values)
    if samples_with_same_name:
        available_label_texts = {
            f'{name}="{candidate.labels.get(name, "")}"'
            for candidate in samples_with_same_name
            for name in metric.labels
        }
        return f"absent with these labels; it has {', '.join(sorted(available_label_texts)[:8])}"
    similar_names = difflib.get_close_matches(metric.name, {sample.name for sample in samples}, n=1)
    return f"absent; the nearest name is {similar_names[0]}" if similar_names else "absent"
