"""Statistics over repeated runs: the pass rate and its confidence interval, flaky tests, and timings."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from statistics import median
from typing import Any

from sage_results.recording.verdict import Outcome
from sage_results.report.comparison import compute_wilson_interval

PLAIN_RAY_START_METRIC = "plain ray start"
RAYLET_DEATH_FAULTS = ("raylet killed", "raylet terminated")


def summarise_runs(runs: Sequence[dict[str, Any]]) -> dict[str, Any]:
    """Compute the pass rate, its confidence interval, the flaky tests and timings in seconds over all runs."""
    results_by_test: dict[str, list[dict[str, Any]]] = {}
    skipped_count = 0
    for run in runs:
        for name, test in run["tests"].items():
            if test["outcome"] == Outcome.SKIPPED:
                skipped_count += 1
            else:
                results_by_test.setdefault(name, []).append({"run": run["run"], **test})
    all_test_results = [test for tests in results_by_test.values() for test in tests]
    passed_count = sum(map(has_passed, all_test_results))
    faults_by_kind: dict[str, list[dict[str, Any]]] = {}
    for fault in (fault for run in runs for fault in run["faults"] if fault["took_effect"]):
        faults_by_kind.setdefault(fault["kind"], []).append(fault)
    return {
        "runs": len(runs),
        "broken_runs": {str(run["run"]): run["error"] for run in runs if run["error"]},
        "test_runs": len(all_test_results),
        "passed": passed_count,
        "skipped": skipped_count,
        "pass_rate": passed_count / len(all_test_results) if all_test_results else None,
        "interval": compute_wilson_interval(passed_count, len(all_test_results)),
        "flaky": [name for name, tests in results_by_test.items() if 0 < sum(map(has_passed, tests)) < len(tests)],
        "failed": {
            name: [test for test in tests if not has_passed(test)]
            for name, tests in results_by_test.items()
            if not all(map(has_passed, tests))
        },
        "test_seconds": {
            name: summarise_values(test["seconds"] for test in tests) for name, tests in results_by_test.items()
        },
        "noticed": {
            kind: summarise_values(fault["noticed"] for fault in faults) for kind, faults in faults_by_kind.items()
        },
        "ray_noticed": {
            kind: summarise_values(fault["ray_noticed"] for fault in faults) for kind, faults in faults_by_kind.items()
        },
        "repaired": {
            kind: summarise_values(fault["repaired"] for fault in faults) for kind, faults in faults_by_kind.items()
        },
        "measures": {
            name: summarise_values(value for run in runs for value in run["measures"].get(name, []))
            for name in dict.fromkeys(name for run in runs for name in run["measures"])
        },
        "repair_per_plain_start": summarise_repair_time_ratios(runs),
        "each_run": list(runs),
    }


def drop_overlapping_faults(faults: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Filter out the faults that were injected while an earlier fault of the same test was still active.

    When two faults overlap, the earlier one distorts the detection and repair times of the later one.
    """

    def is_active_at(earlier_fault: dict[str, Any], timestamp: float) -> bool:
        return earlier_fault["healed"] is None or bool(earlier_fault["injected"] + earlier_fault["healed"] > timestamp)

    return [
        fault
        for fault_index, fault in enumerate(faults)
        if not any(is_active_at(earlier_fault, fault["injected"]) for earlier_fault in faults[:fault_index])
    ]


def summarise_repair_time_ratios(runs: Iterable[dict[str, Any]]) -> dict[str, float | int | None]:
    """Summarise how long raylet repairs take relative to a plain `ray start`.

    Each repair is timed from the detection of the dead raylet, and is compared with `ray start` in the same run.
    """
    ratios: list[float | None] = []
    for run in runs:
        ray_start_durations = run["measures"].get(PLAIN_RAY_START_METRIC)
        for fault in run["faults"]:
            if not ray_start_durations or fault["kind"] not in RAYLET_DEATH_FAULTS or len(fault["targets"]) > 1:
                continue
            was_detected_and_repaired = fault["repaired"] is not None and fault["noticed"] is not None
            ratios.append(
                (fault["repaired"] - fault["noticed"]) / median(ray_start_durations)
                if was_detected_and_repaired
                else None
            )
    return summarise_values(None if ratio is None else round(ratio, 3) for ratio in ratios)


def has_passed(test: dict[str, Any]) -> bool:
    """Return whether a test passed."""
    return bool(test["outcome"] == Outcome.PASSED)


def summarise_values(values: Iterable[float | None]) -> dict[str, float | int | None]:
    """Return the count, minimum, median, 95th percentile (nearest rank) and maximum of the values.

    None values are counted separately as ``missing``.
    """
    all_values = list(values)
    sorted_values = sorted(value for value in all_values if value is not None)
    counts: dict[str, float | int | None] = {
        "count": len(sorted_values),
        "missing": len(all_values) - len(sorted_values),
    }
    if not sorted_values:
        return {**counts, "min": None, "median": None, "p95": None, "max": None}
    p95 = sorted_values[math.ceil(0.95 * len(sorted_values)) - 1]
    return {
        **counts,
        "min": sorted_values[0],
        "median": round(median(sorted_values), 3),
        "p95": p95,
        "max": sorted_values[-1],
    }
