"""Stores this node's copy of the cluster's shared state. The shared state is also called the record.

The record holds the desired state of the nodes, the cluster definition (its shared configuration) and the leases. A
node that stores a copy is called a witness.

A lease expires according to this machine's monotonic clock, or when the machine reboots. The clocks of different
machines are never compared.
"""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files, intent, member_mark, stop_mark
from sage_cluster.on_node.deploy.environ import get_deploy_dir
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.system.file_lock import lock_exclusively

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import LeaseRequest, LeaseState, NodeSpec, SharedStateRecord, StateSyncSpec

INTENT_FILE_NAME = "intent"
CLUSTER_DEFINITION_KEY = "definition"
LEASES_FILE_NAME = "leases"
FINISHED_JOB_FILE_PREFIX = "finished-"
"""The prefix of the empty file that a declared job makes when it has succeeded."""


class RecordError(CannotError):
    """The controller sent a malformed update to the cluster's shared state."""


@runs_in("host")
def exchange(spec: StateSyncSpec) -> SharedStateRecord:
    """Merge the controller's copy of the cluster's shared state into this node's copy, and return the result.

    If ``spec`` contains a lease request, it is handled together with the merge, under one file lock. If ``spec`` has no
    entries and no lease request, nothing is written.

    If saving fails, the result holds the stored state and a ``problem`` message. Raises RecordError if the request is
    malformed.
    """
    record = _merge_request(spec)
    if os.path.isdir(get_deploy_dir(spec["sage_home"])):
        from sage_cluster.on_node.deploy.inventory import inventory

        record["code"] = inventory(spec)
    return record


def _merge_request(spec: StateSyncSpec) -> SharedStateRecord:
    try:
        received_entries = intent.unpack_entries(spec["entries"])
        received_definition = (
            intent.unpack_entries(spec["env"][CLUSTER_DEFINITION_KEY]) if CLUSTER_DEFINITION_KEY in spec["env"] else {}
        )
    except ValueError as error:
        raise RecordError(f"the entries for the cluster's record are damaged: {error}; try again") from error
    if not received_entries and not spec["lease"]:
        return _add_definition_to_record(spec, _build_record(_load_desired_state(spec), {}), spec["definition_tag"])
    try:
        with open(f"{cluster_files.make_cluster_data_dir(spec)}/lock", "a") as lock_file:
            lock_exclusively(lock_file)
            if received_definition and not _has_left_cluster(spec):
                cluster_files.write_json(
                    spec,
                    CLUSTER_DEFINITION_KEY,
                    {
                        "entries": intent.merge_entries(
                            _read_versioned_entries(spec, CLUSTER_DEFINITION_KEY), received_definition
                        )
                    },
                )
            stored_entries = _load_desired_state(spec)
            if (merged_entries := intent.merge_entries(stored_entries, received_entries)) != stored_entries:
                cluster_files.write_json(spec, INTENT_FILE_NAME, {"entries": merged_entries})
            leases = cluster_files.read_json(spec, LEASES_FILE_NAME)
            lease_outcome = _apply_lease_request(leases, spec["lease"]) if spec["lease"] else "none"
            if spec["lease"]:
                cluster_files.write_json(spec, LEASES_FILE_NAME, leases, sync_to_disk=False)
            record = _add_definition_to_record(spec, _build_record(merged_entries, leases), spec["definition_tag"])
    except OSError as error:
        problem = f"{cluster_files.get_cluster_data_dir(spec)} cannot be written: {error.strerror}"
        return {
            **_add_definition_to_record(spec, _build_record(_load_desired_state(spec), {}), spec["definition_tag"]),
            "problem": problem,
        }
    return {**record, "outcome": lease_outcome, "missed_stop": _is_head_running_despite_stop(spec, merged_entries)}


def _has_left_cluster(spec: NodeSpec) -> bool:
    marker_path = f"{cluster_files.get_cluster_data_dir(spec)}/{member_mark.REMOVED_FILE_NAME}"
    if not os.path.exists(marker_path):
        return False
    move = _read_versioned_entries(spec, INTENT_FILE_NAME).get(intent.NEW_HEAD_HOST_KEY, intent.EMPTY_ENTRY)
    return spec["role"] == "worker" or bool(move[2])


def read_shared_state(spec: NodeSpec) -> SharedStateRecord | None:
    """Return this node's copy of the cluster's shared state, or None if the node does not store one."""
    entries, leases = _load_desired_state(spec), cluster_files.read_json(spec, LEASES_FILE_NAME)
    return _add_definition_to_record(spec, _build_record(entries, leases), None) if entries or leases else None


