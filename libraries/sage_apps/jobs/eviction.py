"""Make sure that an eviction meets a job, which may end before a cloud's notice would run out."""

from __future__ import annotations

import math
from dataclasses import replace

from sage_apps.jobs.verdict import JobRun
from sage_apps.observers.components import TASK_KIND, Component
from sage_harness.vocabulary.row import ScenarioRow
from sage_lab.faults import FaultKind
from sage_lab.faults.families.node import DEFAULT_NOTICE_SECONDS
from sage_results.recording.recording import Fault

MAX_NOTICE_FRACTION = 0.25
"""The part of a job's working time that the default notice may take. The notice comes after a third of that time."""


def fit_notice(row: ScenarioRow, run_seconds: float) -> tuple[ScenarioRow, list[str]]:
    """Shorten the default notice of an eviction for a short job. Return the row, and advice that says so."""
    notice = round(MAX_NOTICE_FRACTION * run_seconds, 1)
    if FaultKind.EVICTED not in row.faults.names or "notice" in row.options or notice >= DEFAULT_NOTICE_SECONDS:
        return row, []
    advice = f"the job is short, so the notice was only {notice:g} s; to test your provider's, let it run longer"
    return replace(row, options={**row.options, "notice": notice}), [advice]


def get_impact_time(fault: Fault) -> float:
    """Return the time until which the job could work, and save its state. For an eviction, the notice ends then."""
    return fault.effective if has_notice(fault) and fault.effective is not None else fault.injected


def drop_components_that_ended(components: set[Component], fault: Fault, run: JobRun) -> set[Component]:
    """Return the components without the actors and placement groups that ended during the notice of an eviction.

    In a longer run they would have met the power cut. A task that ends in time is what the notice is for.
    """
    if not has_notice(fault) or fault.effective is None:
        return components
    remaining = run.placement_history.find_components_on_nodes_during(
        run.activity.busy_spans_by_node, fault.effective, math.inf
    )
    return {component for component in components if component.kind == TASK_KIND or component in remaining}


def has_notice(fault: Fault) -> bool:
    """Return whether the work on the fault's targets was given time to end."""
    return fault.kind == FaultKind.EVICTED
