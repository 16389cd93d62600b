"""The cluster's record on a witness: the operators' intent, the cluster's definition, and the leases.

A lease ends by this machine's own monotonic clock, or with its reboot. No two clocks are ever compared.
"""

from __future__ import annotations

import fcntl
import time
from typing import TYPE_CHECKING

from sage_cluster.on_node import cluster_files, intent, stop_mark
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.sessions import session_processes

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import ExchangeSpec, LeaseRequest, LeaseState, NodeSpec, Record

INTENT = "intent"
DEFINITION = "definition"
LEASES = "leases"
FINISHED = "finished-"
"""The prefix of the empty file that a declared job makes when it has succeeded."""


class RecordError(CannotError):
    """The controller sent entries for the cluster's record that cannot be read."""


def exchange(spec: ExchangeSpec) -> Record:
    """Merge the controller's entries, serve its request for a lease, and return the record, all in one step.

    Where nothing can be stored, the answer has the ``problem`` and what could be read. A request without
    entries or a lease only reads. Raises RecordError.
    """
    try:
        given = intent.unpacked(spec["entries"])
        definition = intent.unpacked(spec["env"][DEFINITION]) if DEFINITION in spec["env"] else {}
    except ValueError as error:
        raise RecordError(f"the entries for the cluster's record are damaged: {error}; try again") from error
    if not given and not spec["lease"]:
        return _with_definition(spec, _record(_entries(spec), {}), spec["definition_tag"])
    try:
        with open(f"{cluster_files.make_directory(spec)}/lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if definition:
                cluster_files.write(spec, DEFINITION, {"entries": intent.merged(_stored(spec, DEFINITION), definition)})
            known = _entries(spec)
            if (entries := intent.merged(known, given)) != known:
                cluster_files.write(spec, INTENT, {"entries": entries})
            leases = cluster_files.read(spec, LEASES)
            outcome = _serve(leases, spec["lease"]) if spec["lease"] else "none"
            if spec["lease"]:
                cluster_files.write(spec, LEASES, leases, durable=False)
            record = _with_definition(spec, _record(entries, leases), spec["definition_tag"])
    except OSError as error:
        problem = f"{cluster_files.directory_of(spec)} cannot be written: {error.strerror}"
        return {**_with_definition(spec, _record(_entries(spec), {}), spec["definition_tag"]), "problem": problem}
    return {**record, "outcome": outcome, "missed_stop": _has_missed_stop(spec, entries)}


def read_record(spec: NodeSpec) -> Record | None:
    """Read the record without changing it; None if this node is not a witness."""
    entries, leases = _entries(spec), cluster_files.read(spec, LEASES)
    return _with_definition(spec, _record(entries, leases), None) if entries or leases else None


def finished_jobs(spec: NodeSpec) -> set[str]:
    """The declared jobs that have succeeded, on this head or on an earlier one."""
    return {key.removeprefix(intent.FINISHED) for key in _entries(spec) if key.startswith(intent.FINISHED)}


def _with_definition(spec: NodeSpec, record: Record, known_tag: str | None) -> Record:
    """Add the definition's tag, and the definition itself for a controller that asks with another tag."""
    definition = _stored(spec, DEFINITION)
    record["definition_tag"] = tag = intent.tag_of(definition)
    if known_tag not in (None, tag):
        record["definition"] = intent.packed(definition)
    return record


def _stored(spec: NodeSpec, name: str) -> intent.Entries:
    try:
        return intent.parsed(cluster_files.read(spec, name).get("entries", {}))
    except ValueError:
        return {}  # the other copies replace it


def _entries(spec: NodeSpec) -> intent.Entries:
    finished = cluster_files.names_with(spec, FINISHED)
    return {**_stored(spec, INTENT), **{f"{intent.FINISHED}{job}": (0, 1, "yes", "") for job in finished}}


def _serve(leases: dict[str, Any], request: LeaseRequest) -> str:
    """Apply a lease request. Returns "kept" (no other holder in between), "taken", "refused" or "released"."""
    lease, asking = leases.get(request["name"]), request["holder"]
    is_own = lease is not None and lease["holder"]["id"] == asking["id"]
    if not request["seconds"]:
        if lease and is_own:
            lease["seconds"] = 0.0
        return "released"
    if lease and not is_own and _state(lease)["is_live"]:
        holder = lease["holder"]
        # A controller's own lock lets only one of its processes ask, so its earlier holder has ended.
        if holder["controller"] != asking["controller"] and holder["id"] != request["replaces"]:
            lease["is_awaited"] = lease["is_awaited"] or request["waits"]
            return "refused"
    leases[request["name"]] = {
        "holder": asking,
        "seconds": request["seconds"],
        "clock": request["clock"],
        "earlier_clock": max(lease["earlier_clock"], 0 if is_own else lease["clock"]) if lease else 0,
        "note": request["note"],
        "is_awaited": bool(lease and is_own and lease["is_awaited"]),
        "boot": _boot(),
        "renewed": _now(),
    }
    return "kept" if is_own else "taken"


def _record(entries: intent.Entries, leases: dict[str, Any]) -> Record:
    return {
        "entries": intent.packed(entries),
        "leases": {name: _state(lease) for name, lease in leases.items()},
        "outcome": "none",
        "missed_stop": False,
    }


def _state(lease: dict[str, Any]) -> LeaseState:
    is_of_this_boot = lease["boot"] == _boot()
    age = _now() - (lease["renewed"] if is_of_this_boot else 0.0)
    return {
        "holder": lease["holder"],
        "age": age,
        "is_live": is_of_this_boot and age < lease["seconds"],
        "is_released": not lease["seconds"],
        "is_awaited": lease["is_awaited"],
        "clock": lease["earlier_clock"],
        "note": lease["note"],
    }


def _has_missed_stop(spec: NodeSpec, entries: intent.Entries) -> bool:
    """Whether this head runs although it is to be stopped, and that stop has not reached it."""
    clock, step, value, _ = intent.entry_of(entries, spec["name"])
    if spec["role"] != "head" or value != intent.STOPPED or any(v >= [clock, step] for v in stop_mark.versions(spec)):
        return False
    return any(p.role == "gcs" for p in session_processes(spec["temp_dir"]))


def _boot() -> str:
    with open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()


def _now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)
