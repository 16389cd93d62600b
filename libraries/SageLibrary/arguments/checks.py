"""Checks that a Robot keyword's arguments are consistent with each other.

A dry run applies these checks without running the keyword.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

from SageLibrary.arguments.faults import Faults, group_options_by_fault
from SageLibrary.arguments.target import Target

MethodT = TypeVar("MethodT", bound=Callable[..., Any])
ArgumentCheck = Callable[[Mapping[str, Any]], object]
"""A function that validates a keyword's arguments and raises ValueError if they are invalid.

The function receives a mapping of argument names to values, which includes the defaults.
"""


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
    bound_arguments = inspect.signature(method).bind(*args, **kwargs)
    bound_arguments.apply_defaults()
    return bound_arguments.arguments, check(bound_arguments.arguments)


def check_fault_arguments(arguments: Mapping[str, Any]) -> None:
    """Validate the ``kind``, ``target`` and ``**options`` arguments of a keyword. Raises ValueError."""
    faults = Faults.parse(arguments["kind"])
    faults.pair_with_targets(Target(arguments["target"]))
    group_options_by_fault(faults.names, arguments["options"], [name for name in arguments if name != "options"])
