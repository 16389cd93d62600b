"""Reads the list of requirements that the variable REQUIREMENT_LIST names, and finds each requirement's tests."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from robot import result, running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints

from sage_cli.data import get_bundled_path
from sage_harness.invocation import build_unfiltered_suite
from sage_results.recording.requirements import Requirement
from sage_results.recording.selection import Selector
from SageLibrary.listeners.recorder import RunRecorder
from SageLibrary.requirement_list import Entry, read_requirement_list

FileAndName = tuple[str, str]


class RequirementListener:
    """Gives the recorder the run's requirements. A dry run instead reports the entries that match no test."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, recorder: RunRecorder) -> None:
        self._recorder = recorder
        self._has_read = False

    def start_suite(self, data: running.TestSuite, _: result.TestSuite) -> None:
        if self._has_read or not (name := BuiltIn().get_variable_value("${REQUIREMENT_LIST}")):
            return
        self._has_read = True
        if BuiltIn().get_variable_value("${PABOTEXECUTIONPOOLID}") is not None:
            LOGGER.error("pabot's exit status would ignore REQUIREMENT_LIST; use 'sage-test run --processes' instead")
            return
        while data.parent is not None:
            data = data.parent
        try:
            requirements, entries = read_requirement_list(str(name))
            all_tests = list(build_unfiltered_suite(data).all_tests)
        except (ValueError, DataError) as error:
            LOGGER.error(f"the requirements cannot be answered: {error}")
            return
        tests = [test for test in all_tests if not _is_template_of_data_driver(test)]
        if BuiltIn().dry_run_active:
            _report_unmatched(entries, tests, may_be_generated=len(tests) < len(all_tests))
        else:
            selector = _make_selector(tests)
            self._recorder.requirements = [_add_expected_tests(requirement, selector) for requirement in requirements]


def _is_template_of_data_driver(test: running.TestCase) -> bool:
    return any(entry.name == "DataDriver" for entry in test.parent.resource.imports)


def _make_selector(tests: Sequence[running.TestCase]) -> Selector[FileAndName]:
    names = [str(BuiltIn()._variables.replace_string(test.name, ignore_errors=True)) for test in tests]
    return Selector(((test.source.name, name), name, test.tags) for test, name in zip(tests, names, strict=True))


def _add_expected_tests(requirement: Requirement, selector: Selector[FileAndName]) -> Requirement:
    matches = [*map(selector.find_named, requirement.tests), *map(selector.find_tagged, requirement.tags)]
    return replace(requirement, expected=tuple(dict.fromkeys(test for tests in matches for test in tests)))


def _report_unmatched(entries: Sequence[Entry], tests: Sequence[running.TestCase], *, may_be_generated: bool) -> None:
    def find_unmatched(entries: Sequence[Entry], tests: Sequence[running.TestCase]) -> list[Entry]:
        selector = _make_selector(tests)
        find_by_column = {"test": selector.find_named, "tag": selector.find_tagged}
        return [entry for entry in entries if not find_by_column[entry.column](entry.pattern)]

    if unmatched := find_unmatched(entries, tests):
        shipped = running.TestSuite.from_file_system(get_bundled_path("robot"))
        for entry in find_unmatched(unmatched, list(shipped.all_tests)):
            (LOGGER.warn if may_be_generated else LOGGER.error)(
                f"{entry.place}: the {entry.column} '{entry.pattern}' matches nothing in these suites or the shipped "
                "ones; correct it, or name its suite too"
            )
