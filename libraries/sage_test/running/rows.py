"""Robot pre-run modifiers that repeat tests, or turn single rows of a templated test into separate tests.

They implement `--repeat 20` and `--test "Processes: raylet killed on worker-1"`. Robot applies them before it selects
tests by name, so the generated tests can be selected.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy

from robot.api import SuiteVisitor
from robot.running import Keyword, TestCase, TestSuite  # type: ignore[import-untyped]  # it has no type hints
from robot.utils import escape

from sage_results.recording.identity import REPETITION_SEPARATOR, ROW_SEPARATOR
from sage_results.recording.metadata import REPETITION_METADATA_KEY, ROW_METADATA_KEY
from sage_results.recording.rows import is_row_selected


class TemplateRowSelector(SuiteVisitor):  # type: ignore[misc]  # it has no type hints
    """Creates separate tests from selected rows of templated tests.

    Each constructor argument selects some rows. For example, "Processes: raylet killed" copies the test "Processes",
    keeping only the rows that start with "raylet killed". The copy is inserted after the original test.
    """

    def __init__(self, *row_selectors: str) -> None:
        self._row_selectors = row_selectors

    def start_suite(self, suite: TestSuite) -> None:
        suite.tests = [
            resulting_test for test in suite.tests for resulting_test in (test, *self._generate_row_tests(test))
        ]

    def _generate_row_tests(self, templated_test: TestCase) -> Iterator[TestCase]:
        for row_selector in self._row_selectors:
            prefix = f"{templated_test.name}{ROW_SEPARATOR}"
            if templated_test.template and row_selector.lower().startswith(prefix.lower()):
                words = row_selector[len(prefix) :]
                rows = [
                    row for row in templated_test.body if isinstance(row, Keyword) and is_row_selected(row.args, words)
                ]
                if rows:
                    yield _copy_test(templated_test, prefix + words, ROW_METADATA_KEY, words).config(body=rows)


class RepeatModifier(SuiteVisitor):  # type: ignore[misc]  # it has no type hints
    """Repeats each test a given number of times."""

    def __init__(self, repeat_count: str) -> None:
        self._repeat_count = int(repeat_count)

    def start_suite(self, suite: TestSuite) -> None:
        suite.tests = [
            test
            if repetition == 1
            else _copy_test(
                test, f"{test.name}{REPETITION_SEPARATOR}{repetition}", REPETITION_METADATA_KEY, str(repetition)
            )
            for test in suite.tests
            for repetition in range(1, self._repeat_count + 1)
        ]


def make_row_and_repeat_options(test_names: Sequence[str], repetitions: int = 1) -> list[str]:
    """Return the robot options that add the pre-run modifiers needed for ``test_names`` and ``repetitions``.

    One modifier turns the named table rows into separate tests. The other repeats tests.
    """
    modifiers = []
    if row_selectors := dict.fromkeys(name for name in test_names if ROW_SEPARATOR in name):
        modifiers.append(";".join([f"{__name__}.{TemplateRowSelector.__name__}", *row_selectors]))
    if repetitions > 1:
        modifiers.append(f"{__name__}.{RepeatModifier.__name__}:{repetitions}")
    return [argument for modifier in modifiers for argument in ("--prerunmodifier", modifier)]


def _copy_test(test: TestCase, name: str, key: str, value: str) -> TestCase:
    """Return a copy whose metadata says what it is a copy of, since any name may be a test's own."""
    copy = deepcopy(test, {id(test.parent): test.parent})  # without the suite and its other tests
    return copy.config(name=name, metadata={**test.metadata, key: escape(value)})
