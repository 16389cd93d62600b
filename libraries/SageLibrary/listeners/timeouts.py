"""Multiplies Robot Framework's own timeouts by the lab's slowdown factor."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn
from robot.libraries.DateTime import convert_time

from sage_cli.chinese_words import translate_units
from sage_harness.waiting import scale_seconds

if TYPE_CHECKING:
    from sage_harness.context import Context

WAIT_UNTIL_SUCCEEDS_KEYWORD = "BuiltIn.Wait Until Keyword Succeeds"


class TimeoutScalingListener:
    """Scales the timeouts of tests and keywords, and the time for which `Wait Until Keyword Succeeds` retries."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._running_suites: list[running.TestSuite] = []
        self._are_test_timeouts_scaled = False
        self._unscaled_retry_arguments: list[Any] = []

    def start_suite(self, data: running.TestSuite, _: result.TestSuite) -> None:
        """Translate Chinese units in the timeouts of the suite's tests, and scale them as soon as a lab is up."""
        # A library hears only of suites that import it, so each file of a run can be an outermost suite.
        if not self._running_suites:
            self._are_test_timeouts_scaled = False
        self._running_suites.append(data)
        for test in data.tests:
            test.timeout = test.timeout and translate_units(test.timeout)
        self._scale_test_timeouts()

    def end_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        """Pop the suite from the stack of running suites."""
        self._running_suites.pop()

    def start_user_keyword(self, _: running.Keyword, keyword: running.UserKeyword, __: result.Keyword) -> None:
        """Multiply a user keyword's timeout by the lab's slowdown factor."""
        keyword.timeout = _scale_timeout_by_slowdown(keyword.timeout)

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        """Multiply the timeout of `Wait Until Keyword Succeeds` by the lab's slowdown factor.

        A limit that is given as a number of retries is left unchanged.
        """
        if keyword.full_name != WAIT_UNTIL_SUCCEEDS_KEYWORD:
            return
        self._unscaled_retry_arguments.append(data.args)
        if data.args and scale_seconds(1) != 1 and not str(data.args[0]).startswith("@"):
            data.args = (
                _scale_timeout_by_slowdown(str(BuiltIn().replace_variables(str(data.args[0])))),
                *data.args[1:],
            )

    def end_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        """Restore the original timeout of `Wait Until Keyword Succeeds`, so that a rerun does not scale it twice.

        This hook also scales the timeouts of the tests if the keyword has brought the lab up, because the factor is
        unknown until then.
        """
        if keyword.full_name == WAIT_UNTIL_SUCCEEDS_KEYWORD:  # the same step may run again
            data.args = self._unscaled_retry_arguments.pop()
        self._scale_test_timeouts()

    def _scale_test_timeouts(self) -> None:
        """Multiply the timeouts of all tests in the outermost running suite, once, if a lab is up."""
        if self._context.has_lab and not self._are_test_timeouts_scaled:
            self._are_test_timeouts_scaled = True
            for test in self._running_suites[0].all_tests:
                test.timeout = _scale_timeout_by_slowdown(test.timeout)


def _scale_timeout_by_slowdown(limit: str | None) -> str | None:
    """Multiply a Robot time string by the lab's slowdown factor.

    Other values, such as NONE or a variable, are returned unchanged.
    """
    limit = limit and translate_units(str(limit))
    try:
        return f"{scale_seconds(float(convert_time(limit))):g} s" if limit else limit  # type: ignore[arg-type]  # a number
    except ValueError:
        return limit
