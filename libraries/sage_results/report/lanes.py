"""Lays out a test's timeline chart, which has one horizontal lane for each node.

A lane shows the node's states and faults, and when each fault was detected and repaired. Positions are percentages of
the lane's width. The template ``timeline.html.j2`` draws the chart.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

from sage_results.recording.figures import RUNNING_STATE, FaultTimings, measure_fault_timings
from sage_results.recording.progress import FINAL_PROGRESS_PATTERN, is_progress_message
from sage_results.recording.recording import UNSUPERVISED_STATE, Observation, Recording
from sage_results.recording.work import WorkloadStatistics
from sage_results.report import wording
from sage_results.report.colours import classify_node_state
from sage_results.report.frame import render_template
from sage_results.report.latency_chart import LatencyChart, build_latency_chart

TICK_INTERVALS_SECONDS = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1200, 3600)
MAX_TICKS = 6
REMOVED_NODE_STATES = ("removed", "drained")


@dataclass(frozen=True)
class TimeAxis:
    """Maps monotonic times between ``start_time`` and ``end_time`` to percentages of a lane's width."""

    start_time: float
    end_time: float
    offset: float = 0.0
    """The seconds from the start of the test to ``start_time``."""

    def get_position_percent(self, timestamp: float) -> float:
        """Return the position of a time on the axis, clamped to the visible range."""
        return 100 * min(max((timestamp - self.start_time) / max(self.end_time - self.start_time, 0.001), 0.0), 1.0)

    def format_elapsed_time(self, timestamp: float) -> str:
        """Format a monotonic time as the number of seconds since the start of the test."""
        return wording.format_elapsed_seconds(timestamp, self.start_time - self.offset)

    @property
    def ticks(self) -> list[tuple[float, str]]:
        """Return the (position, label) of each tick on the time axis. Ticks are placed at round times."""
        span_seconds = self.end_time - self.start_time
        tick_interval = next(
            (tick_interval for tick_interval in TICK_INTERVALS_SECONDS if span_seconds / tick_interval <= MAX_TICKS),
            span_seconds / MAX_TICKS,
        )
        first, last = math.ceil(self.offset / tick_interval), int((self.offset + span_seconds) / tick_interval + 1e-9)
        tick_times = [tick_index * tick_interval for tick_index in range(first, last + 1)]
        return [
            (self.get_position_percent(self.start_time - self.offset + tick_seconds), f"{tick_seconds:g} s")
            for tick_seconds in tick_times
        ]


@dataclass(frozen=True)
class TimeSpanBar:
    """A horizontal bar that shows a time span in the chart. ``kind`` sets its colour."""

    left: float
    width: float
    label: str
    tooltip: str
    kind: str = ""


@dataclass(frozen=True)
class NodeLane:
    """The row of the timeline chart that shows one node's states and faults.

    ``event_markers`` marks events such as a fault's detection and repair, each as (kind, position, tooltip). ``steps``
    shows the progress of operations on the node, and is drawn on top of the states.
    """

    node: str
    states: list[TimeSpanBar]
    faults: list[TimeSpanBar]
    event_markers: list[tuple[str, float, str]]
    steps: list[TimeSpanBar]


@dataclass(frozen=True)
class ThroughputChart:
    """An area chart that shows how many answers a workload received per second.

    ``areas`` has one polygon for each run of the workload, with coordinates as percentages of the chart's width and
    height. ``max_rate`` is the highest rate. ``stalls`` marks the longest wait for an answer in each run.
    """

    name: str
    areas: list[list[tuple[float, float]]]
    max_rate: int
    stalls: list[TimeSpanBar]


