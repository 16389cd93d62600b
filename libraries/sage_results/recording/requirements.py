"""Answers a list of requirements with the results of tests."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from sage_results.recording.identity import Identity
from sage_results.recording.selection import Selector
from sage_results.recording.verdict import InconclusiveError, Outcome


class RequirementState(StrEnum):
    """The answer to one requirement, from the worst to the best."""

    FAILED = "failed"
    NOT_RUN = "not run"
    WITHOUT_TEST = "without a test"
    ACCEPTED = "accepted"
    PASSED = "passed"


@dataclass(frozen=True)
class Requirement:
    """A requirement with the patterns of the names and tags of its tests."""

    name: str
    text: str = ""
    tests: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()


@dataclass(frozen=True)
class Showing:
    """The best answer that one result of a test allows its requirements, and that result in words."""

    identity: Identity
    tags: tuple[str, ...]
    state: RequirementState
    text: str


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


def answer_requirements(requirements: Sequence[Requirement], showings: Sequence[Showing]) -> list[RequirementAnswer]:
    """Give each requirement the worst state of its tests. An entry without a test is not run."""
    selector = Selector((showing, str(showing.identity), showing.tags) for showing in showings)
    return [_answer(requirement, selector) for requirement in requirements]


def describe_open_requirements(answers: Sequence[RequirementAnswer]) -> str:
    """Return the message of a run that has left requirements open, or an empty string."""
    lines = [f"  {one.name}: {one.details}" for one in answers if one.state is RequirementState.NOT_RUN]
    summary = (
        "not all requirements were run. Run their tests on a lab that can, and give 'sage-test verdict' both runs:"
    )
    return "\n".join([f"{InconclusiveError.__name__}: {summary}", *lines]) if lines else ""


def count_answers(answers: Sequence[RequirementAnswer]) -> str:
    """Return a text such as "1 failed, 12 passed"."""
    counts = Counter(answer.state for answer in answers)
    return ", ".join(f"{counts[state]} {state}" for state in RequirementState if counts[state])


def _answer(requirement: Requirement, selector: Selector[Showing]) -> RequirementAnswer:
    entries = [(name, selector.find_named(name)) for name in requirement.tests]
    entries += [(f"tag {tag}", selector.find_tagged(tag)) for tag in requirement.tags]
    showings = [
        showing
        for entry, matched in entries
        for showing in matched or [Showing(Identity("", entry), (), RequirementState.NOT_RUN, "not in this run")]
    ]
    states = {showing.state for showing in showings}
    state = next((state for state in RequirementState if state in states), RequirementState.WITHOUT_TEST)
    results = tuple(dict.fromkeys((str(showing.identity), showing.text) for showing in showings))
    return RequirementAnswer(requirement.name, requirement.text, state, results)
