"""Finds the slips that leave a test green although it checks nothing, in a dry run and in a real one."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from robot import result, running
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_cli.data import get_bundled_path
from sage_harness.vocabulary.checks import find_keyword_call
from sage_results.recording.metadata import add_not_checked
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.checker.dry_run_places import format_location
from SageLibrary.checker.lost_cells import find_keyword, find_lost_cells

if TYPE_CHECKING:
    from sage_harness.context import Context

RESULT_CHECKS = {"the_operation_should_succeed", "the_operation_should_fail", "the_operation_should_fail_only_on"}
PARTIAL_RESULT_CHECKS = {
    *("the_operation_should_have_started_no_node", "no_process_should_have_been_killed"),
    *("workers_should_have_started_in_parallel", "number_of_parallel_starts_should_be"),
    *("files_sent_by_the_deployment_should_be", "number_of_files_sent_should_be_less_than"),
    "worker_should_have_been_drained",
}
"""The checks that read a result, but not whether it is a success. They satisfy only the dry run."""
PRECONDITIONS = {"the_cluster_is_running", "the_cluster_is_stopped"}
SUPERVISED_PRECONDITION = "The Supervised Cluster Is Running"
ACTIONS = {
    *PRECONDITIONS,
    *("inject_fault", "heal_every_fault", "simulate_failure", "flap_the_network_link", "kill_cluster_processes_on"),
    *("kill_the_supervisor", "start_workload", "stop_workload", "start_counting_repairs"),
}
"""The keywords that change something, and say nothing about how the cluster takes it."""
NEUTRAL_KEYWORDS = {"Log", "Log Many", "Log To Console", "Sleep", "No Operation", "Comment"}


class EmptyCheckListener:
    """Warns of these slips in a dry run. In a real one, a check that a slip has lost makes the test inconclusive.

    Register it before the listeners that record results.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._test: result.TestCase | None = None
        self._unread_operation = ""
        """In a dry run, the message about the last operation, if its result matters and no step has read it yet."""
        self._has_action = self._has_check = False
        self._lost_checks: list[str] = []

    def start_test(self, data: running.TestCase, outcome: result.TestCase) -> None:
        self._test, self._unread_operation, self._has_action, self._has_check = outcome, "", False, False
        if _is_named_like_a_step(data):
            self._report(f"{_locate(data)}: '{data.name}' is a test's name, so it does not run as a step; indent it")
        for item, message in find_lost_cells(data):
            self._report(f"{_locate(item)}: {message}")
        twin = next((test for test in data.parent.tests if test.name == data.name), data)
        if BuiltIn().dry_run_active and twin.lineno != data.lineno and "{" not in data.name:
            self._report(f"{_locate(data)}: line {twin.lineno} has a test of the same name; rename one")
        for step in _find_preconditions_after_then(data.body):
            self._report(
                f"{_locate(step)}: '{step.name}' checks nothing, because it starts or stops the nodes itself; "
                "use 'The Whole Cluster Should Be Running' or 'Every Node Should Be'"
            )

    def start_user_keyword(self, _: running.Keyword, keyword: running.UserKeyword, __: result.Keyword) -> None:
        self._has_check |= bool(keyword.tags.robot("no-dry-run"))

    def end_library_keyword(
        self, data: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword
    ) -> None:
        is_dry_run, step = BuiltIn().dry_run_active, _find_step_of_test()
        if not self._test or (outcome.not_run and not is_dry_run):
            return
        call = find_keyword_call(keyword)
        is_operation = bool(call and returns_result(call.method))
        if call and call.name in RESULT_CHECKS | PARTIAL_RESULT_CHECKS:
            self._unread_operation = ""
        if not step:  # a setup or a teardown
            return
        is_action = is_operation or bool(call and call.name in ACTIONS)
        self._has_action |= is_action
        self._has_check |= not (is_action or keyword.name in NEUTRAL_KEYWORDS)
        if is_dry_run and call and (is_operation or call.name in PRECONDITIONS):
            if not _is_in_branch():  # a dry run takes every branch
                self._report(self._unread_operation)
            is_read = bool(data.assign) or _is_result_handled()
            self._unread_operation = _describe_unread(step) if is_operation and not is_read else ""

    def end_test(self, data: running.TestCase, outcome: result.TestCase) -> None:
        if outcome.passed and self._unread_operation:
            self._report(self._unread_operation)
        elif outcome.passed and self._has_action and not self._has_check:
            message = f"{_locate(data)}: '{data.name}' has no step that checks anything; add one with 'Should'"
            self._report(message, is_asked_for=False)
        for message in self._lost_checks if outcome.passed else ():
            self._context.omissions.add(InconclusiveError(f"not checked: {message}"))
        self._test, self._lost_checks = None, []

    def _report(self, message: str, *, is_asked_for: bool = True) -> None:
        if message and BuiltIn().dry_run_active:
            logger.warn(message)
        elif message and is_asked_for:
            self._lost_checks.append(message)
        elif message and self._test:
            logger.console(f"\nnot checked: {message}")
            add_not_checked(self._test, message)


