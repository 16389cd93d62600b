"""A watchdog that interrupts a blocked call at a deadline, by closing the resource that the call is waiting on.

paramiko can block forever while it waits for an "exec" reply, for space in the send buffer, or for rekeying. Its other
waits have timeouts, but those depend on the wall clock, which can jump. Shutting down the socket ends any wait.
"""

from __future__ import annotations

import heapq
import itertools
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache


class Watchdog:
    """An action that runs at a deadline unless it is cancelled first."""

    def __init__(self, timeout_seconds: float, action: Callable[[], object]) -> None:
        self.deadline = time.monotonic() + timeout_seconds
        self.has_fired = False
        self._action: Callable[[], object] | None = action
        self._lock = threading.Lock()

    def cancel(self) -> bool:
        """Cancel the action. Returns False if it has already run."""
        with self._lock:
            self._action = None
            return not self.has_fired

    @property
    def is_finished(self) -> bool:
        """Whether the action has run or was cancelled."""
        return self._action is None

    def fire(self) -> None:
        """Run the action, unless it was cancelled."""
        with self._lock:
            action, self._action = self._action, None
            self.has_fired = action is not None
        if action:
            action()


@contextmanager
def call_on_timeout(timeout_seconds: float, action: Callable[[], object]) -> Iterator[Watchdog]:
    """Call ``action`` if the ``with`` block takes longer than ``timeout_seconds``.

    The action runs at most once, in another thread. It must not block.
    """
    watchdog = Watchdog(timeout_seconds, action)
    _get_watchdog_thread().add(watchdog)
    try:
        yield watchdog
    finally:
        watchdog.cancel()


class _WatchdogThread(threading.Thread):
    def __init__(self) -> None:
        super().__init__(name="ssh-watchdogs", daemon=True)
        self._queue_changed = threading.Condition()
        self._queue: list[tuple[float, int, Watchdog]] = []
        self._sequence_numbers = itertools.count()
        self._next_wake_time = math.inf
        self.start()

    def add(self, watchdog: Watchdog) -> None:
        with self._queue_changed:
            self._drop_finished_watchdogs()
            heapq.heappush(self._queue, (watchdog.deadline, next(self._sequence_numbers), watchdog))
            if watchdog.deadline < self._next_wake_time:
                self._queue_changed.notify()

    def run(self) -> None:
        while True:
            with self._queue_changed:
                while not self._queue or self._queue[0][0] > time.monotonic():
                    self._next_wake_time = self._queue[0][0] if self._queue else math.inf
                    self._queue_changed.wait(self._next_wake_time - time.monotonic() if self._queue else None)
                    self._drop_finished_watchdogs()
                watchdog = heapq.heappop(self._queue)[2]
            watchdog.fire()

    def _drop_finished_watchdogs(self) -> None:
        """Remove finished watchdogs from the front of the queue.

        Most watchdogs are cancelled long before their deadline, and would otherwise wake this thread needlessly.
        """
        while self._queue and self._queue[0][2].is_finished:
            heapq.heappop(self._queue)


@cache
def _get_watchdog_thread() -> _WatchdogThread:
    return _WatchdogThread()
