"""Applies the checks of a dry run to each step, and those that guard against a false pass also in a real run."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from robot import result, running
from robot.api import logger
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries import STDLIBS
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.not_checked import record_not_checked
from sage_harness.vocabulary.checks import KeywordCall, find_keyword_call
from SageLibrary.checker.dry_run_arguments import describe_argument_names, resolve_arguments
from SageLibrary.checker.dry_run_declarations import DeclarationListener
from SageLibrary.checker.dry_run_names import Doubts, check_names
from SageLibrary.checker.dry_run_places import ErrorLocationListener, locate, shorten_conversion_error
from SageLibrary.checker.dry_run_preview import preview_suite
from SageLibrary.checker.dry_run_separators import JoinedArgument, find_joined_argument
from SageLibrary.checker.dry_run_variables import VariableTracker
from SageLibrary.checker.handled_failures import is_failure_handled

if TYPE_CHECKING:
    from sage_harness.context import Context

_LOCATION_PATTERN = re.compile(r"\.(robot|resource):\d+")


class StepCheckListener(ErrorLocationListener):
    """Fails the steps that cannot work, and warns of those that are probably not meant.

    Register it before `EscapeEqualsSignListener`, which rewrites cells.
    """

    def __init__(self, context: Context, declarations: DeclarationListener) -> None:
        super().__init__()
        self._context, self._declarations = context, declarations
        self._variables, self._doubts = VariableTracker(), Doubts()
        self._joined_argument: JoinedArgument | None = None
        self._step: running.Keyword | None = None
        self._warnings: set[str] = set()

    def start_suite(self, data: running.TestSuite, outcome: result.TestSuite) -> None:
        super().start_suite(data, outcome)
        self._variables.start_test()
        if not BuiltIn().dry_run_active and not self._context.has_lab:
            for step, message in preview_suite(data):
                self._warn(step, message)

    def start_test(self, data: running.TestCase, outcome: result.TestCase) -> None:
        super().start_test(data, outcome)
        self._variables.start_test()

    def start_body_item(self, data: object, _: object) -> None:
        if BuiltIn().dry_run_active:
            if isinstance(data, running.For | running.Var):
                for message in self._variables.describe_unknown(
                    data.values if isinstance(data, running.For) else data.value
                ):
                    self._warn(data, message)
            self._variables.observe(data)

    def start_user_keyword(self, data: running.Keyword, keyword: running.UserKeyword, outcome: result.Keyword) -> None:
        if BuiltIn().dry_run_active:
            self._check_variables(data, outcome)
            self._doubts.observe(data, keyword.name)
            self._variables.enter_keyword(data, keyword)
            if keyword.tags.robot("no-dry-run"):
                self._declarations.allow_any_application()

    def end_user_keyword(self, data: running.Keyword, _: running.UserKeyword, outcome: result.Keyword) -> None:
        if BuiltIn().dry_run_active:
            self._variables.leave_keyword()
            self._variables.observe(data)
        self.end_keyword(data, outcome)

    def start_library_keyword(
        self, data: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword
    ) -> None:
        self._step, self._joined_argument = data, find_joined_argument(data, keyword)
        runs_own_keyword = not outcome.not_run and find_keyword_call(keyword)
        if runs_own_keyword and (problem := describe_argument_names(data, keyword, has_step_failed=False)):
            self._warn(data, problem)

    def end_library_keyword(
        self, data: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword
    ) -> None:
        place = data
        if BuiltIn().dry_run_active:
            self._doubts.observe(data, keyword.name)
            if call := find_keyword_call(keyword):
                place = data if outcome.failed else self._variables.find_origin(data)
                self._check_variables(data, outcome)
                self._check_own_step(data, keyword, outcome, call)
            else:
                self._check_other_step(data, keyword, outcome)
            self._variables.observe(data, keyword.name)
        self._step = self._joined_argument = None
        self.end_keyword(place, outcome)

    def log_message(self, message: result.Message) -> None:
        """Add the step's place to a warning that its arguments cause in a dry run."""
        is_unplaced = message.level == "WARN" and not _LOCATION_PATTERN.search(message.message)
        if is_unplaced and self._step and BuiltIn().dry_run_active:
            step = self._variables.find_origin(self._step)
            message.message = f"{locate(step)}: {message.message}"

    def check_separators(self) -> None:
        """Raise ValueError if the current step has lost a separator. Warn instead if its text may be meant."""
        if not (self._step and (joined := self._joined_argument)):
            return
        if joined.is_certain:
            raise ValueError(str(joined))
        self._warn(self._step, str(joined))
        if not BuiltIn().dry_run_active:
            record_not_checked(str(joined))

    def _check_own_step(
        self, step: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword, bare_call: KeywordCall
    ) -> None:
        problem, is_read = describe_argument_names(step, keyword, has_step_failed=outcome.failed), False
        try:
            self.check_separators()
            if not problem and not outcome.failed:
                is_read = self._check_values(step, keyword, may_fail=is_failure_handled(outcome))
        except ValueError as error:
            problem = str(error)
        if problem:
            outcome.status, outcome.message = "FAIL", problem
        self._declarations.record_keyword(bare_call.name, is_read=is_read)

    def _check_values(self, step: running.Keyword, keyword: running.LibraryKeyword, *, may_fail: bool) -> bool:
        """Raise ValueError for an invalid value. Return False if only a real run knows the values."""
        scopes, origin = self._variables.list_scopes(step), self._variables.find_origin(step)
        if may_fail and origin is not step:
            return False
        for scope in scopes:
            try:
                args, named = resolve_arguments(step, keyword, scope)
            except DataError:
                return False
            except ValueError as error:
                if origin is step and (may_fail or not self._variables.uses_own_values(step)):
                    if not may_fail:  # only a warning, because the run may replace a variable's default
                        self._warn(step, shorten_conversion_error(f"ValueError: {error}"))
                    return False
                raise ValueError(f"ValueError: {error}") from error  # as Robot words it
            keyword.owner.instance.check_keyword(keyword.name, args, named)
            if not may_fail and (call := find_keyword_call(keyword, args, named)):
                check_names(call)
                for message in self._doubts.find(call, self._declarations.requests):
                    self._warn(origin, message)
                self._declarations.require_application(call.name)
        return bool(scopes)

    def _check_other_step(
        self, step: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword
    ) -> None:
        runs_keywords = keyword.owner.name == "BuiltIn" and "Keyword" in keyword.name
        if keyword.owner.real_name not in {*STDLIBS, "SSHLibrary"} or (runs_keywords and "{" in str(step.args)):
            self._declarations.allow_any_application()
        if not runs_keywords and "Variable" not in keyword.name and keyword.name != "Comment":
            self._check_variables(step, outcome)

    def _check_variables(self, step: running.Keyword, outcome: result.Keyword) -> None:
        for message in self._variables.describe_unknown(step.args):
            if not is_failure_handled(outcome):
                self._warn(step, message)

    def _warn(self, step: running.Keyword | running.For | running.Var, message: str) -> None:
        warning = f"{locate(step)}: {message}"
        if warning not in self._warnings:
            self._warnings.add(warning)
            logger.warn(warning)
