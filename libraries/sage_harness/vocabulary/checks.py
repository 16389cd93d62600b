"""Checks that a Robot keyword's arguments are consistent with each other.

A dry run applies these checks without running the keyword.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

from sage_harness.vocabulary.faults import PSEUDO_FAULT_NAMES, Faults, group_options_by_fault
from sage_harness.vocabulary.target import Target

if TYPE_CHECKING:
    from robot import running

MethodT = TypeVar("MethodT", bound=Callable[..., Any])
ArgumentCheck = Callable[[Mapping[str, Any]], object]
"""A function that validates a keyword's arguments and raises ValueError if they are invalid.

The function receives a mapping of argument names to values, which includes the defaults.
"""


@dataclass(frozen=True)
class KeywordCall:
    """A call of a SageLibrary keyword, with its current English names, whichever names the suite uses."""

    method: Callable[..., Any]
    args: Sequence[Any]
    kwargs: Mapping[str, Any]

    @property
    def name(self) -> str:
        return self.method.__name__

    @cached_property
    def arguments(self) -> Mapping[str, Any]:
        """All arguments by name, including the defaults."""
        bound_arguments = inspect.signature(self.method).bind(*self.args, **self.kwargs)
        bound_arguments.apply_defaults()
        return bound_arguments.arguments


def find_keyword_call(
    keyword: running.LibraryKeyword, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
) -> KeywordCall | None:
    """Return the call of a keyword of SageLibrary or its translations, or None for another library's keyword."""
    if not hasattr(keyword.owner.code, "make_keyword_call"):
        return None
    call: KeywordCall = keyword.owner.instance.make_keyword_call(keyword.name, args, kwargs or {})
    return call


def with_argument_check(check: ArgumentCheck) -> Callable[[MethodT], MethodT]:
    """Return a decorator that registers ``check`` as the validator of a Robot keyword's arguments."""

    def attach_check(method: MethodT) -> MethodT:
        vars(method)["argument_check"] = check
        return method

    return attach_check


def check_arguments(
    method: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> tuple[Mapping[str, Any], object]:
    """Validate a Robot keyword's arguments, if the keyword is decorated with `with_argument_check`.

    Return the arguments by name, and the check's result. Raises ValueError if the arguments are invalid.
    """
    if not (check := getattr(method, "argument_check", None)):
        return {}, None
    arguments = KeywordCall(method, args, kwargs).arguments
    return arguments, check(arguments)


def check_fault_arguments(arguments: Mapping[str, Any]) -> None:
    """Validate the ``kind``, ``target`` and ``**options`` arguments of a keyword. Raises ValueError."""
    faults = Faults.parse(arguments["kind"])
    faults.pair_with_targets(Target(arguments["target"]))
    group_options_by_fault(faults.names, arguments["options"], [name for name in arguments if name != "options"])


def check_timed_fault_arguments(arguments: Mapping[str, Any]) -> None:
    """Validate the arguments of a keyword that heals after ``lasting``, whatever has happened. Raises ValueError."""
    check_fault_arguments(arguments)
    if isinstance(lasting := arguments.get("lasting"), timedelta):
        Faults.parse(arguments["kind"]).check_duration(lasting)


def check_real_fault_arguments(arguments: Mapping[str, Any]) -> None:
    """Validate the arguments of a keyword that needs a fault of the lab, not an operation. Raises ValueError."""
    for name in Faults.parse(arguments["kind"]).names:
        if name in PSEUDO_FAULT_NAMES:
            raise ValueError(f"'{name}' is no fault of a node; use 'Cluster Should Recover From', or name a fault")
    check_fault_arguments(arguments)
