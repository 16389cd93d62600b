"""Runs the ``recovery.on_event`` command for each alert. Alerts are handled in order in a background thread."""

from __future__ import annotations

import json
import os
import queue
import signal
import subprocess
import threading
from contextlib import suppress

from sage_cluster.context import ClusterContext
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.system.private_shell import COMMAND_VARIABLE, RUN_COMMAND_SCRIPT
from sage_cluster.supervision.alerts import Event

MAX_QUEUED_EVENTS = 1000


class EventCommandRunner:
    """Runs the ``recovery.on_event`` command for each alert.

    The command's output goes to the supervisor's log. Failures are recorded in the journal.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._events: queue.Queue[Event] = queue.Queue(MAX_QUEUED_EVENTS)
        self._process: subprocess.Popen[bytes] | None = None
        threading.Thread(target=self._process_event_queue, name="event-command", daemon=True).start()

    def __call__(self, event: Event) -> None:
        try:
            self._events.put_nowait(event)
        except queue.Full:
            self._record_failure(event, f"{MAX_QUEUED_EVENTS} events are waiting for it, so this one was dropped")

    def stop(self) -> None:
        """If the ``recovery.on_event`` command is still running, kill it and its child processes."""
        if (process := self._process) and process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

    def _process_event_queue(self) -> None:
        while True:
            event = self._events.get()
            try:
                problem = self._run_command(event)
            except (ConfigError, OSError) as error:
                problem = str(error)
            if problem:
                self._record_failure(event, problem)

    def _run_command(self, event: Event) -> str:
        settings = self._context.config.load().recovery
        if not settings.on_event:
            return ""
        directory = self._context.config.path.resolve().parent
        argv, environ = ["sh", "-c", RUN_COMMAND_SCRIPT], {**os.environ, COMMAND_VARIABLE: settings.on_event}
        with subprocess.Popen(
            argv, cwd=directory, env=environ, stdin=subprocess.PIPE, start_new_session=True
        ) as self._process:
            try:
                self._process.communicate(f"{json.dumps(event)}\n".encode(), timeout=settings.on_event_timeout)
            except subprocess.TimeoutExpired:
                self.stop()
                return f"it was killed after {settings.on_event_timeout:g} s (recovery.on_event_timeout)"
        return f"it ended with status {self._process.returncode}" if self._process.returncode else ""

    def _record_failure(self, event: Event, problem: str) -> None:
        self._context.journal.record("event command failed", node=event["node"], action=event["event"], error=problem)
