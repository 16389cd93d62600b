"""Waits until something is true, or checks that it stays true, for some time.

Suites say how long a wait may be on nodes with slowdown 1; on a slower lab all waits are scaled, and here alone.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from datetime import timedelta

from robot.api import logger

from sage_cli.waiting import Deadline, Value, poll

POLL_SECONDS = 0.2
_slowdown = 1.0


def set_slowdown(slowdown: float) -> None:
    """Multiply all waits by this factor from now on."""
    global _slowdown  # noqa: PLW0603 - one run has one lab
    _slowdown = slowdown


def scaled(duration: timedelta | float) -> float:
    """Return a duration in seconds, multiplied by the lab's slowdown."""
    return (duration.total_seconds() if isinstance(duration, timedelta) else duration) * _slowdown


def as_text(value: object) -> str:
    """A value as text for a message: "head running, worker-1 lost", "worker-1, worker-2", "none"."""
    if isinstance(value, Mapping):
        return ", ".join(f"{name} {as_text(one)}" for name, one in value.items()) or "none"
    if isinstance(value, Collection) and not isinstance(value, str | bytes):
        return ", ".join(map(as_text, value)) or "none"
    return str(value)


def wait_until(
    what: str, observe: Callable[[], Value], good: Callable[[Value], bool], within: timedelta, should: str
) -> Value:
    """Observe until it is good, log each change, and return the good observation.

    AssertionError when ``within``, scaled, has passed: what was awaited, for how long, and every state seen with
    its time.
    """
    seconds = scaled(within)
    began = time.monotonic()
    seen: list[tuple[float, Value]] = []

    def record() -> Value:
        value, at = observe(), time.monotonic() - began
        if not seen or seen[-1][1] != value:
            seen.append((at, value))
            logger.info(f"{what}: {as_text(value)} (after {at:.1f} s)")
        return value

    if good(last := poll(record, Deadline(seconds), good, every=POLL_SECONDS)):
        return last
    history = ", then ".join(f"'{as_text(state)}' from {when:.1f} s on" for when, state in seen)
    raise AssertionError(f"{what} was '{as_text(last)}', should be '{should}' within {seconds:g} s; seen: {history}")


def becomes(what: str, observe: Callable[[], object], should: object, within: timedelta) -> None:
    """Observe until it is what it should be. AssertionError as of `wait_until`."""
    wait_until(what, observe, lambda seen: seen == should, within, as_text(should))


def stays(what: str, observe: Callable[[], object], should: object, lasting: timedelta) -> None:
    """Observe again and again for as long as this, and at least once. AssertionError at the first that is different."""
    began = time.monotonic()
    seen = poll(observe, Deadline(lasting.total_seconds()), lambda value: value != should, every=POLL_SECONDS)
    if seen != should:
        raise AssertionError(
            f"{what} was '{as_text(seen)}' after {time.monotonic() - began:.1f} s, "
            f"should be '{as_text(should)}' for {lasting.total_seconds():g} s"
        )
