"""Whose failure an error is: the lab's errors are never the cluster's."""

from __future__ import annotations

from traceback import walk_tb

from sage_lab import LabError, UnknownNodeError
from sage_lab.faults import FaultNotEffectiveError
from sage_results.recording.verdict import InconclusiveError, InfraError


def judged(error: Exception) -> Exception:
    """What a keyword raised, as the type that says whose failure it is: the lab's errors are never the cluster's."""
    if isinstance(error, FaultNotEffectiveError | UnknownNodeError):  # a suite may name more nodes than there are
        return InconclusiveError(str(error))
    if isinstance(error, LabError):
        return InfraError(str(error))
    if not isinstance(error, AssertionError) and raised_by_the_lab(error):
        return InfraError(f"{type(error).__name__}: {error}")
    return error


def raised_by_the_lab(error: BaseException) -> bool:
    """Whether the lab is the last of the two products in the traceback of an unexpected error."""
    modules = [frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in walk_tb(error.__traceback__)]
    return next((module for module in reversed(modules) if module in {"sage_lab", "sage_cluster"}), "") == "sage_lab"
