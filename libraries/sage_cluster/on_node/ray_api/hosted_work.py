"""Asks the GCS which jobs, Serve replicas and actors each node hosts. It runs on the head, and needs no dashboard."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.gcs_nodes import list_nodes
from sage_cluster.on_node.ray_api.grpc_call import ProtobufMessage, call_unary_method, encode_field
from sage_cluster.on_node.session.authentication import read_stored_token
from sage_cluster.on_node.session.sessions import find_session_processes

if TYPE_CHECKING:
    from collections.abc import Iterator

    from sage_cluster.on_node.protocol import HostedWork, HostedWorkList, SpecWithTimeout

ACTORS_METHOD = "/ray.rpc.ActorInfoGcsService/GetAllActorInfo"
JOBS_METHOD = "/ray.rpc.JobInfoGcsService/GetAllJobInfo"
ONLY_ALIVE_ACTORS = encode_field(3, encode_field(3, 2))
WITHOUT_JOB_DETAILS = encode_field(3, 1) + encode_field(4, 1)
ACTOR_FIELDS = {"address": 9, "name": 12, "namespace": 19, "class": 23}
RESTART_FIELDS = {"limit": 7, "all": 8, "by_drains": 36}
JOB_FIELDS = {"id": 1, "is_dead": 2, "config": 6, "address": 12}
NAMESPACE_FIELD, METADATA_FIELD = 5, 6
JOB_ACTOR_PREFIX, REPLICA_PREFIX, INTERNAL_PREFIX = "_ray_internal_job_actor_", "SERVE_REPLICA::", "_ray_internal"
RAY_NAMESPACE_PATTERN = re.compile(
    r"serve|_(?:ray_internal|dataset_stats|train_state).*|ray\.dataset|Autoscaling(?:Requester|Coordinator)"
    r"|ActorLocationTracker|DataUsageCollectionActor"
)
"""Matches the namespaces of the actors that Ray's libraries create again by themselves."""


@runs_in("container or host")
def list_hosted_work(spec: SpecWithTimeout) -> HostedWorkList:
    """Return the work on all live nodes, or a ``problem`` if the GCS runs but does not tell."""
    gcs = next((process for process in find_session_processes(spec["temp_dir"]) if process.role == "gcs"), None)
    if not gcs:
        return {"work": []}
    endpoint, limits = (gcs.address, spec["head_port"]), (spec["timeout"], read_stored_token(spec["temp_dir"]))
    try:
        nodes = list_nodes(*endpoint, *limits)
        actors = ProtobufMessage(call_unary_method(*endpoint, ACTORS_METHOD, ONLY_ALIVE_ACTORS, *limits))
        jobs = ProtobufMessage(call_unary_method(*endpoint, JOBS_METHOD, WITHOUT_JOB_DETAILS, *limits))
        work = [*map(_describe_actor, actors.get_messages(2)), *_iter_direct_drivers(jobs)]
    except (OSError, ValueError) as error:
        return {"work": [], "problem": f"the GCS did not list its actors and jobs: {error}"}
    name_by_id = {node["node_id"]: node["node_name"] or node["node_ip"] for node in nodes if node["state"] == "ALIVE"}
    return {"work": [{**each, "node": name_by_id[each["node"]]} for each in work if each["node"] in name_by_id]}


def _describe_actor(actor: ProtobufMessage) -> HostedWork:
    name, namespace, class_name = (
        actor.get_bytes(ACTOR_FIELDS[field]).decode(errors="replace") for field in ("name", "namespace", "class")
    )
    if name.startswith(JOB_ACTOR_PREFIX):
        kind, name = "job", name.removeprefix(JOB_ACTOR_PREFIX)
    elif name.startswith(REPLICA_PREFIX):
        kind, name = "replica", name.removeprefix(REPLICA_PREFIX).rpartition("#")[0].replace("#", "/")
    else:
        # No limit is -1, which reads as a huge number. Ray does not count a restart that a drain has caused.
        limit, restarts, by_drains = map(actor.get_integer, RESTART_FIELDS.values())
        restarts_left = limit - restarts + by_drains
        kind = "ray" if RAY_NAMESPACE_PATTERN.fullmatch(namespace) else "restartable" if restarts_left > 0 else "actor"
        name = name or class_name
    node_id = ProtobufMessage(actor.get_bytes(ACTOR_FIELDS["address"])).get_bytes(1).hex()
    return {"kind": kind, "name": name, "node": node_id}


def _iter_direct_drivers(jobs: ProtobufMessage) -> Iterator[HostedWork]:
    """Yield the drivers that no submission started. A submitted job is known by its supervisor, an actor."""
    for job in jobs.get_messages(2):
        config = ProtobufMessage(job.get_bytes(JOB_FIELDS["config"]))
        is_submitted = any(entry.get_bytes(1) == b"job_submission_id" for entry in config.get_messages(METADATA_FIELD))
        is_internal = config.get_bytes(NAMESPACE_FIELD).startswith(INTERNAL_PREFIX.encode())
        if not (job.get_integer(JOB_FIELDS["is_dead"]) or is_submitted or is_internal):
            node_id = ProtobufMessage(job.get_bytes(JOB_FIELDS["address"])).get_bytes(1).hex()
            yield {"kind": "job", "name": job.get_bytes(JOB_FIELDS["id"]).hex(), "node": node_id}
