"""Helpers for deadlines and polling, based on the monotonic clock."""

from __future__ import annotations

import operator
import random
import time
from collections.abc import Callable
from typing import TypeVar

Value = TypeVar("Value")


class Deadline:
    """A deadline that expires ``seconds`` after its creation, measured on the monotonic clock."""

    def __init__(self, seconds: float) -> None:
        self._expires_at = time.monotonic() + seconds

    def remaining_seconds(self) -> float:
        """Return the number of seconds remaining, or 0 if the deadline has passed."""
        return max(0.0, self._expires_at - time.monotonic())

    def has_expired(self) -> bool:
        return not self.remaining_seconds()


def poll(
    observe: Callable[[], Value],
    deadline: Deadline,
    is_done: Callable[[Value], bool] = bool,
    *,
    interval_seconds: float,
    jitter: float = 0.0,
) -> Value:
    """Call ``observe`` repeatedly until ``is_done`` accepts its result or the deadline passes. Return the last result.

    ``observe`` is called immediately, then every ``interval_seconds``, and one last time at the deadline. ``jitter``
    varies each interval randomly: 0.1 means by up to 10%.
    """
    while not is_done(value := observe()) and (seconds_left := deadline.remaining_seconds()):
        time.sleep(min(seconds_left, interval_seconds * random.uniform(1 - jitter, 1 + jitter)))  # noqa: S311 - not a secret
    return value


def wait_while(observe: Callable[[], Value], deadline: Deadline, *, interval_seconds: float = 0.02) -> Value:
    """Call ``observe`` repeatedly until it returns a false value or the deadline passes.

    Return the last result of ``observe``. A truthy result means that the wait timed out.
    """
    return poll(observe, deadline, operator.not_, interval_seconds=interval_seconds)
