"""The account of one or more runs: what was asked for, and every attempt. `judgement.judge` derives all answers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any, ClassVar, Generic, Protocol, Self, TypeVar

from sage_results.recording.accounting import REQUIREMENTS_NAME, STALE_LINES_NAME
from sage_results.recording.identity import Identity, ListedTest
from sage_results.recording.known_failures import KnownFailure
from sage_results.recording.requirements import Requirement
from sage_results.recording.verdict import Attempt


class TestResult(Attempt, Protocol):
    """The result of a test, or of one repetition, in one run. The page and the summaries have a class each."""

    __dataclass_fields__: ClassVar[dict[str, Any]]

    @classmethod
    def make_entry(cls, suite: str, name: str, message: str) -> Self: ...
    @property
    def identity(self) -> Identity: ...
    @property
    def suite(self) -> str: ...
    @property
    def run(self) -> str: ...
    @property
    def tags(self) -> Sequence[str]: ...
    @property
    def attempts(self) -> Sequence[Attempt]: ...
    @property
    def not_checked(self) -> Sequence[str]: ...
    @property
    def rows_not_run(self) -> Sequence[str]: ...
    @property
    def tickets(self) -> Sequence[str]: ...


ResultT = TypeVar("ResultT", bound=TestResult)


@dataclass(frozen=True)
class Scope:
    """The lists that runs are held against, and the tests that they did not select."""

    requirements: tuple[Requirement, ...] = ()
    known_failures: tuple[KnownFailure, ...] = ()
    left_out: tuple[ListedTest, ...] = ()
    has_known_list: bool = False
    """Whether a list of known failures was given, if only an empty one."""

    @classmethod
    def join(cls, scopes: Sequence[Scope]) -> Scope:
        return cls(
            tuple(dict.fromkeys(chain.from_iterable(scope.requirements for scope in scopes))),
            tuple(dict.fromkeys(chain.from_iterable(scope.known_failures for scope in scopes))),
            tuple(dict.fromkeys(chain.from_iterable(scope.left_out for scope in scopes))),
            any(scope.has_known_list for scope in scopes),
        )

    @property
    def derived_entry_names(self) -> set[str]:
        """The entries of earlier judgements that a judgement with these lists replaces."""
        lists = {REQUIREMENTS_NAME: self.requirements, STALE_LINES_NAME: self.has_known_list}
        return {name for name, lines in lists.items() if lines}

    def with_lists(self, other: Scope) -> Scope:
        """Return this scope with each list that ``other`` has in place of its own, and with its tests too."""
        left_out = tuple(dict.fromkeys([*self.left_out, *other.left_out]))
        with_known = other if other.has_known_list else self
        return replace(with_known, requirements=other.requirements or self.requirements, left_out=left_out)


NO_SCOPE = Scope()


@dataclass(frozen=True)
class Account(Generic[ResultT]):
    """Results with their scope. A part, such as a shard, leaves open requirements to the account of the whole."""

    suite: str
    tests: Sequence[ResultT]
    scope: Scope = NO_SCOPE
    is_part: bool = False
