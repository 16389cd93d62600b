"""Classifies errors by cause, so that a lab error never counts as a failure of the cluster."""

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
"""Matches timeout messages of keywords, the managers and Ray. Operation errors reach a keyword only as text."""
MIN_LOST_SHARE = 0.4
MIN_LOST_SECONDS = 0.5


def judged(error: Exception) -> Exception:
    """Convert a lab error to InfraError or InconclusiveError. Other errors are returned unchanged."""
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


def blame_cpu_shortage(error: Exception, lost: float, seconds: float) -> Exception:
    """Convert a timeout to InfraError if the lab lacked CPU for much of ``seconds``; otherwise return the error."""
    if not is_missed_deadline(error) or lost < max(MIN_LOST_SECONDS, MIN_LOST_SHARE * seconds):
        return error
    message = textwrap.indent(str(error), "    ")  # so that the verdict does not classify each part separately
    return InfraError(
        f"a deadline was missed while this machine withheld the CPU from the lab for {lost:.1f} of {seconds:.1f} s; "
        f"run it again without other load:\n{message}"
    )


def raised_by_the_lab(error: BaseException) -> bool:
    """Whether `sage_lab`, rather than `sage_cluster`, is innermost in the error's traceback."""
    modules = [frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in walk_tb(error.__traceback__)]
    return next((module for module in reversed(modules) if module in {"sage_lab", "sage_cluster"}), "") == "sage_lab"
