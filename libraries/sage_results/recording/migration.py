"""Reads test results in the format of the first release, which wrote ``recordings.json`` but no ``run.json``."""

from __future__ import annotations

from typing import Any

from sage_results.recording.figures import BudgetVerdict, FaultTimings, NodeTimings
from sage_results.recording.recording import Fault, FaultTimeLimits, Observation, Operation, Recording

JsonObject = dict[str, Any]


def convert_legacy_test(test: JsonObject, start_time: float) -> tuple[Recording, list[FaultTimings]]:
    """Convert a test from the first release's format to a `Recording` and a list of fault timings.

    The old format stores times relative to the start of the test, so ``start_time`` is added to them.
    """

    def convert_observations(key: str) -> tuple[Observation, ...]:
        return tuple(
            Observation(observation["node"], observation["state"], start_time + observation["at"])
            for observation in test[key]
        )

    fault_timings = [
        _convert_legacy_fault(number, fault, start_time) for number, fault in enumerate(test["faults"], start=1)
    ]
    recording = Recording(
        start_time,
        start_time + test["seconds"],
        convert_observations("states"),
        convert_observations("supervisor"),
        operations=tuple(
            Operation(
                operation["operation"],
                start_time + operation["begin"],
                _offset_to_timestamp(start_time, operation["end"]),
            )
            for operation in test["operations"]
        ),
        faults=tuple(operation.fault for operation in fault_timings),
        unreadable=test["unreadable_lines"],
    )
    return recording, fault_timings


def _convert_legacy_fault(number: int, fault_data: JsonObject, start_time: float) -> FaultTimings:
    injection_time = start_time + fault_data["injected"]
    has_exceeded_limit = BudgetVerdict.OVER_BUDGET.value in (fault_data["noticed_kept"], fault_data["repaired_kept"])
    has_limits = fault_data["repaired_budget"] is not None and fault_data["noticed_budget"] is not None
    fault = Fault(
        fault_data["fault"],
        fault_data["kind"],
        tuple(fault_data["targets"]),
        injection_time,
        _offset_to_timestamp(injection_time, fault_data["effective"]),
        _offset_to_timestamp(injection_time, fault_data["healed"]),
        not fault_data["took_effect"],
        {node: injection_time + delay for node, delay in fault_data["struck"].items()},
        FaultTimeLimits(fault_data["noticed_budget"], fault_data["repaired_budget"], has_exceeded_limit)
        if has_limits
        else None,
    )
    # The old format stores these timings once per fault, not once per target node.
    node_timings = NodeTimings(
        "running", *(fault_data[key] for key in ("noticed", "decided", "repaired", "quarantined"))
    )
    return FaultTimings(
        number, fault, fault_data["watched"], dict.fromkeys(fault.targets, node_timings), fault_data["ray_noticed"]
    )


def _offset_to_timestamp(base_time: float, seconds: float | None) -> float | None:
    return None if seconds is None else base_time + seconds
