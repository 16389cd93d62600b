"""An SSH connection pool with retries, and a helper that runs a function on many nodes in parallel."""

from __future__ import annotations

import copy
import queue
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Self, TypeVar

from tenacity import (
    Retrying,
    retry_if_exception_type,
    stop_after_attempt,
    stop_after_delay,
    wait_exponential,
    wait_random,
)

from sage_cli.node_call.kept import KeptPrograms
from sage_cluster.config.schema import SshConfig
from sage_cluster.errors import ConnectionLostError, DefectError, SageError, SshError, StaleConnectionError
from sage_cluster.ssh.connection import CommandResult, SessionRefusedError, SshConnection, SshStream
from sage_cluster.ssh.handshake import open_connection
from sage_cluster.ssh.target import Target
from sage_cluster.ssh.watchdog import call_on_timeout
from sage_cluster.waiting import join_threads

INITIAL_BACKOFF_SECONDS = 0.2
MAX_BACKOFF_SECONDS = 3.0
JITTER_SECONDS = 1.0
MAX_CONNECTIONS_PER_NODE = 4
MAX_PARALLEL_HANDSHAKES = 50
"""Maximum parallel handshakes. They share the CPU, so a thousand at once would all miss their deadlines."""
HANDSHAKE_SLOT_EXPIRY_SECONDS = 2.0
"""How long a handshake counts towards MAX_PARALLEL_HANDSHAKES.

A handshake that takes longer is waiting for its node and no longer competes for the CPU.
"""

Node = TypeVar("Node")
ResultT = TypeVar("ResultT")


class SshPool:
    """A thread-safe pool with one SSH connection per node, or more if sshd limits sessions. Close the pool when done.

    Connections are opened on first use. ``settings`` is a function that returns the SSH settings. It is called for each
    new connection, so that configuration changes take effect.
    """

    def __init__(self, settings: Callable[[], SshConfig]) -> None:
        self.programs = KeptPrograms()
        self._get_settings = settings
        self._connections: dict[Target, SshConnection] = {}
        self._last_attempt_by_target: dict[Target, _ConnectionAttempt] = {}
        self._lock = threading.Lock()
        self._handshake_slots = threading.BoundedSemaphore(MAX_PARALLEL_HANDSHAKES)
        self._slots_for_failed_nodes = threading.BoundedSemaphore(MAX_PARALLEL_HANDSHAKES)

    def run(
        self,
        target: Target,
        argv: Sequence[str],
        *,
        timeout: float | None = None,
        stdin: str | Iterable[bytes] = "",
        on_output: Callable[[str], None] | None = None,
    ) -> CommandResult:
        """Run a command on a node over its pooled connection.

        ``timeout`` is in seconds and defaults to ``ssh.command_timeout``. A command that may already have started is
        never retried. Raises a subclass of SshError on failure.
        """
        effective_timeout = self._get_settings().command_timeout if timeout is None else timeout
        return self._call_with_connection(
            target, lambda connection: connection.run(argv, timeout=effective_timeout, stdin=stdin, on_output=on_output)
        )

    def start_stream(self, target: Target, argv: Sequence[str], marker: str) -> SshStream:
        """Start a long-running command on a node and return its stream. See `SshConnection.start_stream`.

        Raises a subclass of SshError on failure.
        """

        def start(connection: SshConnection) -> SshStream:
            connection.needs_terminal |= self._connections.get(target, connection).needs_terminal
            return connection.start_stream(argv, marker)

        return self._call_with_connection(target, start)

    def open_stream(self, target: Target, argv: Sequence[str], timeout: float) -> SshStream:
        """Start a long-running command without waiting for its output. Raises a subclass of SshError."""
        return self._call_with_connection(target, lambda connection: connection.open_stream(argv, timeout))

    def _call_with_connection(self, target: Target, use_connection: Callable[[SshConnection], ResultT]) -> ResultT:
        """Use the node's connection. If sshd allows no further session on it, use another one beside it."""
        *first_targets, last_target = _list_connection_targets(target)
        for candidate in first_targets:
            with suppress(SessionRefusedError):
                return self._call_and_reconnect(candidate, use_connection)
        return self._call_and_reconnect(last_target, use_connection)

    def _call_and_reconnect(self, target: Target, use_connection: Callable[[SshConnection], ResultT]) -> ResultT:
        connection = self.get_connection(target)
        try:
            return use_connection(connection)
        except SessionRefusedError:
            raise  # closing the connection would end the commands that run on it
        except StaleConnectionError:
            self._discard_connection(target, connection)
            return use_connection(self.get_connection(target))

    def get_connection(self, target: Target) -> SshConnection:
        """Return the open connection to a node, connecting if needed.

        sshd drops connections when too many arrive at once (MaxStartups), so a dropped handshake is retried for up to
        ``ssh.connect_timeout``. Other failures are not retried. Raises a subclass of SshError on failure.

        The number of parallel handshakes is limited. Nodes whose last attempt failed have a separate limit, so that
        they do not delay healthy nodes.
        """
        with self._lock:
            attempt = self._last_attempt_by_target.setdefault(target, _ConnectionAttempt())
        called_at = time.monotonic()
        with attempt.attempt_ended_condition:
            # A plain lock is unfair: each new caller could take it first, and add its own timeout to this wait.
            attempt.attempt_ended_condition.wait_for(
                lambda: not attempt.is_connecting or attempt.get_error_since(called_at)
            )
            existing_connection = self._connections.get(target)
            if existing_connection and existing_connection.is_open:
                return existing_connection
            if concurrent_attempt_error := attempt.get_error_since(called_at):
                raise copy.copy(concurrent_attempt_error)
            attempt.is_connecting = True
        failure: SshError | None = None
        try:
            connection = self._connections[target] = self._connect_with_retries(target, attempt)
        except SshError as error:
            failure = error
            raise
        finally:
            attempt.end_attempt(failure)
        return connection

    def _connect_with_retries(self, target: Target, attempt: _ConnectionAttempt) -> SshConnection:
        settings = self._get_settings()
        # wait_exponential_jitter names its arguments differently within the allowed versions of tenacity.
        backoff = wait_exponential(multiplier=INITIAL_BACKOFF_SECONDS, max=MAX_BACKOFF_SECONDS - JITTER_SECONDS)
        call_with_retries = Retrying(
            retry=retry_if_exception_type(ConnectionLostError),
            stop=stop_after_attempt(1 + settings.retries) | stop_after_delay(settings.connect_timeout),
            wait=backoff + wait_random(0, JITTER_SECONDS),
            reraise=True,
        )
        handshake_semaphore = self._slots_for_failed_nodes if attempt.error else self._handshake_slots
        return call_with_retries(lambda: open_connection(target, settings, hold_handshake_slot(handshake_semaphore)))

    def disconnect(self, target: Target) -> None:
        """Close the connection to a node, so that the next command opens a new one."""
        for candidate in _list_connection_targets(target):
            if connection := self._connections.get(candidate):
                self._discard_connection(candidate, connection)

    def _discard_connection(self, target: Target, connection: SshConnection) -> None:
        """Close a connection and remove it from the pool.

        If the pool already has a newer connection to the node, that connection is kept: another thread may be using it.
        """
        with self._lock:
            if self._connections.get(target) is connection:
                del self._connections[target]
        connection.close()

    def close(self) -> None:
        with self._lock:
            connections = list(self._connections.values())
            self._connections.clear()
        for connection in connections:
            connection.close()
        self.programs.retire_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _list_connection_targets(target: Target) -> list[Target]:
    """Return the keys of a node's connections: its own target, then those for sessions that sshd refuses there."""
    return [target, *(replace(target, node=f"{target.node}#{number}") for number in range(1, MAX_CONNECTIONS_PER_NODE))]


