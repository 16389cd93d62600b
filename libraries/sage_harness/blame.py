"""Classifies errors by cause, so that a lab error never counts as a failure of the cluster."""

from __future__ import annotations

import re
import textwrap
import time
from traceback import walk_tb

from robot.api import SkipExecution
from robot.errors import ExecutionStatus  # type: ignore[import-untyped]  # it has no type hints

from sage_cluster import ClusterStatus, OperationResult
from sage_cluster.errors import SageError
from sage_harness.context import Context
from sage_harness.managers.choice import DEFAULT_MANAGER_MODULE, get_selected_manager
from sage_lab import LabError, UnknownNodeError
from sage_lab.faults import FaultNotEffectiveError
from sage_lab.state import is_lab_complete
from sage_results.recording.verdict import (
    DeadlineError,
    InconclusiveError,
    InfraError,
    WrongResultError,
)

TIMEOUT_MESSAGE_PATTERN = re.compile(
    r"within \d|in time|timed out|(?<![.\w-])timeout(?![_=:])|(?<!\d and )no answer|did not answer|does not answer|"
    r"no heartbeat",
    re.IGNORECASE,
)
"""Matches the timeout messages of outside managers, but not the name of a setting.

Outside managers may have only text. Ours say in their errors and results whether a time limit was missed.
"""
MIN_STARVED_FRACTION_OF_STEP = 0.4
"""The minimum fraction of a step's duration that CPU starvation must cover to explain its timeout."""
MIN_CPU_STARVED_SECONDS = 0.5


def classify_error(error: Exception) -> Exception:
    """Convert a lab error to InfraError or InconclusiveError. Other errors are returned unchanged."""
    if isinstance(error, FaultNotEffectiveError | UnknownNodeError):  # a suite may name more nodes than there are
        return InconclusiveError(str(error))
    if isinstance(error, LabError):
        return InfraError(str(error))
    if not isinstance(error, AssertionError) and is_raised_by_lab(error):
        return InfraError(f"{type(error).__name__}: {error}")
    return error


def make_operation_error(message: str, result: OperationResult) -> AssertionError:
    """Return an error with ``message`` for a failed operation: a DeadlineError if the managers report a timeout."""
    timed_out = has_timed_out(result) or _is_outside_timeout(result.message)
    return (DeadlineError if timed_out else AssertionError)(message)


def is_timeout_error(error: Exception) -> bool:
    """Return whether an error reports a missed time limit."""
    return isinstance(error, DeadlineError | TimeoutError) or (
        isinstance(error, SageError) and (error.timed_out or _is_outside_timeout(str(error)))
    )


def _is_outside_timeout(message: str) -> bool:
    return get_selected_manager() != DEFAULT_MANAGER_MODULE and bool(TIMEOUT_MESSAGE_PATTERN.search(message))


def has_timed_out(answer: object) -> bool:
    """Return whether a status or an operation's result from the managers rests on a missed time limit."""
    if isinstance(answer, ClusterStatus):
        return any(node.timed_out for node in answer.nodes)
    return isinstance(answer, OperationResult) and answer.timed_out


def reclassify_if_cpu_starved(
    error: Exception, starved_seconds: float, elapsed_seconds: float, *, follows_timeout: bool = False
) -> Exception:
    """Convert a timeout error to InfraError if CPU starvation explains it. Other errors are returned unchanged.

    The failed step took ``elapsed_seconds``. For ``starved_seconds`` of that time, the lab got no CPU.
    ``follows_timeout`` says that the step judged an answer that `has_timed_out`, so that any failed check counts.
    """
    is_timeout = is_timeout_error(error) or (follows_timeout and type(error) in (AssertionError, WrongResultError))
    if not is_timeout or starved_seconds < max(MIN_CPU_STARVED_SECONDS, MIN_STARVED_FRACTION_OF_STEP * elapsed_seconds):
        return error
    return make_starvation_error(error, starved_seconds, elapsed_seconds)


def make_starvation_error(error: Exception, starved_seconds: float, elapsed_seconds: float) -> InfraError:
    """Return an InfraError that blames ``error`` on the time for which the lab got no CPU."""
    message = textwrap.indent(str(error), "    ")  # so that the verdict does not classify each part separately
    return InfraError(
        f"a deadline was missed while the lab was starved of CPU for {starved_seconds:.1f} of "
        f"{elapsed_seconds:.1f} s; run it again without other load:\n{message}"
    )


def reclassify_if_lab_failed(
    error: Exception, context: Context, start_time: float, *, follows_timeout: bool = False
) -> Exception:
    """Return an InfraError if ``error`` occurred because the lab was removed or starved of CPU.

    Otherwise, return ``error`` unchanged. CPU starvation is measured from ``start_time``, a monotonic time.
    """
    if not isinstance(error, InfraError | SkipExecution | ExecutionStatus) and not is_lab_complete(context.lab.name):
        return InfraError(
            f"the lab {context.lab.name} was removed during the run; give each concurrent run its own SAGE_LAB:\n"
            f"{textwrap.indent(str(error), '    ')}"
        )
    starved_seconds = context.stall_monitor.seconds_lost_since(start_time)
    return reclassify_if_cpu_starved(
        error, starved_seconds, time.monotonic() - start_time, follows_timeout=follows_timeout
    )


def is_raised_by_lab(error: BaseException) -> bool:
    """Return whether an error originated in `sage_lab` rather than in `sage_cluster`.

    If the traceback passes through both packages, the one closer to the ``raise`` counts as the origin.
    """
    traceback_packages = [
        frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in walk_tb(error.__traceback__)
    ]
    return (
        next((package for package in reversed(traceback_packages) if package in {"sage_lab", "sage_cluster"}), "")
        == "sage_lab"
    )
