"""Reads a suite's steps at the start of a real run, so that mistakes show before a lab is made."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from robot import running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.vocabulary.checks import check_fault_arguments, find_keyword_call
from SageLibrary.checker.dry_run_arguments import describe_argument_names, resolve_arguments
from SageLibrary.checker.dry_run_names import Doubts, check_names
from SageLibrary.checker.dry_run_separators import find_joined_argument
from SageLibrary.checker.keyword_suggestions import add_keyword_suggestions
from SageLibrary.checker.literal_equals import escape_phrases


def preview_suite(suite: running.TestSuite) -> Iterator[tuple[running.Keyword, str]]:
    """Yield the current suite's doubtful steps, each with a message.

    Only unconditional steps without variables are read. Files are not, because an earlier step may create them.
    """
    items = [suite.setup, *(item for test in suite.tests for item in (test.setup, *test.body, test.teardown))]
    doubts = Doubts()
    for step, keyword in _walk([*items, suite.teardown], set()):
        if keyword.name in {"Import Library", "Import Resource", "Set Library Search Order"}:
            return  # the later steps may mean other keywords
        doubts.observe(step, keyword.name)
        if isinstance(keyword, running.InvalidKeyword):
            yield step, add_keyword_suggestions(keyword.error or "")
        elif isinstance(keyword, running.LibraryKeyword) and find_keyword_call(keyword):
            yield from ((step, message) for message in _describe_mistakes(step, keyword, doubts))


def _walk(
    items: Iterable[object], visited: set[str]
) -> Iterator[tuple[running.Keyword, running.KeywordImplementation]]:
    for step in items:
        if isinstance(step, running.Keyword) and step.name and step.name.upper() != "NONE" and "{" not in step.name:
            keyword = running.EXECUTION_CONTEXTS.current.get_runner(step.name).keyword
            yield step, keyword
            if isinstance(keyword, running.UserKeyword) and keyword.full_name not in visited:
                visited.add(keyword.full_name)
                yield from _walk(keyword.body, visited)


def _describe_mistakes(step: running.Keyword, keyword: running.LibraryKeyword, doubts: Doubts) -> Iterator[str]:
    if problem := find_joined_argument(step, keyword) or describe_argument_names(step, keyword, has_step_failed=False):
        yield str(problem)
    elif not re.search(r"[$@&%]\{", str(step.args)):
        step = step.copy(args=escape_phrases(step, keyword))
        try:
            arguments = resolve_arguments(step, keyword, running.EXECUTION_CONTEXTS.current.variables)
            if call := find_keyword_call(keyword, *arguments):
                if {"kind", "target", "options"} <= call.arguments.keys():
                    check_fault_arguments(call.arguments)
                check_names(call)
                yield from doubts.find(call)
        except (DataError, ValueError) as error:
            yield describe_argument_names(step, keyword, has_step_failed=True) or str(error)
