"""Answers a list of requirements with the results of a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import PurePath
from typing import Protocol

from sage_results.recording.selection import Selector
from sage_results.recording.verdict import InconclusiveError, Outcome, compute_overall_verdict


class RequirementState(StrEnum):
    """The answer to one requirement, from the worst to the best."""

    FAILED = "failed"
    NOT_RUN = "not run"
    WITHOUT_TEST = "without a test"
    PASSED = "passed"


@dataclass(frozen=True)
class Requirement:
    """A requirement with the patterns of the names and tags of its tests."""

    name: str
    text: str = ""
    tests: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    expected: tuple[tuple[str, str], ...] = ()
    """The file and name of each test that the patterns match in the run's suites, selected or not."""


class Result(Protocol):
    """The fields of a finished test that decide a requirement."""

    @property
    def short_name(self) -> str: ...
    @property
    def source(self) -> str: ...
    @property
    def tags(self) -> Sequence[str]: ...
    @property
    def outcome(self) -> Outcome: ...
    @property
    def not_checked(self) -> Sequence[str]: ...
    @property
    def rows_not_run(self) -> Sequence[str]: ...


@dataclass(frozen=True)
class RequirementAnswer:
    """A requirement's state, and what became of each of its tests."""

    name: str
    text: str
    state: RequirementState
    tests: tuple[tuple[str, str], ...]

    @property
    def details(self) -> str:
        """The tests that decide the state: those that did not pass, or else all."""
        others = [f"{name}: {result}" for name, result in self.tests if result != Outcome.PASSED]
        return "; ".join(others or [name for name, _ in self.tests])


def answer_requirements(requirements: Sequence[Requirement], tests: Sequence[Result]) -> list[RequirementAnswer]:
    """Answer each requirement. It passes only if every entry has a test, and each such test ran whole and passed."""
    selector = Selector((test, test.short_name, test.tags) for test in tests)
    return [_answer(requirement, selector) for requirement in requirements]


def describe_requirements_not_run(requirements: Sequence[Requirement], tests: Sequence[Result]) -> str:
    """Return why a whole run must not pass although its tests did, or an empty string.

    A run with a failure needs no such reason, and a rerun may still complete its requirements.
    """
    if not requirements or compute_overall_verdict(test.outcome for test in tests) is not Outcome.PASSED:
        return ""
    answers = answer_requirements(requirements, tests)
    lines = [f"  {one.name}: {one.details}" for one in answers if one.state is RequirementState.NOT_RUN]
    summary = "not all requirements were run. Run their tests on a lab that can, or take them off the list:"
    return "\n".join([f"{InconclusiveError.__name__}: {summary}", *lines]) if lines else ""


def count_answers(answers: Sequence[RequirementAnswer]) -> str:
    """Return a text such as "1 failed, 12 passed"."""
    counts = Counter(answer.state for answer in answers)
    return ", ".join(f"{counts[state]} {state}" for state in RequirementState if counts[state])


def merge_requirements(lists: Iterable[Sequence[Requirement]]) -> list[Requirement]:
    """Join the requirements of the parts of a run, each of which may know only its own suites."""
    merged: dict[str, Requirement] = {}
    for requirement in (requirement for requirements in lists for requirement in requirements):
        known = merged.get(requirement.name, requirement)
        merged[requirement.name] = replace(known, expected=tuple(dict.fromkeys(known.expected + requirement.expected)))
    return list(merged.values())


def _answer(requirement: Requirement, selector: Selector[Result]) -> RequirementAnswer:
    entries = [(name, selector.find_named(name)) for name in requirement.tests]
    entries += [(f"tag {tag}", selector.find_tagged(tag)) for tag in requirement.tags]
    matched = [*{id(test): test for _, own_tests in entries for test in own_tests}.values()]
    ran = {(PurePath(test.source).name, test.short_name) for test in matched}
    missing = [name for file, name in requirement.expected if (file, name) not in ran]
    missing += [entry for entry, own_tests in entries if not own_tests]
    results = [(test.short_name, _describe_result(test)) for test in matched]
    results += [(name, "not in this run") for name in dict.fromkeys(missing)]
    if any(test.outcome in {Outcome.FAILED, Outcome.FLAKY} for test in matched):
        state = RequirementState.FAILED
    elif any(result != Outcome.PASSED for _, result in results):
        state = RequirementState.NOT_RUN
    else:
        state = RequirementState.PASSED if results else RequirementState.WITHOUT_TEST
    return RequirementAnswer(requirement.name, requirement.text, state, tuple(results))


def _describe_result(test: Result) -> str:
    is_partial = test.outcome is Outcome.PASSED and (test.not_checked or test.rows_not_run)
    return "passed only in part" if is_partial else test.outcome.value
