"""Reports this node's status: its Ray processes, their health, the load and the free disk space.

Avoid slow imports in this module: a status query spends most of its time starting Python and importing modules.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.deploy.inventory import read_inventory
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.run_record import read_run_record, select_parts
from sage_cluster.on_node.session.saved_job_files import report_job_files
from sage_cluster.on_node.session.sessions import (
    SETTINGS_FINGERPRINT_VARIABLE,
    check_no_foreign_ray,
    find_own_and_foreign_processes,
)
from sage_cluster.on_node.system.ports import find_listening_ports, get_raylet_identity, read_listening_sockets
from sage_cluster.on_node.system.processes import get_environ_value
from sage_cluster.on_node.watching.conditions import get_disk_space, get_oom_warnings, get_storage_warnings
from sage_cluster.on_node.watching.damage import JOBS_API_PART, find_ended_parts, is_jobs_api_silent
from sage_cluster.on_node.watching.raylet_health import get_raylet_health

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec, OptionalProbeFields, ProbeResponse, ProbeSpec
    from sage_cluster.on_node.session.sessions import Process


@runs_in("container or host")
def probe(spec: ProbeSpec) -> ProbeResponse:
    """Return the status of Ray on this node.

    On the head, the result also has Ray's list of nodes. If that list is unavailable, ``ray_problem`` gives the reason.
    """
    temp_dir = spec["temp_dir"]
    processes, foreign_processes = find_own_and_foreign_processes(temp_dir)
    raylet = next((process for process in processes if process.role == "raylet"), None)
    gcs = next((process for process in processes if process.role == "gcs"), None)
    sockets = read_listening_sockets()
    node_list_fields = _probe_ray_node_list(spec, gcs, foreign_processes)
    damaged_parts = find_ended_parts(read_run_record(temp_dir), raylet, processes)
    has_dashboard = "nodes" in node_list_fields and "dashboard" in select_parts(processes)
    if raylet and has_dashboard and is_jobs_api_silent(spec, raylet.address):
        damaged_parts.append(JOBS_API_PART)
    return {
        **node_list_fields,
        "damaged_parts": damaged_parts,
        **_read_cluster_wide_fields(spec, raylet if "nodes" in node_list_fields else None),
        "fingerprint": get_environ_value(raylet.environ, SETTINGS_FINGERPRINT_VARIABLE) if raylet else "",
        **_get_versions_if_requested(spec, raylet),
        "processes": [
            {"role": process.role, "pid": process.pid, "start": process.start, "state": process.state}
            for process in processes
        ],
        "raylet": {"pid": raylet.pid, "state": raylet.state, **get_raylet_identity(raylet, sockets)}
        if raylet
        else None,
        "code": read_inventory(spec, raylet.environ if raylet else None),
        "temp_dir": temp_dir,
        "gcs_running": gcs is not None,
        "health": "hung" if gcs and gcs.state == "T" else get_raylet_health(temp_dir, raylet),
        "ports": sorted(find_listening_ports([process.pid for process in processes], sockets=sockets)),
        "load": os.getloadavg()[0],
        "free_bytes": get_disk_space(temp_dir)[0],
        "warnings": (get_storage_warnings(spec, raylet) if raylet else []) + get_oom_warnings(temp_dir),
        **report_job_files(temp_dir, spec["log_dir"]),
        "clock": time.time(),
    }


def _probe_ray_node_list(spec: NodeSpec, gcs: Process | None, foreign_processes: list[Process]) -> OptionalProbeFields:
    try:
        check_no_foreign_ray(foreign_processes, spec["temp_dir"])
        if not gcs:
            return {}
        from sage_cluster.on_node.ray_api.ray_view import query_ray_nodes

        return {"nodes": query_ray_nodes(spec, gcs.address)}
    except CannotError as error:
        return {"ray_problem": str(error), "ray_timed_out": error.timed_out}


def _read_cluster_wide_fields(spec: NodeSpec, head_raylet: Process | None) -> OptionalProbeFields:
    """Return the cluster-wide fields of this node's status report.

    ``record`` is the node's copy of the cluster's shared state, if it has one. ``work`` is the status of the configured
    jobs and Serve applications, and is included only if the node is a responsive head.
    """
    file_names = cluster_files.list_names_without_prefix(spec, "")
    fields: OptionalProbeFields = {}
    with suppress(CannotError):
        if "leases.json" in file_names:
            from sage_cluster.on_node.cluster_record.record import read_shared_state

            if shared_state := read_shared_state(spec):
                fields["record"] = shared_state
        if head_raylet and spec["dashboard"] and "work.json" in file_names:
            from sage_cluster.on_node.declared_work.work import get_work_status_rows

            fields["work"] = get_work_status_rows(spec, head_raylet)
    return fields


def _get_versions_if_requested(spec: ProbeSpec, raylet: Process | None) -> OptionalProbeFields:
    if not spec["versions"]:
        return {}
    from sage_cluster.on_node.starting.versions import query_ray_versions, versions_from_environ
    from sage_cluster.on_node.system.environment import environment_of

    return {
        "versions": versions_from_environ(raylet.environ if raylet else ()) or query_ray_versions(environment_of(spec))
    }
