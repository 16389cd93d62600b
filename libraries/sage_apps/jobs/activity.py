"""Record when each node runs Ray tasks or actors.

The data comes from sampling each node's process table, so the application does not have to be modified.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from sage_apps.driver import Driver
from sage_apps.workloads.running import parse_node_events
from sage_harness.ray_processes import NON_APPLICATION_TITLE_PATTERN
from sage_harness.waiting import scale_seconds
from sage_lab import Lab
from sage_results.recording.events import Event

SAMPLER_SCRIPT = Path(__file__).parents[1] / "on_node/activity.py"
SAMPLER_STOP_TIMEOUT_SECONDS = 5.0
TimeSpan = tuple[float, float]


@dataclass(frozen=True)
class NodeActivity:
    """The time spans during which each node ran Ray tasks or actors.

    Times are on the local monotonic clock. A span that has not finished ends at infinity.
    """

    busy_spans_by_node: Mapping[str, Sequence[TimeSpan]]
    title_events_by_node: Mapping[str, Sequence[Event]] = field(default_factory=dict)

    @classmethod
    def from_events(cls, events_by_node: Mapping[str, Iterable[Event]]) -> Self:
        spans_by_node: dict[str, list[TimeSpan]] = {node: [] for node in events_by_node}
        title_events: dict[str, list[Event]] = {node: [] for node in events_by_node}
        for node, node_events in events_by_node.items():
            for event in node_events:
                if event.name == "busy":
                    spans_by_node[node].append((event.at, math.inf))
                elif event.name == "idle" and spans_by_node[node]:
                    start, end = spans_by_node[node][-1]
                    spans_by_node[node][-1] = (start, min(end, event.at))
                elif event.name == "titles":
                    title_events[node].append(event)
        return cls(spans_by_node, title_events)

    def find_actors_in_a_call(self, nodes: Iterable[str], at: float) -> set[str]:
        """Return the classes of the actors that were running a method or their constructor on these nodes."""
        return {
            title.split(".")[-2]
            for node in nodes
            for event in [one for one in self.title_events_by_node.get(node, ()) if one.at <= at][-1:]
            for title in event.details["titles"].values()
            if "." in title
        }

    @property
    def busy_nodes(self) -> list[str]:
        return [node for node, spans in self.busy_spans_by_node.items() if spans]

    def was_busy(self, nodes: Iterable[str], start_time: float, end_time: float) -> bool:
        """Return whether any of the nodes ran a task or an actor between ``start_time`` and ``end_time``."""
        return any(
            span_start <= end_time and span_end >= start_time
            for node in nodes
            for span_start, span_end in self.busy_spans_by_node.get(node, ())
        )

    def longest_active_seconds(self, end_time: float) -> float:
        """Return the length in seconds of the longest active period of any node.

        A node's active period lasts from the start of its first task or actor to the end of its last, including any
        idle time in between. Time after ``end_time`` is not counted.
        """
        return max(
            (min(spans[-1][1], end_time) - spans[0][0] for spans in self.busy_spans_by_node.values() if spans),
            default=0.0,
        )


class ActivityMonitor:
    """Samples the process tables and training logs of the given nodes until ``stop`` is called."""

    def __init__(self, lab: Lab, ray_directories_by_node: Mapping[str, str]) -> None:
        self._lab, self._ray_directories = lab, ray_directories_by_node
        self._earlier_events: dict[str, list[Event]] = {node: [] for node in ray_directories_by_node}
        nodes = list(ray_directories_by_node)
        with ThreadPoolExecutor() as pool:
            self._samplers = dict(zip(nodes, pool.map(self._start_sampler, nodes), strict=True))

    def restart_dead_samplers(self, nodes: Iterable[str]) -> None:
        """Sample again on those of these running nodes that a fault has rebooted."""
        for node in self._samplers.keys() & set(nodes):
            if not self._samplers[node].poll_progress().is_running:
                self._earlier_events[node] = self._collect_events(node)
                self._samplers[node] = self._start_sampler(node, "rebooted")

    def read_events(self) -> dict[str, list[Event]]:
        """Return the events so far by node name. All nodes must be running."""

        def read(node: str) -> list[Event]:
            return self._parse_events(node, self._samplers[node].read_file("output"))

        with ThreadPoolExecutor() as pool:
            return dict(zip(self._samplers, pool.map(read, self._samplers), strict=True))

    def stop(self) -> dict[str, list[Event]]:
        """Stop sampling, and return the recorded events by node name.

        All nodes must be running when this method is called.
        """
        with ThreadPoolExecutor() as pool:
            return dict(zip(self._samplers, pool.map(self._collect_events, self._samplers), strict=True))

    def _start_sampler(self, node: str, *arguments: str) -> Driver:
        return Driver(
            self._lab,
            self._lab.node(node).python,
            [SAMPLER_SCRIPT, SAMPLER_SCRIPT.with_name("training_logs.py")],
            [SAMPLER_SCRIPT.name, NON_APPLICATION_TITLE_PATTERN, self._ray_directories[node], *arguments],
            {
                "SAGE_SLOWDOWN": f"{scale_seconds(1):g}",
                "_SAGE_OWN_RAY": ""
                if self._lab.node(node).own_ray_directories is None
                else self._ray_directories[node],
            },
            workload_count=1,
            node=node,
        )

    def _collect_events(self, node: str) -> list[Event]:
        result = self._samplers[node].stop_and_wait(scale_seconds(SAMPLER_STOP_TIMEOUT_SECONDS))
        return self._parse_events(node, result.output)

    def _parse_events(self, node: str, output: str) -> list[Event]:
        return self._earlier_events[node] + parse_node_events(self._lab, node, output)
