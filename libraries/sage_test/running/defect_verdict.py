"""Decide whether a test run detected a defect that was deliberately added to the code.

A defect counts as detected only if one of a test's own checks fails.
"""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path

from robot.api import ExecutionResult
from robot.conf.languages import Languages  # type: ignore[import-untyped]  # Robot has no type hints
from robot.errors import DataError  # type: ignore[import-untyped]
from robot.result import Keyword, Message, TestCase, TestSuite, Var  # type: ignore[import-untyped]
from robot.result.model import StatusMixin  # type: ignore[import-untyped]

from sage_results.recording.verdict import Outcome, determine_test_outcome

SUITE_LANGUAGES = Languages("zh-CN", add_english=True).languages
GIVEN_STEP_PREFIXES = {step_prefix.lower() for language in SUITE_LANGUAGES for step_prefix in language.given_prefixes}
WHEN_THEN_STEP_PREFIXES = {
    step_prefix.lower()
    for language in SUITE_LANGUAGES
    for step_prefix in (*language.when_prefixes, *language.then_prefixes)
}
ROBOT_IMPORT_ERROR_PREFIX = "Error in file"
"""The prefix of Robot's error for a library or resource that cannot be imported."""


class DefectVerdict(StrEnum):
    """The result of running tests against code with a deliberately added defect.

    The members are listed in order of precedence. If the tests of a run have different verdicts, the run gets the one
    with the highest precedence. For example, one CAUGHT test makes the whole run CAUGHT.
    """

    CAUGHT = "caught"
    SETUP_FAILED = "setup failed"
    TEARDOWN_FAILED = "teardown failed"
    REPORTED_AS_LAB_ERROR = "blamed on the lab"
    SURVIVED = "survived"
    NOT_RUN = "not run"
    TIMED_OUT = "timed out"
    CONTROL_RUN_FAILED = "control failed"


def determine_defect_verdict(output_path: Path) -> tuple[DefectVerdict, str]:
    """Decide from a run's output.xml whether the tests detected a defect. Return the verdict and an explanation."""
    try:
        result = ExecutionResult(output_path)
    except DataError:
        return DefectVerdict.NOT_RUN, f"robot wrote no results, see {output_path.parent}"
    if import_errors := [
        error.message for error in result.errors.messages if error.message.startswith(ROBOT_IMPORT_ERROR_PREFIX)
    ]:
        return DefectVerdict.NOT_RUN, import_errors[0]
    verdicts_with_messages = [(_classify_test(test), test.message) for test in result.suite.all_tests]
    verdicts_by_precedence = list(DefectVerdict)
    return min(
        verdicts_with_messages,
        key=lambda pair: verdicts_by_precedence.index(pair[0]),
        default=(DefectVerdict.NOT_RUN, "no test was selected"),
    )


def _classify_test(test: TestCase) -> DefectVerdict:
    outcome = determine_test_outcome(test.status, test.message)
    if outcome is Outcome.SKIPPED:
        return DefectVerdict.NOT_RUN
    if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE}:
        return DefectVerdict.REPORTED_AS_LAB_ERROR
    return _classify_failure(test) if outcome is Outcome.FAILED else DefectVerdict.SURVIVED


def _classify_failure(test: TestCase) -> DefectVerdict:
    test_and_parent_suites: list[TestCase | TestSuite] = [test]
    while parent := test_and_parent_suites[-1].parent:
        test_and_parent_suites.append(parent)
    steps = _list_steps(test)
    setup_step_count = _count_setup_steps(steps)
    if any(test_or_suite.setup.failed for test_or_suite in test_and_parent_suites if test_or_suite.has_setup) or any(
        step.failed for step in steps[:setup_step_count]
    ):
        return DefectVerdict.SETUP_FAILED
    if any(map(_has_failed_outside_teardown, steps)):
        return DefectVerdict.CAUGHT
    if any(
        test_or_suite.teardown.failed for test_or_suite in test_and_parent_suites if test_or_suite.has_teardown
    ) or any(step.failed for step in steps):
        return DefectVerdict.TEARDOWN_FAILED
    return DefectVerdict.CAUGHT  # caught by the library's own checks after each operation and test


def _list_steps(parent: object) -> list[StatusMixin]:
    return [step for step in getattr(parent, "body", ()) if not isinstance(step, Message)]


def _count_setup_steps(steps: list[StatusMixin]) -> int:
    """Count the setup steps at the start of a test.

    A variable assignment counts as setup. So does a Given step, and every step after it until the first When or Then
    step.
    """
    is_in_given_section = False
    for step_index, step in enumerate(steps):
        first_word = (step.name or "").partition(" ")[0].lower() if isinstance(step, Keyword) else ""
        is_in_given_section |= first_word in GIVEN_STEP_PREFIXES
        is_assignment = isinstance(step, Var) or (isinstance(step, Keyword) and bool(step.assign))
        if first_word in WHEN_THEN_STEP_PREFIXES or not (is_in_given_section or is_assignment):
            return step_index
    return len(steps)


def _has_failed_outside_teardown(step: StatusMixin) -> bool:
    """Return whether a step failed, ignoring failures in the teardown of the step or of any nested keyword."""
    if not step.failed:
        return False
    if failed_children := [child for child in _list_steps(step) if child.failed]:
        return any(map(_has_failed_outside_teardown, failed_children))
    return not (isinstance(step, Keyword) and step.has_teardown and step.teardown.failed)
