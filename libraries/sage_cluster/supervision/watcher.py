"""Keeps a monitoring process running on a node, and forwards its messages to the supervisor.

A temporary thread starts the process. After that, the SSH connection's thread handles the messages.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import nullcontext

from sage_cluster.errors import ConnectionRefusedByHostError, SageError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import WatchStream
from sage_cluster.nodes.spec import RayNode
from sage_cluster.ssh.pool import hold_handshake_slot
from sage_cluster.supervision.health import ConnectionStatus, NodeEvent

EventCallback = Callable[[NodeEvent], None]

STOP_CHECK_INTERVAL_SECONDS = 2.0  # max delay until `stop` is noticed
PING_INTERVAL_SECONDS = 5.0  # interval of the pings that tell the node that the supervisor is listening
HEARTBEAT_OVERDUE_FACTOR = 1.5  # heartbeat intervals of silence, after which pings let TCP detect a dead node
RECONNECT_DELAY_SECONDS = 1.0
SSHD_CHECK_INTERVAL_SECONDS = 5.0  # each check adds a line to the node's sshd log
MAX_SSHD_CHECKS_PER_SECOND = 20  # cluster-wide: each check is a TCP connection, which costs more than a heartbeat
SSHD_RECHECK_DELAY_SECONDS = 1.0  # a restarting sshd listens again within this time
SSHD_CHECK_TIMEOUT_SECONDS = 2.0
WATCHER_START_SEMAPHORE = threading.BoundedSemaphore(40)
"""Limits how many watchers start in parallel, because each start needs an extra thread.

