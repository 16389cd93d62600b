"""Puts file and line in front of the errors that a dry run finds."""

from __future__ import annotations

import re
from pathlib import Path

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn

from SageLibrary.listeners import dry_run_arguments
from SageLibrary.listeners.dry_run_characters import likely_cause
from SageLibrary.listeners.keyword_suggestions import with_suggestions

REPEATED = re.compile(r"^ValueError: Argument '(.+?)' got value '.*?' that cannot be converted to [^:]+: ")
ARGUMENT = r"\1: "  # what is wrong with its value follows
MISREAD = re.compile(r"No keyword with name |Keyword '.*' expected |ValueError: Argument ")
"""How Robot's errors begin when a line is not what it can run."""


class PlacesListener:
    """In a dry run, adds its place to each error of a test; a real run has it in the log.

    An error that a look-alike character probably caused gets place and cause in a real run too.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self._in_suites: list[list[str]] = []
        self._found: list[str] = []

    def start_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        """What is found now is of the suite's setup."""
        self._in_suites.append([])
        self._found = self._in_suites[-1]

    def end_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        self._in_suites.pop()

    def start_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._found = []

    def end_library_keyword(
        self, data: running.Keyword, keyword: running.LibraryKeyword, result: result.Keyword
    ) -> None:
        if BuiltIn().dry_run_active:
            dry_run_arguments.check(data, keyword, result)
        self.end_keyword(data, result)

    def end_keyword(self, data: running.Keyword, result: result.Keyword) -> None:
        """Keep a mistake and its place, once: those around it only repeat it."""
        if not result.failed or _has_failed_part(result):
            return
        if BuiltIn().dry_run_active:
            self._found.append(_located(data, REPEATED.sub(ARGUMENT, with_suggestions(result.message))))
        elif MISREAD.match(result.message) and (cause := likely_cause(data.source, data.lineno)):
            self._found.append(f"{place(data.source, data.lineno)}: {cause}")

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        if not result.failed:
            return
        setups = [mistake for suite in self._in_suites for mistake in suite]
        if not BuiltIn().dry_run_active:
            result.message = "\n".join([result.message, *setups, *self._found])
        elif setups or self._found:
            result.message = "\n".join([*setups, *self._found])
        else:
            result.message = _located(data, result.message)


def _located(data: running.Keyword | running.TestCase, message: str) -> str:
    where = place(data.source, data.lineno)
    cause = likely_cause(data.source, data.lineno)
    return f"{where}: {message}\n{where}: {cause}" if cause else f"{where}: {message}"


def _has_failed_part(result: result.Keyword) -> bool:
    return any(getattr(part, "failed", False) for part in result.body)


def place(source: Path | None, line: int | None) -> str:
    """``file:line``, relative to the working directory where the file is below it."""
    if source is None:
        return "unknown place"
    try:
        path = source.resolve().relative_to(Path.cwd())
    except ValueError:
        path = source
    return f"{path}:{line}"
