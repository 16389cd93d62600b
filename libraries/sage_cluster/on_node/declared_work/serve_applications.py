"""Lists all Serve applications on the head, declared or not, and moves the declared ones to another release."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.declared_work.serve_pin import pin_application
from sage_cluster.on_node.declared_work.serve_status import summarise_application
from sage_cluster.on_node.declared_work.work import WORK_CONFIG_FILE_NAME, lock_work_config_file
from sage_cluster.on_node.declared_work.work_packages import publish_packages
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.ray_view import query_ray_nodes, run_in_ray_python
from sage_cluster.on_node.ray_api.rest_api import SERVE_API_PATH, RayRestClient, WorkError
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.system.ports import join_host_port

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import (
        NodeSpec,
        PinApplicationsSpec,
        PinnedApplications,
        ServeApplicationList,
        ServeQuerySpec,
    )
    from sage_cluster.on_node.session.sessions import Process

CONTROLLER_TITLE = "ray::ServeController"
SERVE_DETAILS_PROGRAM = """
import json, sys, ray
ray.init(address=sys.argv[1], _node_ip_address=sys.argv[2], log_to_driver=False, logging_level="ERROR")
controller = ray.get_actor("SERVE_CONTROLLER_ACTOR", namespace="serve")
print("\\n" + json.dumps(ray.get(controller.get_serve_instance_details.remote())["applications"], default=str))
"""


@runs_in("image")
def list_applications(spec: ServeQuerySpec) -> ServeApplicationList:
    """Return Serve's applications, or a ``problem`` if Serve does not answer. Raises WorkError if the head is down.

    Serve is not asked unless it runs or is expected to, because the first question makes the dashboard import it.
    """
    processes = find_session_processes(spec["temp_dir"])
    raylet = _find_head_raylet(processes)
    content = cluster_files.read_json(spec, WORK_CONFIG_FILE_NAME)
    declared = list(_get_declared_applications(content, raylet))
    if spec["expects_serve"] and content.get("has_serve") and not declared:
        problem = "this head has not restored the declared work yet, which 'sage-cluster reconcile' does"
        return {"applications": [], "declared": [], "problem": problem}
    has_controller = any(process.argv and process.argv[0].startswith(CONTROLLER_TITLE) for process in processes)
    if not (declared or has_controller or spec["expects_serve"]):
        return {"applications": [], "declared": []}
    try:
        details = _fetch_details(spec, raylet, is_declared=bool(declared))
        # Asked last, so that a node that has died meanwhile is not counted.
        alive = {node["node_id"] for node in query_ray_nodes(spec, raylet.address) if node["state"] == "ALIVE"}
    except CannotError as error:
        return {"applications": [], "declared": declared, "problem": str(error)}
    return {
        "applications": [summarise_application(name, each, alive) for name, each in details.items()],
        "declared": [name for name in declared if name in details],
    }


@runs_in("image")
def pin_applications(spec: PinApplicationsSpec) -> PinnedApplications:
    """Apply the declared applications again with the release at ``spec["pin"]``, without waiting. Raises WorkError.

    Their configuration is the one that the head has accepted, so no pending edit is applied with it.
    """
    raylet = _find_head_raylet(find_session_processes(spec["temp_dir"]))
    ray_api = RayRestClient(spec, raylet, spec["answer_timeout"])
    with lock_work_config_file(spec) as content:
        if not (declared := _get_declared_applications(content, raylet)):
            return {"names": []}
        # Serve deletes every application of an earlier config that the new one lacks.
        configs = {
            name: pin_application(declared[name], spec["pin"]) if name in declared else each["deployed_app_config"]
            for name, each in ray_api.fetch_serve_applications().items()
            if each.get("deployed_app_config") and each["status"] != "DELETING"
        }
        if names := [name for name in configs if name in declared]:
            publish_packages(spec, ray_api, content["declared"])
            ray_api.call("PUT", SERVE_API_PATH, {**content["declared"]["serve"], "applications": [*configs.values()]})
    return {"names": names}


def _find_head_raylet(processes: list[Process]) -> Process:
    by_role = {process.role: process for process in processes}
    if not {"raylet", "gcs"} <= by_role.keys():
        raise WorkError("the head does not run; start it, and repeat the command")
    return by_role["raylet"]


def _get_declared_applications(content: dict[str, Any], raylet: Process) -> dict[str, dict[str, Any]]:
    serve_config = content["declared"]["serve"] if content.get("applied_on") == raylet.node_id else None
    return {each.get("name", "default"): each for each in (serve_config or {}).get("applications", ())}


def _fetch_details(spec: NodeSpec, raylet: Process, *, is_declared: bool) -> dict[str, Any]:
    """Ask the dashboard. An undeclared application needs none, so for that a slow driver is the fallback."""
    if spec["dashboard"]:
        try:
            return RayRestClient(spec, raylet, spec["answer_timeout"]).fetch_serve_applications()
        except WorkError:
            if is_declared:
                raise
    address = join_host_port(raylet.address, spec["head_port"])
    output = run_in_ray_python(spec, spec["answer_timeout"], SERVE_DETAILS_PROGRAM, address, raylet.address)
    try:
        return dict(json.loads(output.splitlines()[-1]))
    except (ValueError, IndexError) as error:
        raise WorkError("Serve's controller gave no list of applications; see 'sage-cluster logs head'") from error
