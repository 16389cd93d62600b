"""Finds the scope of a run: its requirements, its known failures, and the tests that its selection leaves out."""

from __future__ import annotations

import difflib
import os
from collections.abc import Sequence

from robot import result, running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints

from sage_cli.data import get_bundled_path
from sage_harness.invocation import (
    KNOWN_FAILURES_VARIABLE,
    REQUIREMENT_LIST_VARIABLE,
    build_unfiltered_suite,
    has_selection,
    list_given_variables,
    list_unparsed_directories,
)
from sage_results.recording.account import Scope
from sage_results.recording.identity import Identity, ListedTest
from sage_results.recording.known_failures import excuse, list_rows_by_line
from sage_results.recording.metadata import DRY_RUN_METADATA_KEY, read_identity
from sage_results.recording.retries import KNOWN_FAILURE_HEADING
from sage_results.recording.selection import Selector, normalise_name
from sage_results.recording.verdict import Outcome
from SageLibrary.listeners.recorder import RunRecorder
from SageLibrary.sign_off_lists import Entry, read_known_failures, read_requirement_list
from SageLibrary.tables.discovery import find_fault_tables

_SIGN_OFF_VARIABLES = (REQUIREMENT_LIST_VARIABLE, KNOWN_FAILURES_VARIABLE, "MANAGERS")
_MIN_SIMILARITY = 0.85


class ScopeListener:
    """Gives the recorder the run's scope. A dry run instead reports the entries that match no test.

    Register it after the listeners that record results, since it shows Robot a known failure as a skip.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, recorder: RunRecorder) -> None:
        self._recorder = recorder
        self._has_read = self._has_lists = False

    def start_suite(self, data: running.TestSuite, suite: result.TestSuite) -> None:
        while data.parent is not None:
            data, suite = data.parent, suite.parent
        if BuiltIn().dry_run_active:
            suite.metadata[DRY_RUN_METADATA_KEY] = "no step was run"
        names = [str(BuiltIn().get_variable_value(f"${{{name}}}") or "") for name in _SIGN_OFF_VARIABLES[:2]]
        if not self._has_read:
            _report_misspelt_variables(data)
            _report_unread_tables(data)
        if not self._has_read or (any(names) and not self._has_lists):
            self._has_read, self._has_lists = True, any(names)
            self._read_scope(data, *names)

    def end_test(self, _: running.TestCase, test: result.TestCase) -> None:
        if test.failed and (known := self._recorder.scope.known_failures):
            outcome, lines = excuse(test.message, list_rows_by_line(known, read_identity(test), test.parent.full_name))
            if outcome is Outcome.KNOWN:
                heading = KNOWN_FAILURE_HEADING.format(", ".join(dict.fromkeys(line.ticket for line in lines)))
                test.status, test.message = "SKIP", heading + test.message

    def _read_scope(self, root: running.TestSuite, list_name: str, known_name: str) -> None:
        if (list_name or known_name) and BuiltIn().get_variable_value("${PABOTEXECUTIONPOOLID}") is not None:
            LOGGER.error("pabot's exit status would ignore the run's lists; use 'sage-test run --processes' instead")
            return
        try:
            requirements, entries = read_requirement_list(list_name) if list_name else ([], [])
            known = read_known_failures(known_name) if known_name else []
        except ValueError as error:
            LOGGER.error(f"a list of the run cannot be read: {error}")
            return
        if BuiltIn().dry_run_active and not entries:
            return
        try:
            all_tests = list((build_unfiltered_suite(root) if has_selection() else root).all_tests)
        except DataError as error:  # in a file that the run leaves out
            if requirements:
                LOGGER.error(f"the requirements cannot be answered: {error}")
            all_tests = list(root.all_tests)
        tests = _list_tests([test for test in all_tests if not _is_template_of_data_driver(test)])
        if BuiltIn().dry_run_active:
            _report_unmatched(entries, tests, may_be_generated=len(tests) < len(all_tests))
        else:
            planned = set(_list_tests(list(root.all_tests)))
            left_out = tuple(test for test in tests if test not in planned)
            self._recorder.scope = Scope(tuple(requirements), tuple(known), left_out, bool(known_name))


def _is_template_of_data_driver(test: running.TestCase) -> bool:
    return any(entry.name == "DataDriver" for entry in test.parent.resource.imports)


def _list_tests(tests: Sequence[running.TestCase]) -> list[ListedTest]:
    def resolve(text: str) -> str:
        return str(BuiltIn()._variables.replace_string(text, ignore_errors=True))

    return [
        ListedTest(Identity.of(os.path.relpath(test.source or "."), resolve(test.name)), tuple(map(resolve, test.tags)))
        for test in tests
    ]


def _report_unmatched(entries: Sequence[Entry], tests: Sequence[ListedTest], *, may_be_generated: bool) -> None:
    def find_unmatched(entries: Sequence[Entry], tests: Sequence[ListedTest]) -> list[Entry]:
        selector = Selector((test, test.identity.name, test.tags) for test in tests)
        find_by_column = {"test": selector.find_named, "tag": selector.find_tagged}
        return [entry for entry in entries if not find_by_column[entry.column](entry.pattern)]

    if unmatched := find_unmatched(entries, tests):
        shipped = running.TestSuite.from_file_system(get_bundled_path("robot"))
        for entry in find_unmatched(unmatched, _list_tests(list(shipped.all_tests))):
            (LOGGER.warn if may_be_generated else LOGGER.error)(
                f"{entry.place}: the {entry.column} '{entry.pattern}' matches nothing in these suites or the shipped "
                "ones; correct it, or name its suite too"
            )


def _report_misspelt_variables(root: running.TestSuite) -> None:
    """Report a given variable that resembles one of a sign-off, unless a suite or an imported resource uses it."""
    names = {normalise_name(name): name for name in _SIGN_OFF_VARIABLES}
    for given in list_given_variables():
        key = normalise_name(given)
        if key not in names and (similar := difflib.get_close_matches(key, names, n=1, cutoff=_MIN_SIMILARITY)):
            resources = running.EXECUTION_CONTEXTS.current.namespace._kw_store.resources.values()
            files = {item.source for item in (*root.all_tests, *resources) if item.source and item.source.is_file()}
            if not any(f"{{{key}}}" in normalise_name(file.read_text("utf-8", "replace")) for file in files):
                LOGGER.error(f"no suite uses the variable {given}; did you mean {names[similar[0]]}?")


def _report_unread_tables(root: running.TestSuite) -> None:
    for table in find_fault_tables(list_unparsed_directories(root)):
        LOGGER.error(
            f"robot leaves out the fault table {os.path.relpath(table)}; use 'sage-test run', or begin its name with _"
        )