Retries are exempt from the limit, so they cannot delay other watchers.
"""


class NodeWatcher:
    """Monitors one node over SSH, and reconnects after any failure until `stop` is called.

    ``on_event`` receives each heartbeat, process exit and connection update. It is called from background threads.
    """

    def __init__(
        self, node: RayNode, nodes: RayNodes, heartbeat_seconds: float, on_event: EventCallback, cluster_size: int = 1
    ) -> None:
        self._sshd_check_interval_seconds = max(SSHD_CHECK_INTERVAL_SECONDS, cluster_size / MAX_SSHD_CHECKS_PER_SECOND)
        self._node = node
        self._nodes = nodes
        self._heartbeat_seconds = heartbeat_seconds
        self._on_event = on_event
        self._stop_event = threading.Event()
        self._should_keep_connection = False
        self._queued_requests: list[str] = []
        self._thread = threading.Thread()
        self._lock = threading.Lock()
        self._watch_started_at = self._last_message_at = self._last_ping_at = self._next_sshd_check_at = 0.0
        self._sshd_refused_last_check = False
        self._is_first_attempt = True

    def start(self, delay_seconds: float = 0.0) -> None:
        """Start monitoring the node after ``delay_seconds`` seconds."""
        with self._lock:
            self._thread = threading.Timer(delay_seconds, self._start_watch)
            self._thread.name, self._thread.daemon = f"watch-{self._node.name}", True
            self._thread.start()

    def stop(self, replacement_node: RayNode | None = None) -> None:
        """Stop monitoring, and end the monitoring process on the node.

        If a new watcher will replace this one, pass its node as ``replacement_node``, so that it can reuse the SSH
        connection. The connection stays open only if the node's SSH address, user and key are unchanged.
        """
        self._should_keep_connection = replacement_node is not None and replacement_node.target == self._node.target
        self._stop_event.set()

    def is_alive(self) -> bool:
        """Return whether the thread that monitors the node is running."""
        with self._lock:  # until it has started, a thread is not alive
            return self._thread.is_alive()

    def matches_settings(self, node: RayNode, heartbeat_seconds: float) -> bool:
        return (self._node, self._heartbeat_seconds) == (node, heartbeat_seconds)

    def queue_request(self, request: str) -> None:
        """Queue a request, such as "respawn dashboard", to be sent to the node with the next ping."""
        self._queued_requests.append(request)

    def _start_watch(self) -> None:
        is_first_attempt, self._is_first_attempt = self._is_first_attempt, False
        with hold_handshake_slot(WATCHER_START_SEMAPHORE) if is_first_attempt else nullcontext():
            if not self._stop_event.is_set():
                self._try_start_watch()

    def _try_start_watch(self) -> None:
        try:
            stream = self._nodes.open_watch_stream(self._node)
            self._watch_started_at = time.monotonic()
            self._on_event({"sshd_refuses": False})  # sshd has just accepted a login
            self._next_sshd_check_at, self._sshd_refused_last_check = (
                time.monotonic() + self._sshd_check_interval_seconds,
                False,
            )
            self._forward_messages(stream)  # the listener hears only of later messages
        except Exception as error:  # noqa: BLE001 - the error is reported, and monitoring restarts
            is_refused = isinstance(error, ConnectionRefusedByHostError)
            connection_status: ConnectionStatus = {**_error_to_connection_status(error), "sshd_refuses": is_refused}
            self._handle_watch_end(connection_status, RECONNECT_DELAY_SECONDS)
        else:
            with self._lock:
                self._thread = stream.add_listener(lambda: self._poll_stream(stream))

    def _poll_stream(self, stream: WatchStream) -> float:
        """Process the node's messages, or close the stream if monitoring has stopped or failed.

        Returns the number of seconds until this method should be called again.
        """
        try:
            if not self._stop_event.is_set():
                return self._forward_messages(stream)
            connection_status: ConnectionStatus = {}
        except Exception as error:  # noqa: BLE001 - as above
            connection_status = _error_to_connection_status(error)
        stream.close()
        # A pause after a broken connection would use up `suspect_after`, and a healthy node would raise an alarm. Only
        # a watch that ends right after it began is held back.
        watched_seconds = time.monotonic() - self._watch_started_at
        self._handle_watch_end(connection_status, max(0.0, RECONNECT_DELAY_SECONDS - watched_seconds))
        return STOP_CHECK_INTERVAL_SECONDS

    def _forward_messages(self, stream: WatchStream) -> float:
        """Forward the node's messages, and send a ping if one is due.

        Returns the number of seconds until this method should be called again.
        """
        now = time.monotonic()
        for message in stream.messages():
            self._on_event(message)
            self._last_message_at = now
        max_heartbeat_gap_seconds = HEARTBEAT_OVERDUE_FACTOR * self._heartbeat_seconds
        if (
            self._queued_requests
            or now - self._last_ping_at >= PING_INTERVAL_SECONDS
            or now - max(self._last_message_at, self._last_ping_at) >= max_heartbeat_gap_seconds
        ):
            requests, self._queued_requests = self._queued_requests, []
            stream.send("".join(f"{request}\n" for request in requests) or "ping\n")
            self._last_ping_at = now
        if now >= self._next_sshd_check_at:
            was_previous_check_refused, self._sshd_refused_last_check = (
                self._sshd_refused_last_check,
                self._nodes.sshd_refuses_connections(self._node, SSHD_CHECK_TIMEOUT_SECONDS),
            )
            self._on_event({"sshd_refuses": was_previous_check_refused and self._sshd_refused_last_check})
            self._next_sshd_check_at = now + (
                SSHD_RECHECK_DELAY_SECONDS if self._sshd_refused_last_check else self._sshd_check_interval_seconds
            )
        return min(STOP_CHECK_INTERVAL_SECONDS, max_heartbeat_gap_seconds)

    def _handle_watch_end(self, connection_status: ConnectionStatus, reconnect_delay_seconds: float) -> None:
        """Report why monitoring ended, and schedule a reconnect unless `stop` was called."""
        self._on_event(connection_status)
        if not self._should_keep_connection:
            self._nodes.disconnect(self._node)
        if not self._stop_event.is_set():
            self.start(reconnect_delay_seconds)


def _error_to_connection_status(error: Exception) -> ConnectionStatus:
    if isinstance(error, SageError):
        return {"contact_error": str(error)}
    problem = f"{type(error).__name__}: {error}"
    return {"contact_error": f"its watch failed: {problem}", "watch_error": problem}