@dataclass
class _ConnectionAttempt:
    """The outcome of the last attempt to connect to a node. Only one attempt runs at a time."""

    attempt_ended_condition: threading.Condition = field(default_factory=threading.Condition)
    is_connecting: bool = False
    error: SshError | None = None
    ended_at: float = 0.0

    def get_error_since(self, monotonic_time: float) -> SshError | None:
        """Return the last attempt's error if the attempt failed after ``monotonic_time``, and None otherwise."""
        return self.error if self.ended_at > monotonic_time else None

    def end_attempt(self, error: SshError | None) -> None:
        """Record the outcome of a connection attempt, and wake the threads that are waiting for it."""
        with self.attempt_ended_condition:
            self.is_connecting, self.error, self.ended_at = False, error, time.monotonic()
            self.attempt_ended_condition.notify_all()


@contextmanager
def hold_handshake_slot(slots: threading.BoundedSemaphore) -> Iterator[None]:
    """Hold one slot of the semaphore that limits parallel SSH handshakes.

    The slot is released when the ``with`` block ends, or after HANDSHAKE_SLOT_EXPIRY_SECONDS if that is sooner.
    """
    slots.acquire()
    with call_on_timeout(HANDSHAKE_SLOT_EXPIRY_SECONDS, slots.release) as watchdog:
        try:
            yield
        finally:
            if watchdog.cancel():
                slots.release()


def map_in_parallel(
    nodes: Iterable[Node], work: Callable[[Node], ResultT], max_threads: int
) -> list[tuple[Node, ResultT | SageError]]:
    """Call ``work`` for each node in up to ``max_threads`` threads. Return (node, result) pairs in the input order.

    If a call raises SageError, the error becomes that node's result and the other calls continue. Any other exception
    is returned as a DefectError. Ctrl-C interrupts the wait immediately. Queued calls are then skipped, and running
    calls do not prevent the program from exiting.
    """
    node_list = list(nodes)
    results_by_index: dict[int, ResultT | SageError] = {}
    pending_nodes: queue.SimpleQueue[tuple[int, Node]] = queue.SimpleQueue()
    for index_and_node in enumerate(node_list):
        pending_nodes.put(index_and_node)
    stop_event = threading.Event()

    def process_queue() -> None:
        while not stop_event.is_set():
            try:
                index, node = pending_nodes.get_nowait()
            except queue.Empty:
                return
            try:
                results_by_index[index] = work(node)
            except SageError as error:
                results_by_index[index] = error
            except Exception as error:  # noqa: BLE001 - a bug on one node must not hide the other nodes' results
                results_by_index[index] = DefectError.of(error, str(getattr(node, "name", node)))

    threads = [threading.Thread(target=process_queue, daemon=True) for _ in range(min(max_threads, len(node_list)))]
    try:
        for thread in threads:
            thread.start()
        join_threads(threads)
    finally:
        stop_event.set()
    return [(node, results_by_index[index]) for index, node in enumerate(node_list)]
