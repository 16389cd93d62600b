"""Robot pre-run modifiers that repeat tests, or turn single rows of a templated test into separate tests.

They implement `--repeat 20` and `--test "Processes: raylet killed on worker-1"`. Robot applies them before it selects
tests by name, so the generated tests can be selected.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from robot.api import SuiteVisitor
from robot.running import Keyword, TestCase, TestSuite  # type: ignore[import-untyped]  # it has no type hints

REPETITION_NUMBER_PREFIX = " #"
"""The separator between a test's name and its repetition number."""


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
            test_name, _, row_prefix = row_selector.partition(": ")
            row_prefix_words = _split_into_words([row_prefix])
            matching_rows = [
                step
                for step in templated_test.body
                if isinstance(step, Keyword)
                and _split_into_words(step.args)[: len(row_prefix_words)] == row_prefix_words
            ]
            if templated_test.template and test_name.lower() == templated_test.name.lower() and matching_rows:
                yield templated_test.deepcopy(name=row_selector, body=matching_rows)


class RepeatModifier(SuiteVisitor):  # type: ignore[misc]  # it has no type hints
    """Repeats each test a given number of times."""

    def __init__(self, repeat_count: str) -> None:
        self._repeat_count = int(repeat_count)

    def start_suite(self, suite: TestSuite) -> None:
        suite.tests = [
            test if repetition == 1 else test.deepcopy(name=f"{test.name}{REPETITION_NUMBER_PREFIX}{repetition}")
            for test in suite.tests
            for repetition in range(1, self._repeat_count + 1)
        ]


def make_row_and_repeat_options(test_names: Sequence[str], repetitions: int = 1) -> list[str]:
    """Return the robot options that add the pre-run modifiers needed for ``test_names`` and ``repetitions``.

    One modifier turns the named table rows into separate tests. The other repeats tests.
    """
    modifiers = []
    if row_selectors := dict.fromkeys(
        name.partition(REPETITION_NUMBER_PREFIX)[0] for name in test_names if ": " in name
    ):
        modifiers.append(";".join([f"{__name__}.{TemplateRowSelector.__name__}", *row_selectors]))
    repeat_count = max(
        [
            repetitions,
            *(int(match[1]) for name in test_names if (match := re.search(rf"{REPETITION_NUMBER_PREFIX}(\d+)$", name))),
        ]
    )
    if repeat_count > 1:
        modifiers.append(f"{__name__}.{RepeatModifier.__name__}:{repeat_count}")
    return [argument for modifier in modifiers for argument in ("--prerunmodifier", modifier)]


def _split_into_words(cells: Sequence[object]) -> list[str]:
    """Split the cells of a table row into lowercase words, for comparison with a ``--test`` value.

    The word "on" is dropped, so that "raylet killed on worker-1" matches the cells "raylet killed" and "worker-1".
    """
    return [word for cell in cells for word in str(cell).lower().split() if word != "on"]
