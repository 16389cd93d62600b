"""Converts the results and event files of earlier releases to today's format as they are read."""

from __future__ import annotations

from typing import Any

JsonObject = dict[str, Any]


def migrate_event(event: JsonObject) -> JsonObject:
    """Return a line of a journal or fault log with today's names. Up to 0.6.0, ``injected_at`` was also ``acted``."""
    migrated = {**event}
    if "acted" in migrated:
        migrated.setdefault("injected_at", migrated.pop("acted"))
    if migrated.get("event") == "torn":
        migrated["event"] = "interrupted"
    return migrated


def migrate_run(run: JsonObject) -> JsonObject:
    """Give the content of ``run.json`` its scope. In 0.7.0, each requirement named the tests that it had matched."""
    requirements = [
        {**one, "tests": list(dict.fromkeys([*one["tests"], *(name for _, name in one["expected"])]))}
        for one in run.get("requirements", ())
    ]
    return {"scope": {"requirements": requirements}, **run}


def migrate_recordings(recordings: JsonObject) -> JsonObject:
    """Convert the content of ``recordings.json`` to that of ``run.json``, which release 0.1.0 did not write.

    The file stores times relative to the start of each test, but not when the test started. Each test is therefore
    assumed to start when the previous one ends. Raises KeyError or TypeError if the content is incomplete.
    """
    tests, start_time = [], 0.0
    for test in recordings["results"]:
        tests.append(_convert_test(test, start_time))
        start_time += test["seconds"]
    return {**{key: recordings[key] for key in ("suite", "time", "measures")}, "tests": tests}


def _convert_test(test: JsonObject, start_time: float) -> JsonObject:
    def convert_observations(key: str) -> list[JsonObject]:
        return [{**observation, "at": start_time + observation["at"]} for observation in test[key]]

    figures = [_convert_fault(number, fault, start_time) for number, fault in enumerate(test["faults"], start=1)]
    recording = {
        "begin": start_time,
        "end": start_time + test["seconds"],
        "observations": convert_observations("states"),
        "supervisor_view": convert_observations("supervisor"),
        "operations": [
            {
                "name": operation["operation"],
                "begin": start_time + operation["begin"],
                "end": _offset_to_timestamp(start_time, operation["end"]),
            }
            for operation in test["operations"]
        ],
        "faults": [timings["fault"] for timings in figures],
        "unreadable": test["unreadable_lines"],
    }
    return {
        **{key: test[key] for key in ("name", "suite", "outcome", "message")},
        "recording": recording,
        "figures": figures,
    }


def _convert_fault(number: int, stored: JsonObject, start_time: float) -> JsonObject:
    injected = start_time + stored["injected"]
    delay_by_node = stored["injected_at" if "injected_at" in stored else "struck"]
    limits = {
        "noticed": stored["noticed_budget"],
        "repaired": stored["repaired_budget"],
        "failed": "over budget" in (stored["noticed_kept"], stored["repaired_kept"]),
    }
    fault = {
        "id": stored["fault"],
        "kind": stored["kind"],
        "targets": stored["targets"],
        "injected": injected,
        "effective": _offset_to_timestamp(injected, stored["effective"]),
        "healed": _offset_to_timestamp(injected, stored["healed"]),
        "ineffective": not stored["took_effect"],
        "injected_at": {node: injected + delay for node, delay in delay_by_node.items()},
        "limits": None if None in limits.values() else limits,
    }
    # The file stores these timings once per fault, not once per target node.
    timings = {"before": "running", **{key: stored[key] for key in ("noticed", "decided", "repaired", "quarantined")}}
    return {
        "number": number,
        "fault": fault,
        "watched": stored["watched"],
        "nodes": dict.fromkeys(stored["targets"], timings),
        "ray_noticed": stored["ray_noticed"],
    }


def _offset_to_timestamp(base_time: float, seconds: float | None) -> float | None:
    return None if seconds is None else base_time + seconds
