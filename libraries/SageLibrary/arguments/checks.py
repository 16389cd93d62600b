"""Checks of a keyword's arguments taken together, which a dry run makes without running the keyword."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

from SageLibrary.arguments.faults import Faults, options_by_fault
from SageLibrary.arguments.target import Target

Method = TypeVar("Method", bound=Callable[..., Any])
Check = Callable[[Mapping[str, Any]], object]
"""Gets the keyword's arguments by name, defaults included, and raises ValueError."""


def checked_by(check: Check) -> Callable[[Method], Method]:
    """Give a keyword a check."""

    def mark(method: Method) -> Method:
        vars(method)["argument_check"] = check
        return method

    return mark


def check_arguments(method: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
    """Apply the keyword's check, if it has one. Raises ValueError."""
    if check := getattr(method, "argument_check", None):
        bound = inspect.signature(method).bind(*args, **kwargs)
        bound.apply_defaults()
        check(bound.arguments)


def fault_row(arguments: Mapping[str, Any]) -> None:
    """The check of a keyword with ``kind``, ``target`` and ``**options``. Raises ValueError."""
    faults = Faults.parse(arguments["kind"])
    faults.paired_with(Target(arguments["target"]))
    options_by_fault(faults.names, arguments["options"], [name for name in arguments if name != "options"])
