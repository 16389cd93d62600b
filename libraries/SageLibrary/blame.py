"""Whose failure an error is: the lab's errors are never the cluster's."""

from __future__ import annotations

import re
import textwrap
from traceback import walk_tb

from sage_lab import LabError, UnknownNodeError
from sage_lab.faults import FaultNotEffectiveError
from sage_results.recording.verdict import ApplicationError, InconclusiveError, InfraError, WrongResultError

MISSED_DEADLINE = re.compile(
    r"within \d|in time|timed out|timeout|took \d|detected after \d|stalled for \d|s at most|"
    r"no answer|did not answer|does not answer|no heartbeat|had not ended",
    re.IGNORECASE,
)
"""How keywords, the managers and Ray say that time ran out. Results of operations reach a keyword only as text."""
MIN_LOST_SHARE = 0.4
MIN_LOST_SECONDS = 0.5


def judged(error: Exception) -> Exception:
    """What a keyword raised, as the type that says whose failure it is: the lab's errors are never the cluster's."""
    if isinstance(error, FaultNotEffectiveError | UnknownNodeError):  # a suite may name more nodes than there are
        return InconclusiveError(str(error))
    if isinstance(error, LabError):
        return InfraError(str(error))
    if not isinstance(error, AssertionError) and raised_by_the_lab(error):
        return InfraError(f"{type(error).__name__}: {error}")
    return error


def is_missed_deadline(error: Exception) -> bool:
    """Whether an error says only that something took too long."""
    has_another_cause = isinstance(error, WrongResultError | ApplicationError | InconclusiveError | InfraError)
    return not has_another_cause and bool(MISSED_DEADLINE.search(str(error)))


def excused(error: Exception, lost: float, seconds: float) -> Exception:
    """An InfraError for a deadline that was missed while the lab lost much of these ``seconds``; else the error."""
    if not is_missed_deadline(error) or lost < max(MIN_LOST_SECONDS, MIN_LOST_SHARE * seconds):
        return error
    message = textwrap.indent(str(error), "    ")  # so that its parts do not count one by one
    return InfraError(
        f"a deadline was missed while this machine withheld the CPU from the lab for {lost:.1f} of {seconds:.1f} s; "
        f"run it again without other load:\n{message}"
    )


def raised_by_the_lab(error: BaseException) -> bool:
    """Whether the lab is the last of the two products in the traceback of an unexpected error."""
    modules = [frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in walk_tb(error.__traceback__)]
    return next((module for module in reversed(modules) if module in {"sage_lab", "sage_cluster"}), "") == "sage_lab"
