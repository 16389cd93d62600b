"""Runs `on_node/gcs_observer.py` on the head, and reads its events."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from sage_apps.driver import Driver
from sage_apps.staging.packages import get_site_packages_directory
from sage_apps.workloads.running import parse_node_events
from sage_harness.ray_processes import NON_APPLICATION_TITLE_PATTERN
from sage_harness.waiting import scale_seconds
from sage_lab import Lab
from sage_results.recording.events import Event, parse_events
from sage_results.recording.verdict import InfraError

OBSERVER_SCRIPT = Path(__file__).parents[1] / "on_node/gcs_observer.py"
RESPONSE_TIMEOUT_SECONDS = 20.0


class GcsMonitor:
    """Monitors Ray jobs through the GCS on the head node.

    Jobs that started before the monitor are ignored, unless ``include_existing_jobs`` is true. ``environ`` holds the
    environment variables that a Ray driver needs to connect.
    """

    def __init__(
        self, lab: Lab, python: str, environ: Mapping[str, str], *, include_existing_jobs: bool = False
    ) -> None:
        self._lab, scope = lab, "all" if include_existing_jobs else "new"
        self._driver = Driver(
            lab,
            python,
            [OBSERVER_SCRIPT],
            [OBSERVER_SCRIPT.name, NON_APPLICATION_TITLE_PATTERN, scope, get_site_packages_directory(lab)],
            environ,
        )

    def read_events(self) -> list[Event]:
        """Return the events recorded so far. Their timestamps use the head node's clock."""
        return list(parse_events(self._driver.read_file("output")).events)

    def wait_for_events(self) -> list[Event]:
        """Wait until at least one event is recorded, and return all events. Raises InfraError on timeout."""
        progress = self._driver.poll_progress(scale_seconds(RESPONSE_TIMEOUT_SECONDS), 0)
        if not progress.output:
            raise InfraError(f"the tables of Ray's GCS cannot be read on the head: {progress.errors.strip()[-500:]}")
        return list(parse_events(progress.output).events)

    def stop(self) -> list[Event]:
        """Stop monitoring, and return all events with their timestamps converted to the local clock."""
        return parse_node_events(
            self._lab, "head", self._driver.stop_and_wait(scale_seconds(RESPONSE_TIMEOUT_SECONDS)).output
        )
