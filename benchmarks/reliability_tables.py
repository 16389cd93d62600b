"""Formats the results of repeated runs as console tables and as Markdown."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table

TARGET_PASS_RATE = 0.99
MAX_REPAIR_TIME_RATIO = 1.2


@dataclass(frozen=True)
class TimeBudget:
    """Time limits for detecting and repairing a fault, in seconds after its injection. None means no limit."""

    detection_seconds: float | None = None
    repair_seconds: float | None = None


PROCESS_DEATH_TIME_BUDGET = TimeBudget(detection_seconds=0.2)
RAYLET_DEATH_TIME_BUDGET = TimeBudget(detection_seconds=0.2, repair_seconds=30.0)
UNRESPONSIVE_NODE_TIME_BUDGET = TimeBudget(detection_seconds=5.0)
UNLIMITED_TIME_BUDGET = TimeBudget()
TIME_BUDGET_BY_FAULT = {
    "raylet killed": RAYLET_DEATH_TIME_BUDGET,
    "raylet terminated": RAYLET_DEATH_TIME_BUDGET,
    "raylet crash loop": PROCESS_DEATH_TIME_BUDGET,
    "gcs killed": PROCESS_DEATH_TIME_BUDGET,
    "dashboard killed": PROCESS_DEATH_TIME_BUDGET,
    "raylet stopped": UNRESPONSIVE_NODE_TIME_BUDGET,
    "gcs stopped": UNRESPONSIVE_NODE_TIME_BUDGET,
    "frozen": UNRESPONSIVE_NODE_TIME_BUDGET,
    "power cut": UNRESPONSIVE_NODE_TIME_BUDGET,
    "reboot": UNRESPONSIVE_NODE_TIME_BUDGET,
    "isolated": UNRESPONSIVE_NODE_TIME_BUDGET,
    "one way in": UNRESPONSIVE_NODE_TIME_BUDGET,
    "one way out": UNRESPONSIVE_NODE_TIME_BUDGET,
    "halves": UNRESPONSIVE_NODE_TIME_BUDGET,
    "rejecting": UNRESPONSIVE_NODE_TIME_BUDGET,
    "unplugged": UNRESPONSIVE_NODE_TIME_BUDGET,
}


def get_time_budget(fault_kind: str) -> TimeBudget:
    """Return the detection and repair time limits for a kind of fault. Unknown kinds have no limits."""
    return TIME_BUDGET_BY_FAULT.get(fault_kind, UNLIMITED_TIME_BUDGET)


def format_pass_rate(results: dict[str, Any]) -> str:
    """Format the pass rate and its confidence interval as one line."""
    rate, (lower_bound, upper_bound) = results["pass_rate"], results["interval"]
    rate_text = "-" if rate is None else f"{rate:.2%}"
    return (
        f"pass rate {rate_text} ({results['passed']} of {results['test_runs']} test runs in {results['runs']} runs), "
        f"95 % interval {lower_bound:.2%} to {upper_bound:.2%}; "
        f"aim: above {TARGET_PASS_RATE:.0%}; {results['skipped']} skipped"
    )


def format_markdown(results: dict[str, Any]) -> str:
    """Format the pass rate, the failed tests and each fault's detection and repair times as Markdown."""
    lines = [format_pass_rate(results), ""]
    lines += [
        f"- {name}: not passed in runs {', '.join(str(test['run']) for test in failed_runs)}"
        for name, failed_runs in results["failed"].items()
    ]
    lines += ["", "| fault | times | noticed | budget | Ray noticed | repaired |", "|---|---|---|---|---|---|"]
    for kind, detection_statistics in sorted(results["noticed"].items()):
        detection_limit = get_time_budget(kind).detection_seconds
        cells = [
            kind,
            str(detection_statistics["count"] + detection_statistics["missing"]),
            _format_statistics(detection_statistics, "no alarm"),
            "none" if detection_limit is None else f"{detection_limit:g}",
            _format_statistics(results["ray_noticed"][kind], "never"),
            _format_statistics(results["repaired"][kind], "nothing to repair"),
        ]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def _format_statistics(statistics: dict[str, Any], text_if_empty: str) -> str:
    if not statistics["count"]:
        return text_if_empty
    missing_count_text = f", {statistics['missing']} without" if statistics["missing"] else ""
    return f"{statistics['median']:.2f} ({statistics['min']:.2f} to {statistics['max']:.2f}{missing_count_text})"


def print_results(results: dict[str, Any], console: Console) -> None:
    """Print the pass rate, the flaky and failed tests, and the timing tables."""
    console.print(format_pass_rate(results), markup=False)
    for run_number, error in results["broken_runs"].items():
        console.print(f"run {run_number} broke: {error}", markup=False)
    for name, failed_runs in results["failed"].items():
        run_count = results["test_seconds"][name]["count"]
        kind = "flaky" if name in results["flaky"] else "never passed"
        console.print(f"{kind}: {name}: not passed in {len(failed_runs)} of {run_count} runs", markup=False)
        for test in failed_runs:
            first_line = (test["message"].strip().splitlines() or ["no message"])[0]
            console.print(f"    run {test['run']}, {test['outcome']}: {first_line}", markup=False)
    _print_table(console, "test times in seconds", results["test_seconds"], None)
    _print_table(
        console,
        "noticed, seconds after the fault hit",
        results["noticed"],
        lambda kind: get_time_budget(kind).detection_seconds,
    )
    _print_table(console, "Ray itself called it DEAD, seconds after the fault hit", results["ray_noticed"], None)
    _print_table(
        console,
        "repaired, seconds after the fault hit",
        results["repaired"],
        lambda kind: get_time_budget(kind).repair_seconds,
    )
    _print_table(console, "other measurements, seconds", results["measures"], None)
    if results["repair_per_plain_start"]["count"]:
        repair_ratio_rows = {"repair of a dead raylet / plain ray start": results["repair_per_plain_start"]}
        _print_table(console, "ratio", repair_ratio_rows, lambda _: MAX_REPAIR_TIME_RATIO)


def _print_table(
    console: Console, title: str, rows: dict[str, dict[str, Any]], get_limit: Callable[[str], float | None] | None
) -> None:
    """Print a table of timing statistics.

    If given, ``get_limit`` is called with a row's name and returns its time limit. A row passes if its median is within
    that limit and none of its measurements is missing.
    """
    if not rows:
        return
    table = Table(title=title, title_justify="left", box=box.SIMPLE_HEAD)
    for heading in (
        "",
        "count",
        "missing",
        "min",
        "median",
        "p95",
        "max",
        *(("budget", "median within budget") if get_limit else ()),
    ):
        table.add_column(heading)
    for name, row in sorted(rows.items()):
        cells = [str(row["count"]), str(row["missing"])]
        cells += ["-" if row[key] is None else f"{row[key]:.2f}" for key in ("min", "median", "p95", "max")]
        if get_limit:
            limit = get_limit(name)
            is_within_budget = (
                row["median"] is not None and not row["missing"] and limit is not None and row["median"] <= limit
            )
            cells += ["none", ""] if limit is None else [f"{limit:g}", "yes" if is_within_budget else "NO"]
        table.add_row(name, *cells)
    console.print(table)