@dataclass(frozen=True)
class TimelineLayout:
    """The layout of a complete timeline chart.

    ``marks`` holds the (position, tooltip) of each cluster-wide event. ``states`` maps each node state to its colour
    category, for the legend.
    """

    title: str
    axis: TimeAxis
    operations: list[TimeSpanBar]
    lanes: list[NodeLane]
    marks: list[tuple[float, str]]
    states: dict[str, str]
    faults: Sequence[FaultTimings]
    throughput_charts: list[ThroughputChart]
    latency_chart: LatencyChart | None = None
    fault_bands: Sequence[TimeSpanBar] = ()

    @property
    def marker_kinds(self) -> list[str]:
        return list(dict.fromkeys(kind for lane in self.lanes for kind, _, _ in lane.event_markers))


def render_timeline(recording: Recording, title: str = "States of the nodes over time") -> str:
    """Render a timeline chart as HTML and CSS for Robot's log. Return an empty string if there is nothing to draw."""
    layout = compute_timeline_layout(recording, title)
    return render_template("timeline_in_log", timeline=layout) if layout else ""


def compute_period_layout(
    recording: Recording, title: str, fault_timings: Sequence[FaultTimings], begin: float, end: float
) -> TimelineLayout | None:
    """Lay out only the period between two monotonic times, with a service's latency and errors above the nodes."""
    axis = TimeAxis(begin, end, begin - recording.begin)
    timings = [one for one in fault_timings if one.fault.injected <= end and (one.fault.healed or end) >= begin]
    workloads = [one for one in recording.work if one.begin < end and one.end > begin]

    def keep_visible(bars: list[TimeSpanBar]) -> list[TimeSpanBar]:
        return [bar for bar in bars if bar.width]

    lanes = [
        replace(lane, states=keep_visible(lane.states), steps=keep_visible(lane.steps))
        for lane in (_build_lane(node, recording, timings, axis) for node in recording.nodes)
        if lane.faults or not _is_node_absent(lane)
    ]
    if not lanes and not workloads:
        return None
    if workloads:  # the requests need the room of the nodes on which nothing happened
        lanes = [lane for lane in lanes if lane.faults or any(bar.label != RUNNING_STATE for bar in lane.states)]
    bands = [
        replace(_build_fault_bar(one, axis), label=f"{one.fault.kind} on {', '.join(one.fault.targets)}")
        for one in timings
    ]
    states = {bar.label: bar.kind for lane in lanes for bar in lane.states}
    throughput = [replace(chart, name="answers/s") for chart in _build_throughput_charts(workloads, axis)]
    latency = build_latency_chart(workloads, axis.get_position_percent, axis.format_elapsed_time)
    return TimelineLayout(title, axis, [], lanes, [], states, timings, throughput, latency, bands)


def compute_timeline_layout(
    recording: Recording, title: str, fault_timings: Sequence[FaultTimings] | None = None
) -> TimelineLayout | None:
    """Compute the layout of a timeline chart. Return None if the recording has no nodes or workloads.

    If ``fault_timings`` is not given, the timings are computed from the recording.
    """
    axis = TimeAxis(recording.begin, recording.end)
    fault_timings = measure_fault_timings(recording) if fault_timings is None else fault_timings
    all_lanes = (_build_lane(node, recording, fault_timings, axis) for node in recording.nodes)
    lanes = [lane for lane in all_lanes if lane.steps or lane.faults or not _is_node_absent(lane)]
    if not lanes and not recording.work:
        return None
    operation_bars = [
        _build_bar(
            axis,
            operation.begin,
            recording.end if operation.end is None else operation.end,
            operation.name,
            operation.name,
        )
        for operation in recording.operations
    ]
    category_by_state = {bar.label: bar.kind for lane in lanes for bar in lane.states}
    event_markers = [
        (axis.get_position_percent(mark.at), f"{mark.text}, at {axis.format_elapsed_time(mark.at)}")
        for mark in recording.marks
    ]
    return TimelineLayout(
        title,
        axis,
        operation_bars,
        lanes,
        event_markers,
        category_by_state,
        fault_timings,
        _build_throughput_charts(recording.work, axis),
    )


