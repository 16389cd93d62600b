"""Deploys another version of a running service."""

from __future__ import annotations

import json
import time

from sage_apps.driver import Driver
from sage_apps.judge import history
from sage_apps.services.serve_status import ServeStatus
from sage_apps.session import ApplicationSession
from sage_apps.spec.service import Service
from sage_apps.staging.staging import StagedApplication
from sage_apps.workloads.running import parse_node_events
from sage_harness.redaction import redact
from sage_results.recording.events import Event, parse_events
from sage_results.recording.verdict import DeadlineError

MAX_FAILURE_REASON_LINES = 12


class Upgrade:
    """An upgrade of a running service to a new version.

    The constructor copies the new version to the nodes. If the new version requires additional packages, the
    constructor also installs them and restarts the cluster.
    """

    def __init__(
        self, session: ApplicationSession, new_version: Service, running_application: StagedApplication
    ) -> None:
        self._session, self._context = session, session.context
        self._version_name = new_version.name
        staged_version = StagedApplication(session, new_version.sources, needs_shared_directory=False)
        # The running version's variables win, so that both versions have the same shared directory.
        self._serve_config = new_version.build_serve_config(
            staged_version.archive_uri,
            staged_version.environment | running_application.environment,
            staged_version.python_command,
        )

    def start_rollout(self, driver: Driver) -> Event:
        """Start Serve's rolling update, and return an event that records when it began."""
        start_event = Event(time.monotonic(), history.UPGRADE_BEGAN_EVENT, "", {"version": self._version_name})
        driver.write_file("upgrade.json", json.dumps(self._serve_config, default=str))
        return start_event

    def await_rollout(self, driver: Driver, timeout_seconds: float) -> Event:
        """Wait for Serve's rolling update to end, and return an event that records whether it succeeded.

        Raises AssertionError on timeout.
        """
        driver.await_output(
            lambda progress: any(map(_is_upgrade_finished, parse_events(progress.output).events)), timeout_seconds
        )
        events = parse_node_events(self._context.lab, "head", driver.poll_progress().output)
        last_event = next(filter(_is_upgrade_finished, events), events[-1])
        status = ServeStatus(last_event.details["status"])
        if not _is_upgrade_finished(last_event):
            raise DeadlineError(
                f"the upgrade to {self._version_name} did not finish within {timeout_seconds:g} s: {status}; "
                "give the cluster room for the new replicas, or raise timeout="
            )
        if "refusal" not in last_event.details and not status.has_failed:
            return Event(last_event.at, history.UPGRADE_ENDED_EVENT, "", {})
        failure_reason_lines = redact(last_event.details.get("refusal") or status.messages).splitlines()[
            -MAX_FAILURE_REASON_LINES:
        ]
        message = "\n".join([f"the upgrade to {self._version_name} failed:", *failure_reason_lines])
        return Event(last_event.at, history.CHECK_FAILED_EVENT, "", {"message": message})


def _is_upgrade_finished(event: Event) -> bool:
    status = ServeStatus(event.details["status"])
    return "upgraded" in event.details and (
        "refusal" in event.details or status.has_failed or status.is_rollout_complete
    )
