"""Polling helpers that wait for a condition or check that it keeps holding.

The timeouts in test suites assume machines of normal speed. On a slower lab, they are multiplied by the lab's slowdown
factor. That multiplication happens only in this module.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from datetime import timedelta

from robot.api import logger

from sage_cli.waiting import Deadline, Value, poll
from sage_results.recording.verdict import DeadlineError, WrongResultError

POLL_SECONDS = 0.2
NO_WAIT = timedelta(seconds=0)
_slowdown_factor = 1.0
ErrorTypes = tuple[type[Exception], ...]


def set_slowdown(slowdown: float) -> None:
    """Set the factor by which all later timeouts are multiplied."""
    global _slowdown_factor  # noqa: PLW0603 - one run has one lab
    _slowdown_factor = slowdown


def scale_seconds(duration: timedelta | float) -> float:
    """Convert a duration to seconds and multiply it by the lab's slowdown factor."""
    return (duration.total_seconds() if isinstance(duration, timedelta) else duration) * _slowdown_factor


def format_for_message(value: object) -> str:
    """Format a value for use in a message.

    A mapping becomes "head running, worker-1 lost", and a list becomes "worker-1, worker-2". An empty collection
    becomes "none".
    """
    if isinstance(value, Mapping):
        return ", ".join(f"{name} {format_for_message(item)}" for name, item in value.items()) or "none"
    if isinstance(value, Collection) and not isinstance(value, str | bytes):
        return ", ".join(map(format_for_message, value)) or "none"
    return str(value)


def choose_error_type(timeout: timedelta) -> type[AssertionError]:
    """Return the error for a wrong value. Without a time limit there is none to miss, so no load excuses it."""
    return DeadlineError if timeout else WrongResultError


def _poll_through_errors(
    observe: Callable[[], Value], is_acceptable: Callable[[Value], bool], seconds: float, retry_on: ErrorTypes
) -> Value:
    def attempt() -> Value | Exception:
        try:
            return observe()
        except retry_on as error:
            logger.info(f"not yet: {error}")
            return error

    def is_done(outcome: Value | Exception) -> bool:
        return not isinstance(outcome, Exception) and is_acceptable(outcome)

    outcome = poll(attempt, Deadline(seconds), is_done, interval_seconds=POLL_SECONDS)
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


def await_value(
    observe: Callable[[], Value], expected: Value, timeout: timedelta, *, retry_on: ErrorTypes = ()
) -> Value:
    """Poll ``observe`` until it returns ``expected`` or the time is up, and return its last value.

    An error of a type in ``retry_on`` is raised only by the last attempt.
    """
    return _poll_through_errors(observe, lambda value: value == expected, scale_seconds(timeout), retry_on)


def wait_until(
    description: str,
    observe: Callable[[], Value],
    is_acceptable: Callable[[Value], bool],
    timeout: timedelta,
    expected_text: str,
    *,
    retry_on: ErrorTypes = (),
    lag: timedelta = timedelta(0),
) -> Value:
    """Poll ``observe`` until its value satisfies ``is_acceptable``, and return that value. Each change is logged.

    ``timeout`` is multiplied by the lab's slowdown factor. Raises AssertionError on timeout. The error lists every
    observed value with its time. An error of a type in ``retry_on`` is raised only by the last attempt. If
    ``observe`` reads a record that lags behind, the wait is longer by ``lag``; the caller checks the times in it.
    """
    timeout_seconds, wait_seconds = scale_seconds(timeout), scale_seconds(timeout + lag)
    start_time = time.monotonic()
    value_changes: list[tuple[float, Value]] = []

    def observe_and_log() -> Value:
        value, elapsed = observe(), time.monotonic() - start_time
        if not value_changes or value_changes[-1][1] != value:
            value_changes.append((elapsed, value))
            logger.info(f"{description}: {format_for_message(value)} (after {elapsed:.1f} s)")
        return value

    if is_acceptable(last_value := _poll_through_errors(observe_and_log, is_acceptable, wait_seconds, retry_on)):
        return last_value
    value_history_text = ", then ".join(
        f"'{format_for_message(observed_value)}' from {change_time:.1f} s on"
        for change_time, observed_value in value_changes
    )
    raise choose_error_type(timeout)(
        f"{description} was '{format_for_message(last_value)}', "
        f"should be '{expected_text}' within {timeout_seconds:g} s; seen: "
        f"{value_history_text}"
    )


def wait_for_value(
    description: str, observe: Callable[[], object], expected: object, timeout: timedelta, *, retry_on: ErrorTypes = ()
) -> None:
    """Poll ``observe`` until it returns ``expected``. Raises AssertionError on timeout, as `wait_until` does."""
    wait_until(
        description,
        observe,
        lambda actual: actual == expected,
        timeout,
        format_for_message(expected),
        retry_on=retry_on,
    )


def assert_value_stays(
    description: str, observe: Callable[[], object], expected: object, hold_duration: timedelta
) -> None:
    """Check that ``observe`` keeps returning ``expected`` throughout ``hold_duration``.

    The value is polled at least once. Raises AssertionError as soon as it differs.
    """
    start_time = time.monotonic()
    actual = poll(
        observe, Deadline(hold_duration.total_seconds()), lambda value: value != expected, interval_seconds=POLL_SECONDS
    )
    if actual != expected:
        raise AssertionError(
            f"{description} was '{format_for_message(actual)}' after {time.monotonic() - start_time:.1f} s, "
            f"should be '{format_for_message(expected)}' for {hold_duration.total_seconds():g} s"
        )