def read_succeeded_job_keys(spec: NodeSpec) -> set[str]:
    """Return the keys of the configured jobs that have succeeded, either on this head or on an earlier one."""
    return {
        key.removeprefix(intent.FINISHED_JOB_KEY_PREFIX)
        for key in _load_desired_state(spec)
        if key.startswith(intent.FINISHED_JOB_KEY_PREFIX)
    }


def _add_definition_to_record(
    spec: NodeSpec, record: SharedStateRecord, controller_checksum: str | None
) -> SharedStateRecord:
    """Add the checksum of this node's copy of the cluster definition to ``record``, and return ``record``.

    ``controller_checksum`` is the checksum of the controller's copy. If the two differ, this node's whole copy is added
    too. If ``controller_checksum`` is None, only the checksum is added.
    """
    definition = _read_versioned_entries(spec, CLUSTER_DEFINITION_KEY)
    record["definition_tag"] = local_checksum = intent.compute_entries_checksum(definition)
    if controller_checksum not in (None, local_checksum):
        record["definition"] = intent.pack_entries(definition)
    return record


def _read_versioned_entries(spec: NodeSpec, name: str) -> intent.VersionedEntries:
    try:
        return intent.parse_entries(cluster_files.read_json(spec, name).get("entries", {}))
    except ValueError:
        return {}  # The next merge restores the entries from another copy.


def _load_desired_state(spec: NodeSpec) -> intent.VersionedEntries:
    job_keys = cluster_files.list_names_without_prefix(spec, FINISHED_JOB_FILE_PREFIX)
    return {
        **_read_versioned_entries(spec, INTENT_FILE_NAME),
        **{f"{intent.FINISHED_JOB_KEY_PREFIX}{job_key}": (0, 1, "yes", "") for job_key in job_keys},
    }


def _apply_lease_request(leases: dict[str, Any], request: LeaseRequest) -> str:
    """Apply a request to acquire, renew or release a lease, and return the outcome.

    The outcome is "taken" (by a new holder), "kept" (renewed by the same holder), "refused" or "released".
    """
    lease, requester = leases.get(request["name"]), request["holder"]
    requester_holds_lease = lease is not None and lease["holder"]["id"] == requester["id"]
    if not request["seconds"]:
        if lease and requester_holds_lease:
            lease["seconds"] = 0.0
        return "released"
    if lease and not requester_holds_lease and _get_lease_state(lease)["is_live"]:
        holder = lease["holder"]
        # A controller's file lock admits one process at a time, so an earlier holder from that controller has ended.
        if holder["controller"] != requester["controller"] and holder["id"] != request["replaces"]:
            lease["is_awaited"] = lease["is_awaited"] or request["waits"]
            return "refused"
    leases[request["name"]] = {
        "holder": requester,
        "seconds": request["seconds"],
        "clock": request["clock"],
        "earlier_clock": max(lease["earlier_clock"], 0 if requester_holds_lease else lease["clock"]) if lease else 0,
        "note": request["note"],
        "is_awaited": bool(lease and requester_holds_lease and lease["is_awaited"]),
        "boot": _read_boot_id(),
        "renewed": _get_uptime_seconds(),
    }
    return "kept" if requester_holds_lease else "taken"


def _build_record(entries: intent.VersionedEntries, leases: dict[str, Any]) -> SharedStateRecord:
    return {
        "entries": intent.pack_entries(entries),
        "leases": {name: _get_lease_state(lease) for name, lease in leases.items()},
        "outcome": "none",
        "missed_stop": False,
    }


def _get_lease_state(lease: dict[str, Any]) -> LeaseState:
    is_same_boot = lease["boot"] == _read_boot_id()
    age_seconds = _get_uptime_seconds() - (lease["renewed"] if is_same_boot else 0.0)
    return {
        "holder": lease["holder"],
        "age": age_seconds,
        "is_live": is_same_boot and age_seconds < lease["seconds"],
        "is_released": not lease["seconds"],
        "is_awaited": lease["is_awaited"],
        "clock": lease["earlier_clock"],
        "note": lease["note"],
    }


def _is_head_running_despite_stop(spec: NodeSpec, entries: intent.VersionedEntries) -> bool:
    """Return whether this node is a head that is still running although it should be stopped.

    A head keeps running if an operator's stop command never reached it.
    """
    clock, step, desired_state, _ = intent.get_node_entry(entries, spec["name"])
    if (
        spec["role"] != "head"
        or desired_state != intent.INTENT_STOPPED
        or any(stop_timestamp >= [clock, step] for stop_timestamp in stop_mark.list_stop_timestamps(spec))
    ):
        return False
    return any(process.role == "gcs" for process in find_session_processes(spec["temp_dir"]))


def _read_boot_id() -> str:
    with open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()


def _get_uptime_seconds() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)
