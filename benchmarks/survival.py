"""Measures how workloads are affected by faults, with and without a supervisor."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import asdict
from statistics import median
from typing import Any

from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from sage_apps.judge import history
from sage_apps.judge.judge import WorkloadEvaluation, evaluate_history
from sage_apps.workloads.running import RunningWorkloads
from sage_cluster import ClusterManager, ConfigManager
from sage_harness.vocabulary.workload import Workload
from sage_lab import Lab
from sage_lab.faults import FaultKind, inject
from sage_results.recording.recording import Fault

MIXED_WORKLOAD = Workload.parse("tasks, actors, named actor, placement groups")
FAULT_TARGET_NODE = "worker-3"
"""The node that receives the faults. It is the last worker, which hosts the workload's named actor."""
WORKER_COUNT = 3
DURATION_SECONDS_BY_FAULT = {
    FaultKind.WORKER_PROCESS_KILLED: 0.0,
    FaultKind.RAYLET_KILLED: 0.0,
    FaultKind.POWER_CUT: 5.0,
    FaultKind.FROZEN: 5.0,
    FaultKind.ISOLATED: 5.0,
    FaultKind.REJECTING: 5.0,
}
"""The duration of each fault, in seconds."""
WORKLOAD_WARM_UP_SECONDS = 2.0
SUPERVISED_VARIANT, UNSUPERVISED_VARIANT = "supervised", "unsupervised"


def measure_survival(lab_name: str, rounds: int, selected_fault: FaultKind | None = None) -> dict[str, Any]:
    """Inject faults into one of three workers, and measure the effect on running workloads.

    Each fault is injected ``rounds`` times with a supervisor and ``rounds`` times without one. If ``selected_fault`` is
    given, only that fault is used. Returns the median results for each fault and workload, with and without a
    supervisor. The result also lists the workload checks that failed.
    """
    samples_by_case: dict[tuple[str, str, str], list[dict[str, Any]]] = defaultdict(list)
    violations_by_case: dict[tuple[str, str], list[str]] = defaultdict(list)
    with temporary_lab(lab_name, WORKER_COUNT) as lab:
        manager = ClusterManager(ConfigManager(lab.config_path))
        try:
            for round_index in range(rounds):
                for variant in (
                    (SUPERVISED_VARIANT, UNSUPERVISED_VARIANT)
                    if round_index % 2
                    else (UNSUPERVISED_VARIANT, SUPERVISED_VARIANT)
                ):
                    _start_cluster(manager, variant)
                    for kind, duration in (
                        {selected_fault: DURATION_SECONDS_BY_FAULT[selected_fault]}
                        if selected_fault
                        else DURATION_SECONDS_BY_FAULT
                    ).items():
                        evaluation = _run_with_fault(lab, manager, kind, duration)
                        violations_by_case[kind.value, variant] += [item.message for item in evaluation.violations]
                        for workload_stats in evaluation.workload_stats:
                            samples_by_case[kind.value, variant, workload_stats.name].append(asdict(workload_stats))
                        stall_summary = ", ".join(
                            f"{item.name} {item.stall:.1f} s" for item in evaluation.workload_stats
                        )
                        log(f"round {round_index + 1}, {variant}, {kind.value}: longest waits: {stall_summary}")
                        _start_cluster(manager, variant)
        finally:
            manager.stop_cluster()
            manager.close()
    rows = [
        {"fault": kind, "way": variant, "work": workload_name, "rounds": len(samples), **_summarise_samples(samples)}
        for (kind, variant, workload_name), samples in samples_by_case.items()
    ]
    return {
        "workers": WORKER_COUNT,
        "lasting": {fault_kind.value: seconds for fault_kind, seconds in DURATION_SECONDS_BY_FAULT.items()},
        "rows": rows,
        "broken": _format_violations(violations_by_case),
    }


def format_stall_table(result: dict[str, Any]) -> str:
    """Return a Markdown table of how long each fault (row) stalled each workload (column).

    A cell such as ``1.0 (2.0) / 3.0 (4.0)`` gives the longest stall in seconds, first with a supervisor and then
    without. Each round has one longest stall. The cell shows their median and, in parentheses, their maximum.
    """
    rows = {(row["fault"], row["way"], row["work"]): row for row in result["rows"]}
    workloads = list(dict.fromkeys(workload_name for _, _, workload_name in rows))
    lines = [f"| fault | {' | '.join(workloads)} |", "|---" * (len(workloads) + 1) + "|"]
    for fault in dict.fromkeys(fault for fault, _, _ in rows):
        cells = []
        for workload_name in workloads:
            variant_rows = [
                rows[fault, variant, workload_name] for variant in (SUPERVISED_VARIANT, UNSUPERVISED_VARIANT)
            ]
            lost_request_count = max(row["lost"] for row in variant_rows)
            stall_summary = " / ".join(f"{row['stall']:.1f} ({row['worst stall']:.1f})" for row in variant_rows)
            cells.append(stall_summary + (f", {lost_request_count:g} lost" if lost_request_count else ""))
        lines.append(f"| {fault} | {' | '.join(cells)} |")
    return "\n".join(lines)


def _start_cluster(manager: ClusterManager, variant: str) -> None:
    """Start all nodes, with or without a supervisor."""
    manager.config.set("recovery.enabled", variant == SUPERVISED_VARIANT)
    if variant == UNSUPERVISED_VARIANT:
        manager.supervision.end()
    result = manager.start_cluster(wait=60)
    if not result.success:
        raise BenchmarkError(result.message, where=variant, fix="see the logs of that node")


def _run_with_fault(lab: Lab, manager: ClusterManager, kind: FaultKind, duration: float) -> WorkloadEvaluation:
    config = manager.config.load()
    gcs_address = f"{lab.node('head').cluster_address}:{config.head.head_port}"
    workload = RunningWorkloads(lab, MIXED_WORKLOAD.programs, lab.node("head").python, gcs_address, {})
    time.sleep(WORKLOAD_WARM_UP_SECONDS)
    injected_at = time.monotonic()
    with inject(lab, kind, FAULT_TARGET_NODE, duration=duration or None):
        time.sleep(duration)
    fault = Fault("", kind.value, (FAULT_TARGET_NODE,), injected_at, healed=time.monotonic())
    events = [*workload.stop(), history.fault_to_event(fault)]
    return evaluate_history(history.build_history(sorted(events, key=lambda event: event.at)))


def _summarise_samples(samples: Sequence[dict[str, Any]]) -> dict[str, float]:
    metric_names = ("asked", "failed", "lost", "stall")
    return {key: round(median(sample[key] for sample in samples), 2) for key in metric_names} | {
        "worst stall": round(max(sample["stall"] for sample in samples), 2)
    }


def _format_violations(violations: dict[tuple[str, str], list[str]]) -> dict[str, list[str]]:
    return {f"{kind}, {variant}": messages for (kind, variant), messages in violations.items() if messages}