def _build_lane(node: str, recording: Recording, fault_timings: Sequence[FaultTimings], axis: TimeAxis) -> NodeLane:
    node_fault_timings = [timings for timings in fault_timings if node in timings.nodes]
    state_changes = _merge_node_observations(node, recording)
    state_end_times = [*(observation.at for observation, _ in state_changes), recording.end][1:]
    state_bars = [
        _build_bar(
            axis,
            observation.at,
            end_time,
            wording.format_state(observation.state) or "not observed",
            f"{node}: {description}",
            _get_state_category(observation.state),
        )
        for (observation, description), end_time in zip(state_changes, state_end_times, strict=True)
    ]
    step_bars = _build_step_bars(node, recording, axis)
    if not node_fault_timings and all(observation.state == UNSUPERVISED_STATE for observation, _ in state_changes):
        state_bars = []  # the controller, for example, has steps but no state
    event_markers = [marker for timings in node_fault_timings for marker in _build_event_markers(timings, node, axis)]
    return NodeLane(
        node, state_bars, [_build_fault_bar(timings, axis) for timings in node_fault_timings], event_markers, step_bars
    )


def _is_node_absent(lane: NodeLane) -> bool:
    """Return whether the node in a timeline row was never observed, or left the cluster before the recording began."""
    return all(bar.label in REMOVED_NODE_STATES for bar in lane.states)


def _build_step_bars(node: str, recording: Recording, axis: TimeAxis) -> list[TimeSpanBar]:
    """Build a timeline bar for each step that a cluster operation performed on a node.

    A bar ends at the next message about the node or at the end of the operation, whichever comes first.
    """
    node_observations = [observation for observation in recording.observations if observation.node == node]
    bars = []
    for step_observation, next_observation_time in zip(
        node_observations, [*(observation.at for observation in node_observations), recording.end][1:], strict=True
    ):
        if not is_progress_message(step_observation.state, node):
            continue
        end_time = _find_operation_end_time(step_observation.at, recording)
        if end_time is None:
            end_time = (
                step_observation.at
                if FINAL_PROGRESS_PATTERN.fullmatch(step_observation.state) or step_observation is node_observations[-1]
                else next_observation_time
            )
        colour_category = "bad" if step_observation.state.endswith(" failed") else "step"
        bars.append(
            _build_bar(
                axis,
                step_observation.at,
                min(end_time, next_observation_time),
                step_observation.state,
                f"{node}: {step_observation.state}",
                colour_category,
            )
        )
    return bars


def _find_operation_end_time(timestamp: float, recording: Recording) -> float | None:
    """Return the end time of the operation that was running at ``timestamp``, or None if none was running."""
    operation_time_spans = (
        (operation.begin, recording.end if operation.end is None else operation.end)
        for operation in recording.operations
    )
    return next(
        (end_time for start_time, end_time in operation_time_spans if start_time <= timestamp <= end_time), None
    )


def _build_throughput_charts(workloads: Sequence[WorkloadStatistics], axis: TimeAxis) -> list[ThroughputChart]:
    charts = []
    for name in dict.fromkeys(workload.name for workload in workloads):
        workload_runs = [workload for workload in workloads if workload.name == name]
        max_rate = max((rate for workload in workload_runs for rate in workload.rates), default=0)
        stall_bars = [_build_stall_bar(workload, axis) for workload in workload_runs if workload.stall]
        charts.append(
            ThroughputChart(
                name,
                [_compute_throughput_polygon(workload, max(max_rate, 1), axis) for workload in workload_runs],
                max_rate,
                stall_bars,
            )
        )
    return charts


def _build_stall_bar(workload: WorkloadStatistics, axis: TimeAxis) -> TimeSpanBar:
    duration_text = wording.format_seconds(workload.stall)
    return _build_bar(
        axis,
        workload.stalled,
        workload.stalled + workload.stall,
        duration_text,
        f"{workload.name}: longest stall {duration_text}",
    )


