"""Record when each node runs Ray tasks or actors.

The data comes from sampling each node's process table, so the application does not have to be modified.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from sage_lab import Lab
from sage_results.recording.events import Event
from SageLibrary.ray_processes import NON_APPLICATION_TITLE_PATTERN
from SageLibrary.waiting import scale_seconds
from SageLibrary.work.driver import Driver
from SageLibrary.work.running import parse_node_events

SAMPLER_SCRIPT = Path(__file__).parents[1] / "on_node/activity.py"
SAMPLER_STOP_TIMEOUT_SECONDS = 5.0
TimeSpan = tuple[float, float]


@dataclass(frozen=True)
class NodeActivity:
    """The time spans during which each node ran Ray tasks or actors.

    Times are on the local monotonic clock. A span that has not finished ends at infinity.
    """

    busy_spans_by_node: Mapping[str, Sequence[TimeSpan]]

    @classmethod
    def from_events(cls, events_by_node: Mapping[str, Iterable[Event]]) -> Self:
        spans_by_node: dict[str, list[TimeSpan]] = {node: [] for node in events_by_node}
        for node, node_events in events_by_node.items():
            for event in node_events:
                if event.name == "busy":
                    spans_by_node[node].append((event.at, math.inf))
                elif event.name == "idle" and spans_by_node[node]:
                    spans_by_node[node][-1] = (spans_by_node[node][-1][0], event.at)
        return cls(spans_by_node)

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
    """Samples the process tables of the given nodes until ``stop`` is called."""

    def __init__(self, lab: Lab, nodes: Sequence[str]) -> None:
        self._lab = lab

        def start_sampler(node: str) -> Driver:
            return Driver(
                lab,
                lab.node(node).python,
                [SAMPLER_SCRIPT],
                [SAMPLER_SCRIPT.name, NON_APPLICATION_TITLE_PATTERN],
                {"SAGE_SLOWDOWN": f"{scale_seconds(1):g}"},
                workload_count=1,
                node=node,
            )

        with ThreadPoolExecutor() as pool:
            self._samplers = dict(zip(nodes, pool.map(start_sampler, nodes), strict=True))

    def stop(self) -> dict[str, list[Event]]:
        """Stop sampling, and return the recorded events by node name.

        All nodes must be running when this method is called.
        """

        def collect_events(node: str) -> list[Event]:
            return parse_node_events(
                self._lab, node, self._samplers[node].stop_and_wait(scale_seconds(SAMPLER_STOP_TIMEOUT_SECONDS)).output
            )

        with ThreadPoolExecutor() as pool:
            return dict(zip(self._samplers, pool.map(collect_events, self._samplers), strict=True))
