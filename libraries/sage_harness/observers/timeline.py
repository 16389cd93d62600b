"""Record how each node's state changes during a test run, for the report and the Robot log."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

from sage_harness.redaction import redact
from sage_results.recording.output import ApplicationOutput
from sage_results.recording.recording import (
    STOPPED,
    FaultTimeLimits,
    Observation,
    RayObservation,
    Recording,
    TimelineMarker,
    build_recording,
)
from sage_results.recording.work import WorkloadStatistics
from sage_results.report.lanes import render_timeline

PLANNED_STOP_STATES = {"stopping", "restarting", "removing", "draining"}


class Timeline:
    """Records node states, durations and application output during a test run.

    Any thread may add records. No lock is needed, because appending to a list is atomic.
    """

    def __init__(self) -> None:
        self._observations: list[Observation] = []
        self._markers: list[TimelineMarker] = []
        self.ray: list[RayObservation] = []
        """The node states that Ray reported during the whole run."""
        self.durations_by_name: dict[str, list[float]] = {}
        """The durations measured during the whole run, in seconds, by name."""
        self._time_limits_by_fault_id: dict[str, tuple[float, FaultTimeLimits]] = {}
        self._workload_statistics: list[WorkloadStatistics] = []
        self._outputs: list[ApplicationOutput] = []
        self._in_test = False
        self.test_start_time = time.monotonic()
        """The monotonic time at which the current test began. Times in messages and reports are relative to it.

        During a suite setup, it is the time of the last call to `clear`.
        """

    def clear(self) -> None:
        """Reset the timeline for the next suite.

        The node states reported by Ray are kept, because Ray may detect a fault only after the suite has ended.
        """
        self._observations.clear()
        self._markers.clear()
        if not self._in_test:
            self.test_start_time = time.monotonic()

    def start_test(self, name: str) -> None:
        """Record the start of a test."""
        self.add_marker(name)  # before test_start_time, so that the test's own chart omits this mark
        self.test_start_time = time.monotonic()
        self._in_test = True

    def end_test(self) -> None:
        """Record the end of the current test, and discard the application output stored during that test."""
        self._in_test = False
        self._outputs = [output for output in self._outputs if output.at < self.test_start_time]

    def record_node_state(self, node: str, state: str) -> None:
        now = time.monotonic()
        self._observations.append(Observation(node, state, now))
        if state in PLANNED_STOP_STATES:
            self.ray.append(RayObservation(node, "", STOPPED, now))

    def get_latest_states(self) -> dict[str, str]:
        """Return the latest state of each node, in the order in which the nodes were first observed."""
        return {observation.node: observation.state for observation in self._observations}

    def record_duration(self, name: str, seconds: float) -> None:
        self.durations_by_name.setdefault(name, []).append(seconds)

    def record_workload_statistics(self, statistics: WorkloadStatistics) -> None:
        self._workload_statistics.append(statistics)

    def record_output(self, name: str, text: str) -> None:
        """Store the last lines of an application's output for the failure report.

        ``name`` labels the output, for example "job report.py". The text may be of any size, and may contain colours
        and control characters.
        """
        self._outputs.append(ApplicationOutput.from_text(name, text, time.monotonic()))

    def get_outputs_since(self, start_time: float) -> tuple[ApplicationOutput, ...]:
        """Return the outputs recorded since the monotonic time ``start_time``, oldest first."""
        return tuple(output for output in self._outputs if output.at >= start_time)

    def record_fault_time_limits(
        self, fault_id: str, max_detection_seconds: float | None, max_repair_seconds: float
    ) -> None:
        """Record how quickly a fault is expected to be detected and repaired.

        ``max_detection_seconds`` is the limit for detection, in seconds from the start of the fault. It is None if
        there is no supervisor. ``max_repair_seconds`` is the limit for the repair, in seconds from the end of the
        fault.
        """
        self._time_limits_by_fault_id[fault_id] = (
            time.monotonic(),
            FaultTimeLimits(max_detection_seconds, max_repair_seconds),
        )

    def mark_failed_since(self, start_time: float) -> None:
        """Mark the records of a failed keyword call, such as one row of a templated test.

        ``start_time`` is the monotonic time at which the call started. The ``failed`` flag is set on every
        `ApplicationOutput` and `FaultTimeLimits` object recorded since then.
        """
        for index, output in enumerate(self._outputs):
            if output.at >= start_time:
                self._outputs[index] = replace(output, failed=True)
        for fault_id, (recorded_at, limits) in self._time_limits_by_fault_id.items():
            if recorded_at >= start_time:
                self._time_limits_by_fault_id[fault_id] = recorded_at, replace(limits, failed=True)

    def add_marker(self, text: str) -> None:
        """Record an event that concerns all nodes, such as the start of a test."""
        self._markers.append(TimelineMarker(text, time.monotonic()))

    def get_recording(
        self, start_time: float | None = None, journal_path: Path | None = None, fault_log_path: Path | None = None
    ) -> Recording:
        """Return everything that was recorded since the monotonic time ``start_time``.

        By default, the recording starts at the first observation. Pass ``journal_path`` to include the cluster
        operations and the supervisor's node states. Pass ``fault_log_path`` to include the faults.
        """
        now = time.monotonic()
        limits_by_fault_id = {
            fault_id: fault_limits for fault_id, (_, fault_limits) in self._time_limits_by_fault_id.items()
        }
        if start_time is None:
            start_time = min(
                [observation.at for observation in self._observations] + [marker.at for marker in self._markers],
                default=now,
            )
        return build_recording(
            start_time,
            now,
            self._observations,
            self._markers,
            journal_path,
            fault_log_path,
            limits_by_fault_id,
            self.ray,
            self._workload_statistics,
            redact,
        )

    def render_html_chart(self) -> str:
        """Render the observations since the last `clear` as an HTML chart.

        Return an empty string if no node was observed.
        """
        return render_timeline(replace(self.get_recording(), ray=(), work=()))