def _compute_throughput_polygon(
    workload: WorkloadStatistics, max_rate: int, axis: TimeAxis
) -> list[tuple[float, float]]:
    """Return the vertices of the polygon that shows a workload's answers per second.

    The outline is a step curve, because each rate covers a whole second.
    """
    vertices = [(axis.get_position_percent(workload.begin), 100.0)]
    for elapsed_seconds, rate in enumerate(workload.rates):
        y_percent = 100 - 100 * rate / max_rate
        vertices += [
            (axis.get_position_percent(workload.begin + elapsed_seconds), y_percent),
            (axis.get_position_percent(workload.begin + elapsed_seconds + 1), y_percent),
        ]
    return [*vertices, (vertices[-1][0], 100.0)]


def _merge_node_observations(node: str, recording: Recording) -> list[tuple[Observation, str]]:
    """Merge a node's state changes from all sources, and return (observation, tooltip text) pairs in time order.

    The sources are the tests' own status polls, the supervisor and Ray. The tests poll only occasionally, while the
    supervisor and Ray report every change.
    """
    labelled_observations = [
        (observation, wording.format_state(observation.state))
        for observation in recording.observations
        if not is_progress_message(observation.state, node)
    ]
    for observer, observations in (("the supervisor", recording.supervisor_view), ("Ray", recording.ray)):
        labelled_observations += [
            (reported_observation, f"{observer} says {wording.format_state(reported_observation.state)}")
            for reported_observation in observations
            if reported_observation.state != UNSUPERVISED_STATE
        ]
    labelled_state_changes = [(Observation(node, UNSUPERVISED_STATE, recording.begin), "not observed")]
    for observation, label in sorted(
        (pair for pair in labelled_observations if pair[0].node == node), key=lambda pair: pair[0].at
    ):
        if labelled_state_changes[-1][0].at == observation.at:
            labelled_state_changes.pop()
        if not labelled_state_changes or labelled_state_changes[-1][0].state != observation.state:
            labelled_state_changes.append((observation, label))
    return labelled_state_changes


def _get_state_category(state: str) -> str:
    return "none" if state == UNSUPERVISED_STATE else classify_node_state(state)


def _build_bar(
    axis: TimeAxis, start_time: float, end_time: float, label: str, tooltip: str, colour_category: str = ""
) -> TimeSpanBar:
    left_percent = axis.get_position_percent(start_time)
    return TimeSpanBar(
        left_percent,
        axis.get_position_percent(end_time) - left_percent,
        label,
        f"{tooltip}, {axis.format_elapsed_time(start_time)} to {axis.format_elapsed_time(end_time)}",
        colour_category,
    )


def _build_fault_bar(timings: FaultTimings, axis: TimeAxis) -> TimeSpanBar:
    fault = timings.fault
    tooltip = f"{fault.kind} on {', '.join(fault.targets)}{' (no effect)' * fault.ineffective}"
    return _build_bar(
        axis, fault.injected, axis.end_time if fault.healed is None else fault.healed, str(timings.number), tooltip
    )


def _build_event_markers(timings: FaultTimings, node: str, axis: TimeAxis) -> list[tuple[str, float, str]]:
    injection_time, node_timings = timings.fault.get_injection_time(node), timings.nodes[node]
    kind_delay_pairs = (
        ("detected", node_timings.noticed),
        ("decided", node_timings.decided),
        ("repaired", node_timings.repaired),
        ("quarantined", node_timings.quarantined),
    )
    return [
        (
            kind,
            axis.get_position_percent(injection_time + delay_seconds),
            f"fault {timings.number} {kind} after {wording.format_seconds(delay_seconds)}",
        )
        for kind, delay_seconds in kind_delay_pairs
        if delay_seconds is not None
        and injection_time + delay_seconds >= axis.start_time
        and not (axis.offset and injection_time + delay_seconds > axis.end_time)
    ]
