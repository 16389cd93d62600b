"""A planted defect counts as caught only when a test's own check fails."""

from __future__ import annotations

from io import StringIO
from pathlib import Path

import pytest
import robot
from robot import result, running

from sage_test.running.defect_verdict import DefectVerdict, determine_defect_verdict

KEYWORDS = """
*** Keywords ***
Teardown Fails
    No Operation
    [Teardown]    Fail    in the teardown
Both Fail
    Fail    in the check
    [Teardown]    Fail    in the teardown
"""
CASES = {
    "then": ("", "Given No Operation|When No Operation|Then Fail", "caught"),
    "and after then": ("", "Given No Operation|Then No Operation|And Fail", "caught"),
    "when": ("", "Given No Operation|When Fail|Then No Operation", "caught"),
    "no prefixes": ("", "${a}=    Set Variable    1|Fail", "caught"),
    "check before when": ("", "Fail|When No Operation", "caught"),
    "assignment after when": ("", "When No Operation|${a}=    Fail", "caught"),
    "loop": ("", "When No Operation|FOR    ${a}    IN    1|Fail|END", "caught"),
    "row": ("", "[Template]    Should Be True    |True|False", "caught"),
    "check and teardown": ("", "Then Fail|[Teardown]    Fail", "caught"),
    "check and keyword teardown": ("", "Then Both Fail", "caught"),
    "check and suite teardown": ("Suite Teardown    Fail", "Then Fail", "caught"),
    "suite setup": ("Suite Setup    Fail", "Then Fail", "setup failed"),
    "test setup": ("Test Setup    Fail", "Then Fail", "setup failed"),
    "given": ("", "Given Fail|Then Fail", "setup failed"),
    "and after given": ("", "Given No Operation|And Fail|Then Fail", "setup failed"),
    "no prefix after given": ("", "Given No Operation|Fail|Then Fail", "setup failed"),
    "assignment before given": ("", "${a}=    Fail|Given No Operation|Then Fail", "setup failed"),
    "chinese given": ("", "假定 Fail|那么 Fail", "setup failed"),
    "test teardown": ("", "Then No Operation|[Teardown]    Fail", "teardown failed"),
    "suite teardown": ("Suite Teardown    Fail", "Then No Operation", "teardown failed"),
    "keyword teardown": ("", "Then Run Keyword    Teardown Fails", "teardown failed"),
    "infra": ("", "Then Fail    InfraError: no lab", "blamed on the lab"),
    "passed": ("", "Then Run Keyword And Ignore Error    Fail", "survived"),
    "skipped": ("", "Skip", "not run"),
    "import error": ("Library    NoSuchLibrary", "Then Its Keyword", "not run"),
}


class FailAfterwards:
    """Fails a test whose steps passed, as the library's check of operations does."""

    ROBOT_LISTENER_API_VERSION = 3

    def end_test(self, _: running.TestCase, test: result.TestCase) -> None:
        test.status, test.message = "FAIL", "after 'stop cluster' a raylet was left"


def judge(directory: Path, settings: str, *tests: str, **options: object) -> tuple[DefectVerdict, str]:
    """Run a suite of these tests, whose steps are separated by "|"."""
    bodies = "".join(f"Test {n}\n    " + test.replace("|", "\n    ") + "\n" for n, test in enumerate(tests))
    suite = directory / "suite.robot"
    suite.write_text(f"Language: zh-CN\n*** Settings ***\n{settings}\n*** Test Cases ***\n{bodies}{KEYWORDS}", "utf-8")
    robot.run(suite, outputdir=directory, log=None, report=None, stdout=StringIO(), stderr=StringIO(), **options)
    return determine_defect_verdict(directory / "output.xml")


@pytest.mark.parametrize("case", CASES)
def test_the_verdict_depends_on_where_the_test_failed(case: str, tmp_path: Path) -> None:
    settings, test, verdict = CASES[case]
    assert judge(tmp_path, settings, test)[0] == verdict


def test_a_failed_check_after_the_last_step_counts(tmp_path: Path) -> None:
    verdict = judge(tmp_path, "", "When No Operation", listener=FailAfterwards())
    assert verdict == ("caught", "after 'stop cluster' a raylet was left")


def test_one_test_of_a_suite_is_enough_and_gives_the_message(tmp_path: Path) -> None:
    assert judge(tmp_path, "", "Given Fail    first", "Then Fail    second", "No Operation") == ("caught", "second")


def test_a_run_without_tests_is_not_run(tmp_path: Path) -> None:
    assert judge(tmp_path, "", "Fail", test="Another")[0] == "not run"
    assert judge(tmp_path, "", "Fail", test="Another", runemptysuite=True) == ("not run", "no test was selected")
