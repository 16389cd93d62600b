"""Collects the arguments and faults of each test in a dry run, for `sage-test plan`."""

from __future__ import annotations

from collections import defaultdict

from robot import result, running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.vocabulary.choices import normalise_name
from sage_harness.vocabulary.faults import ROLLING_RESTART
from sage_harness.vocabulary.target import AND
from sage_harness.vocabulary.workload import list_workload_names
from sage_lab.faults import FaultKind
from SageLibrary.tags import extract_fault_names

FAULT_NAMES = {ROLLING_RESTART, *(kind.value for kind in FaultKind)}


class ArgumentCollector:
    """A Robot listener that records the arguments of each test's keyword calls.

    It also records any faults that are declared in the tags of the called keywords.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self.arguments_by_test: dict[str, list[str]] = defaultdict(list)
        self.declared_faults_by_test: dict[str, list[str]] = defaultdict(list)
        self.fault_workload_pairs: dict[str, list[tuple[str, str]]] = defaultdict(list)
        self._workload_names = list_workload_names()
        self._current_test = ""  # setups and teardowns of suites belong to no test

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        self._current_test = data.full_name

    def end_test(self, data: running.TestCase, _: result.TestCase) -> None:
        del data
        self._current_test = ""

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        self.declared_faults_by_test[self._current_test] += extract_fault_names(keyword.tags)
        self._record_keyword_arguments(data)

    def start_user_keyword(self, data: running.Keyword, _: running.UserKeyword, __: result.Keyword) -> None:
        self._record_keyword_arguments(data)

    def _record_keyword_arguments(self, keyword_call: running.Keyword) -> None:
        argument_values: list[str] = []
        for argument in keyword_call.args:
            try:
                value = BuiltIn().replace_variables(str(getattr(argument, "value", argument)))  # DataDriver's too
            except DataError:  # the variable has a value only in a real run
                continue
            argument_values += map(str, value) if isinstance(value, list) else [str(value)]
        self.arguments_by_test[self._current_test] += argument_values
        workload_names = [
            workload_name
            for text in argument_values
            for workload_name in map(normalise_name, text.split(","))
            if workload_name in self._workload_names
        ]
        faults = [
            fault
            for cell in argument_values
            for fault in map(normalize_case_and_spaces, cell.split(AND))
            if fault in FAULT_NAMES
        ]
        self.fault_workload_pairs[self._current_test] += [
            (fault, workload_name) for fault in faults for workload_name in workload_names
        ]


def normalize_case_and_spaces(text: str) -> str:
    """Convert text to lowercase and collapse whitespace. Hyphens are kept, because fault and target names use them."""
    return " ".join(text.lower().split())