def _describe_unread(step: running.Keyword) -> str:
    advice = "add 'The Operation Should Succeed' or 'The Operation Should Fail'"
    return f"{_locate(step)}: no step reads the result of '{step.name}'; {advice}"


def _locate(item: running.Keyword | running.TestCase) -> str:
    return format_location(item.source, item.lineno)


def returns_result(method: Callable[..., object]) -> bool:
    """Return whether a keyword runs an operation, and leaves its result to later steps."""
    return str(inspect.signature(method).return_annotation) == "OperationResult"


def _find_step_of_test() -> running.Keyword | None:
    """Return the running step of the test's own body, or None in a setup or teardown."""
    steps = [step[0] for step in running.EXECUTION_CONTEXTS.current.steps if isinstance(step[0], running.Keyword)]
    return None if not steps or any(step.type in {"SETUP", "TEARDOWN"} for step in steps) else steps[0]


def _is_in_branch() -> bool:
    return any(isinstance(step[0], running.IfBranch) for step in running.EXECUTION_CONTEXTS.current.steps)


def _is_result_handled() -> bool:
    """Return whether the running operation is expected to raise, or is one step of a keyword of our resources."""
    resources = get_bundled_path("resources").resolve()
    for _, _, caller in running.EXECUTION_CONTEXTS.current.steps:
        if getattr(caller, "name", "") == "Run Keyword And Expect Error":
            return True
        is_composed = isinstance(caller, running.UserKeyword) and len(caller.body.filter(keywords=True)) > 1
        if is_composed and caller.source and caller.source.resolve().parent == resources:
            return True
    return False


def _find_prefix(name: str) -> str:
    """Return "given", "when", "then" or "and" for a step with such a prefix in any active language, or else ""."""
    for language in running.EXECUTION_CONTEXTS.current.languages:
        for kind in ("given", "when", "then", "and", "but"):
            if any(name.lower().startswith(f"{word.lower()} ") for word in getattr(language, f"{kind}_prefixes")):
                return "and" if kind == "but" else kind
    return ""


def _is_named_like_a_step(test: running.TestCase) -> bool:
    """Return whether a test's name is a step with a prefix, or a check that the test does not call."""
    if test.template or "{" in test.name or isinstance(keyword := find_keyword(test.name), running.InvalidKeyword):
        return False
    if _find_prefix(test.name):
        return True
    is_called = any(keyword.name.lower() in str(getattr(step, "name", "")).lower() for step in test.body)
    is_check = "should" in keyword.name.lower().split() or "\u5e94" in keyword.name
    return is_check and not is_called and test is not test.parent.tests[0]


def _find_preconditions_after_then(steps: Iterable[object], phase: str = "") -> Iterator[running.Keyword]:
    for step in steps:
        if not isinstance(step, running.Keyword):
            yield from _find_preconditions_after_then(getattr(step, "body", ()), phase)
        elif step.name and "{" not in step.name:
            prefix = _find_prefix(step.name)
            phase = phase if prefix == "and" else prefix
            if phase == "then" and _is_precondition(step.name):
                yield step


def _is_precondition(name: str, depth: int = 3) -> bool:
    """Return whether a keyword only brings the cluster into a state, by itself or as a translation."""
    keyword = find_keyword(name)
    if isinstance(keyword, running.LibraryKeyword):
        return bool((call := find_keyword_call(keyword)) and call.name in PRECONDITIONS)
    if not isinstance(keyword, running.UserKeyword):
        return False
    inner = keyword.body[0] if len(keyword.body) == 1 else None
    is_wrapper = isinstance(inner, running.Keyword) and depth > 0 and _is_precondition(inner.name or "", depth - 1)
    return is_wrapper or keyword.name == SUPERVISED_PRECONDITION
