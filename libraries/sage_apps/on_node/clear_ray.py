"""End the actors and placement groups that applications have left in Ray, and wait until they are gone.

Usage: clear_ray.py REQUEST SITE_PACKAGES

REQUEST is a JSON object. Its ``scope`` is ``services`` for the jobs of `sage_serve_driver.py`, or ``all``, which also
waits for every job to end. With ``keeps_serve``, Serve's controller and proxies stay. If the scope is a
list, only the actors and placement groups with these ids end.

The GCS is called directly, because Ray's public API cannot kill a detached actor that has no name.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
import time
from pathlib import Path
from typing import Any

SERVE_ACTOR_CLASSES = {"ServeController", "ProxyActor", "HAProxyManager"}
TIMEOUT_SECONDS = 15.0 * float(os.environ.get("SAGE_SLOWDOWN", "1"))
POLL_SECONDS = 0.1


class Gcs:
    """A client of the GCS's gRPC services."""

    def __init__(self, address: str) -> None:
        self.client = importlib.import_module("ray._raylet").GcsClient(address=address)
        self._channel = importlib.import_module("ray._private.gcs_utils").create_gcs_channel(address)
        self._messages = importlib.import_module("ray.core.generated.gcs_service_pb2")
        self._stubs = importlib.import_module("ray.core.generated.gcs_service_pb2_grpc")

    def call(self, table: str, method: str, **fields: object) -> Any:  # noqa: ANN401 - a protobuf message from Ray
        stub = getattr(self._stubs, f"{table}InfoGcsServiceStub")(self._channel)
        request = getattr(self._messages, f"{method}Request")(**fields)
        metadata = [("ray_cluster_id", self.client.cluster_id.hex())]
        return getattr(stub, method)(request, timeout=TIMEOUT_SECONDS, metadata=metadata)


def end_leftovers(gcs: Gcs, scope: str | list[str], *, keeps_serve: bool) -> list[str]:
    """Ask the GCS to end everything in the scope, and return the names of what had not ended before."""
    reply = gcs.call("Job", "GetAllJobInfo", skip_submission_job_info_field=True, skip_is_running_tasks_field=True)
    ids = set(map(bytes.fromhex, scope)) if isinstance(scope, list) else set()
    jobs = {
        job.job_id: job
        for job in reply.job_info_list
        if scope == "all" or (scope == "services" and "sage_serve_driver" in job.entrypoint)
    }
    names = [
        f"job {job.job_id.hex()}"
        for job in jobs.values()
        if scope == "all" and not job.is_dead and not job.config.ray_namespace.startswith("_ray_internal")
    ]
    for actor in gcs.call("Actor", "GetAllActorInfo", show_dead_jobs=True).actor_table_data:
        is_serve = actor.ray_namespace == "serve" and actor.class_name in SERVE_ACTOR_CLASSES
        if (
            (actor.job_id in jobs or actor.actor_id in ids)
            and actor.state != actor.DEAD
            and not (keeps_serve and is_serve)
        ):
            gcs.call("Actor", "KillActorViaGcs", actor_id=actor.actor_id, force_kill=True, no_restart=True)
            names.append(f"actor {actor.class_name}")
    for group in gcs.call("PlacementGroup", "GetAllPlacementGroup").placement_group_table_data:
        if (group.creator_job_id in jobs or group.placement_group_id in ids) and group.state != group.REMOVED:
            gcs.call("PlacementGroup", "RemovePlacementGroup", placement_group_id=group.placement_group_id)
            names.append(f"placement group {group.name}")
    return names


def main(scope: str | list[str], *, keeps_serve: bool) -> None:
    gcs, deadline = Gcs(os.environ["RAY_ADDRESS"]), time.monotonic() + TIMEOUT_SECONDS
    has_killed_controller = False
    while names := end_leftovers(gcs, scope, keeps_serve=keeps_serve):
        has_killed_controller |= "actor ServeController" in names
        if time.monotonic() > deadline:
            sys.exit(f"still running: {', '.join(names)}")
        time.sleep(POLL_SECONDS)
    if has_killed_controller:  # the next controller would recover from this one's checkpoints
        for key in gcs.client.internal_kv_keys(b"", b"serve"):
            gcs.client.internal_kv_del(key, del_by_prefix=False, namespace=b"serve")


if __name__ == "__main__":
    sys.path.append(str(Path(sys.argv[2]).expanduser()))  # a minimal Ray gets gRPC with Serve
    main(**json.loads(sys.argv[1]))
    os._exit(0)  # Ray's client takes a second to disconnect
