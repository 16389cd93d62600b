"""Tells Serve's controller of a drain. Before Ray 2.60 it can move replicas off a node, but never asks the GCS."""

from __future__ import annotations

from typing import TYPE_CHECKING

from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.ray_view import run_in_ray_python
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.starting.versions import parse_major_minor, versions_from_environ
from sage_cluster.on_node.system.ports import join_host_port

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import DrainResponse, DrainSpec

FIRST_RAY_THAT_ASKS = (2, 60)
ANNOUNCE_PROGRAM = """
import sys, time, ray
gcs_address, address, node_id, seconds = sys.argv[1:]

def announce(controller):
    cache = controller.cluster_node_info_cache
    if hasattr(cache, "_cached_draining_nodes"):  # this Serve asks the GCS
        return
    deadlines = {**cache.get_draining_nodes(), node_id: int(1000 * (time.time() + float(seconds)))}
    cache.get_draining_nodes = lambda: {node: deadlines[node] for node in deadlines.keys() & cache.get_alive_node_ids()}

ray.init(gcs_address, namespace="_ray_internal_drain", _node_ip_address=address, log_to_driver=False)
ray.get(ray.get_actor("SERVE_CONTROLLER_ACTOR", namespace="serve").__ray_call__.remote(announce))
"""


@runs_in("image")
def announce_drain(spec: DrainSpec) -> DrainResponse:
    """Make Serve end its replicas on a draining node after their requests. Raises RayDoesNotAnswerError."""
    raylets = (process for process in find_session_processes(spec["temp_dir"]) if process.role == "raylet")
    version = next((versions_from_environ(raylet.environ).get("ray", "") for raylet in raylets), "")
    if parse_major_minor(version) < FIRST_RAY_THAT_ASKS:  # also if the head has recorded no version
        address = spec["address"]
        arguments = join_host_port(address, spec["head_port"]), address, spec["node_id"], str(spec["timeout"])
        run_in_ray_python(spec, spec["answer_timeout"], ANNOUNCE_PROGRAM, *arguments)
    return {"accepted": True}
