"""Tells a workload's own stalls from those of a lab that got too little CPU."""

from __future__ import annotations

from sage_apps.judge.judge import WorkloadEvaluation
from sage_harness.blame import MIN_CPU_STARVED_SECONDS, make_starvation_error, reclassify_if_cpu_starved
from sage_harness.observers.host_stall import StallMonitor
from sage_results.recording.verdict import WrongResultError

MIN_CPU_STARVED_FRACTION_OF_STALL = 0.1
"""The minimum fraction of a stall that CPU starvation must cover to count as its cause.

Shorter starvation is ignored, because the controller itself competes with the lab for the CPU.
"""


def reclassify_starved_workload(error: Exception, evaluation: WorkloadEvaluation, monitor: StallMonitor) -> Exception:
    """Convert a workload's ``error`` to InfraError if the workload failed only because the lab got too little CPU.

    The error is converted if every violation is a stall that would have stayed within its time limit without the CPU
    starvation, or if only time limits were missed and the lab was starved for much of each stall. Failing that, a
    service's stall that is too long even without the starvation gives a WrongResultError, which nothing excuses later.
    Otherwise, ``error`` is returned unchanged.
    """
    violations = evaluation.violations
    if all(violation.is_time_limit_violation for violation in violations):
        # Heavy load costs more than the measured time: it also slows down a lab that runs, and the requests' sender.
        errors = [
            reclassify_if_cpu_starved(
                error, stall.seconds - monitor.subtract_lost_time(stall.start_time, stall.seconds), stall.seconds
            )
            for violation in violations
            if (stall := violation.stall)
        ]
        if errors and error not in errors:
            return errors[0]
    if evaluation.history.http_workload_names and any(
        monitor.subtract_lost_time(stall.start_time, stall.seconds) > stall.limit_seconds
        for violation in violations
        if (stall := violation.stall)
    ):
        return WrongResultError(str(error))
    classified_error = error
    for violation in violations:
        if (stall := violation.stall) is None:
            return error
        starved_seconds = stall.seconds - monitor.subtract_lost_time(stall.start_time, stall.seconds)
        if starved_seconds < max(
            stall.seconds - stall.limit_seconds,
            MIN_CPU_STARVED_SECONDS,
            MIN_CPU_STARVED_FRACTION_OF_STALL * stall.seconds,
        ):
            return error
        classified_error = make_starvation_error(error, starved_seconds, stall.seconds)
    return classified_error
