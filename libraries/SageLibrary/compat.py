"""Deprecated API from the first release. Using it emits a warning that names the replacement."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields
from pathlib import Path
from typing import Any

from robot.api.deco import keyword

from sage_cli.deprecation import accept_deprecated_arguments, rename_deprecated_kwargs
from sage_results.recording import history, recording
from sage_results.recording.figures import FaultTimings as Figures
from sage_results.recording.figures import measure_fault_timings as measure
from sage_results.recording.run import RecordedTest
from sage_results.report import lanes
from SageLibrary.arguments.node_name import NodeName
from SageLibrary.keywords.component import Component
from SageLibrary.keywords.scaling import ScalingKeywords
from SageLibrary.listeners import recorder
from SageLibrary.observers import timeline
from SageLibrary.observers.evidence import EventLogPaths
from SageLibrary.tags import CHECK_TAG

__all__ = ["Figures", "FormerKeywords", "Recorder", "Recording", "Timeline", "collect", "draw", "measure"]

PORT_LISTENER_SCRIPT = """
import os, signal, socket, sys
server = socket.create_server(("", int(sys.argv[1])))
if pid := os.fork():
    sys.exit(print(pid))
os.setsid()
os.closerange(0, 3)
signal.pause()
"""


class FormerKeywords(Component):
    """Deprecated keywords."""

    @keyword
    def port_is_taken_by_another_program(self, node: NodeName, port: int) -> int:
        """*DEPRECATED* Use `Inject Fault` with the fault ``port taken``.

        Starts a process that listens on the node's port, and returns its PID. Raises AssertionError on failure.
        """
        result = self.run_on(node, [self.context.lab.node(node).python, "-c", PORT_LISTENER_SCRIPT, str(port)], "sage")
        if result.returncode:
            raise AssertionError(f"port {port} of {node} could not be taken: {result.stderr.strip()}")
        return int(result.stdout)

    @keyword
    def free_the_port(self, node: NodeName, pid: int) -> None:
        """*DEPRECATED* Use `Heal Every Fault` after the fault ``port taken``."""
        self.shell_on(node, f"kill {pid}")

    @keyword(tags=[CHECK_TAG])
    def the_lab_should_have_workers(self, number: int) -> None:
        """*DEPRECATED* Use `Skip Unless The Lab Has Enough Workers`."""
        ScalingKeywords(self.context).skip_unless_the_lab_has_enough_workers(number)


@accept_deprecated_arguments(
    lambda _, kwargs: rename_deprecated_kwargs(kwargs, sights="observations", beliefs="supervisor_view")
)
class Recording(recording.Recording):
    """A backward-compatible `Recording`, with the field names and field order of this library's first release."""

    def __init__(self, begin: float, end: float, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - its fields
        field_order = ("observations", "supervisor_view", "marks", "operations", "faults", "journal", "unreadable")
        super().__init__(begin, end, **dict(zip(field_order[: len(args)], args, strict=True)), **kwargs)

    @property
    def sights(self) -> tuple[recording.Observation, ...]:
        return self.observations

    @property
    def beliefs(self) -> tuple[recording.Observation, ...]:
        return self.supervisor_view


def collect(
    begin: float,
    end: float,
    sights: Iterable[recording.Observation] = (),
    marks: Iterable[recording.TimelineMarker] = (),
    journal: Path | None = None,
    faults: Path | None = None,
) -> Recording:
    """Build a `Recording`. A backward-compatible wrapper for `sage_results.recording.recording.build_recording`."""
    return _to_legacy_recording(recording.build_recording(begin, end, sights, marks, journal, faults))


def draw(recording: recording.Recording, title: str = "States of the nodes over time", ident: str = "t") -> str:  # noqa: ARG001 - today's picture has no ids
    """Draw a chart of node states. A backward-compatible wrapper for `sage_results.report.lanes.render_timeline`."""
    return lanes.render_timeline(recording, title)


class Timeline:
    """A backward-compatible wrapper for `SageLibrary.observers.timeline.Timeline`."""

    def __init__(self) -> None:
        self.current = timeline.Timeline()

    def clear(self) -> None:
        self.current.clear()

    def record(self, node: str, state: str) -> None:
        self.current.record_node_state(node, state)

    def states(self) -> dict[str, str]:
        return self.current.get_latest_states()

    def record_ray(self, sight: recording.RayObservation) -> None:
        self.current.ray.append(sight)

    def ray(self) -> list[recording.RayObservation]:
        return list(self.current.ray)

    def measure(self, what: str, seconds: float) -> None:
        self.current.record_duration(what, seconds)

    def measures(self) -> dict[str, list[float]]:
        return dict(self.current.durations_by_name)

    def mark(self, text: str) -> None:
        self.current.add_marker(text)

    def recording(
        self, begin: float | None = None, journal: Path | None = None, faults: Path | None = None
    ) -> Recording:
        return _to_legacy_recording(self.current.get_recording(begin, journal, faults))

    def svg(self) -> str:
        return self.current.render_html_chart()


class Recorder:
    """A backward-compatible wrapper for `SageLibrary.listeners.recorder.RunRecorder`."""

    def __init__(self, source: Timeline) -> None:
        self._current = recorder.RunRecorder(source.current)

    def start_test(self, name: str, suite: str) -> None:
        self._current.start_test(name, suite)

    def end_test(
        self, name: str, suite: str, status: str, message: str, files: EventLogPaths | None, source: str = "robot"
    ) -> RecordedTest:
        return self._current.end_test(name, suite, status, message, files, source=source)

    def close(self, directory: Path, history_path: Path | None = None) -> Path | None:
        """Write the report into ``directory``, and add this test run to that directory's history file.

        If ``history_path`` names a different file, the run is appended to that file too.
        """
        report_path = self._current.write_report(directory)
        if self._current.run and report_path and history_path not in {None, directory / history.HISTORY_FILE_NAME}:
            history.append_run_summary(history_path or directory, self._current.run.build_summary())
        return report_path


def _to_legacy_recording(new_recording: recording.Recording) -> Recording:
    return Recording(**{field.name: getattr(new_recording, field.name) for field in fields(new_recording)})
