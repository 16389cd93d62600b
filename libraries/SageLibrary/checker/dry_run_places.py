"""Adds the file name and line number to the start of each error message in a dry run."""

from __future__ import annotations

import re
from pathlib import Path

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn

from SageLibrary.checker.dry_run_characters import describe_suspicious_character
from SageLibrary.checker.keyword_suggestions import add_keyword_suggestions

CONVERSION_ERROR_PATTERN = re.compile(
    r"^ValueError: Argument '(.+?)' got value '.*?' that cannot be converted to [^:]+: "
)
SHORT_CONVERSION_ERROR_PREFIX = r"\1: "  # keeps only the argument's name before the reason
INVALID_STEP_ERROR_PATTERN = re.compile(r"No keyword with name |Keyword '.*' expected |ValueError: Argument ")
"""Matches the start of Robot's errors for a line that it cannot run."""


class ErrorLocationListener:
    """Adds the file name and line number to each error message in a dry run.

    In a real run, the log already shows the location, so most messages stay unchanged. However, if a look-alike
    character such as a full-width space probably caused the error, the location and an explanation are added to the
    message.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self._setup_errors_per_suite: list[list[str]] = []
        self._errors: list[str] = []

    def start_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        """Start collecting the errors of this suite's setup."""
        self._setup_errors_per_suite.append([])
        self._errors = self._setup_errors_per_suite[-1]

    def end_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        self._setup_errors_per_suite.pop()

    def start_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._errors = []

    def end_keyword(self, data: running.Keyword, result: result.Keyword) -> None:
        """Record a failed keyword's error and location.

        Only the innermost failed keyword is recorded, because the keywords that called it repeat the same error.
        """
        if not result.failed or _has_failed_child(result):
            return
        if BuiltIn().dry_run_active:
            self._errors.append(_add_location(data, shorten_conversion_error(add_keyword_suggestions(result.message))))
        elif INVALID_STEP_ERROR_PATTERN.match(result.message) and (
            character_hint := describe_suspicious_character(data.source, data.lineno)
        ):
            self._errors.append(f"{format_location(data.source, data.lineno)}: {character_hint}")

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        if not result.failed:
            return
        setup_errors = [setup_error for suite_errors in self._setup_errors_per_suite for setup_error in suite_errors]
        if not BuiltIn().dry_run_active:
            result.message = "\n".join([result.message, *setup_errors, *self._errors])
        elif setup_errors or self._errors:
            result.message = "\n".join([*setup_errors, *self._errors])
        else:
            result.message = _add_location(data, result.message)


def shorten_conversion_error(message: str) -> str:
    return CONVERSION_ERROR_PATTERN.sub(SHORT_CONVERSION_ERROR_PREFIX, message)


def locate(item: running.Keyword | running.TestCase | running.For | running.Var) -> str:
    """Return the place of a running step.

    A step that another keyword runs has the place of that keyword. A row of a data file also has its test's name.
    """
    context = running.EXECUTION_CONTEXTS.current
    candidates = (item, *(step[0] for step in reversed(context.steps if context else ())))
    place = next((one for one in candidates if getattr(one, "source", None) and one.lineno), item)
    is_generated = any(not isinstance(cell, str) for cell in getattr(place, "args", ()))
    row = f": row '{place.parent.name}'" if is_generated and isinstance(place.parent, running.TestCase) else ""
    return format_location(place.source, place.lineno) + row


def _add_location(step_or_test: running.Keyword | running.TestCase, message: str) -> str:
    location = locate(step_or_test)
    character_hint = describe_suspicious_character(step_or_test.source, step_or_test.lineno)
    return f"{location}: {message}\n{location}: {character_hint}" if character_hint else f"{location}: {message}"


def _has_failed_child(result: result.Keyword) -> bool:
    return any(getattr(child_result, "failed", False) for child_result in result.body)


def format_location(source: Path | None, line_number: int | None) -> str:
    """Format ``file:line``, with a relative path if the file is under the working directory."""
    if source is None:
        return "unknown place"
    try:
        path = source.resolve().relative_to(Path.cwd())
    except ValueError:
        path = source
    return f"{path}:{line_number}"
