"""Helpers that wait for conditions and threads. Deadlines use the monotonic clock."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable

from sage_cli.waiting import Deadline, Value, poll

POLL_SECONDS = 0.05
SIGNAL_POLL_SECONDS = 0.5


def wait_until(check: Callable[[], Value], seconds: float, *, interval_seconds: float = POLL_SECONDS) -> Value:
    """Call ``check`` until it returns a true value or ``seconds`` have passed, and return its last result.

    The interval has random jitter, so that concurrent callers do not all poll at the same moment.
    """
    return poll(check, Deadline(seconds), interval_seconds=interval_seconds, jitter=0.5)


def join_threads(threads: Iterable[threading.Thread]) -> None:
    """Wait for the threads to end, or for Ctrl-C.

    If Ctrl-C arrives just before a wait begins, Python may not notice it until the wait ends. This function therefore
    uses many short waits instead of one long one.
    """
    for thread in threads:
        while thread.is_alive():
            thread.join(SIGNAL_POLL_SECONDS)
