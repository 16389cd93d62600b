"""Writes what the GCS knows of an application as lines of JSON, until the file ``enough`` exists.

Usage: gcs_observer.py HELPERS SCOPE. Actors and tasks whose names match HELPERS are Ray's own. SCOPE is ``new`` for
jobs that start from now on, or ``all``. Ray's public state API needs the dashboard, which a fault may kill.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import sys
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

POLL_SECONDS = 0.2
DEMAND_SECONDS = 1.5
MAX_SECONDS = 6 * 3600
LIBRARY = re.compile(r"ray\.(air|data|rllib|serve|train|tune)\b")
"""These libraries replace their actors, and report their losses themselves."""
BOOKKEEPING = re.compile(r".*\.__(init|ray_\w+)__$")
CRASHES = {"WORKER_DIED", "NODE_DIED"}


class Gcs:
    """The tables of the GCS, for the jobs that have started ``since`` a time in milliseconds."""

    def __init__(self, helpers: str, since: float) -> None:
        raylet = importlib.import_module("ray._raylet")
        self._messages = importlib.import_module("ray.core.generated.gcs_pb2")
        self._common = importlib.import_module("ray.core.generated.common_pb2")
        self._helpers, self._since = re.compile(helpers), since
        options = raylet.GcsClientOptions.create(
            os.environ["RAY_ADDRESS"], None, allow_cluster_id_nil=True, fetch_cluster_id_if_nil=False
        )
        self._tables = raylet.GlobalStateAccessor(options)
        self._tables.connect()
        self._jobs: set[bytes] = set()

    def find_jobs(self) -> None:
        rows = self._tables.get_job_table(skip_submission_job_info_field=True, skip_is_running_tasks_field=True)
        self._jobs = {job.job_id for job in self._parsed("JobTableData", rows) if job.start_time >= self._since}

    def placement(self) -> dict[str, Any]:
        """The living actors and placement groups, with the addresses of their nodes."""
        addresses = {node["NodeID"]: node["NodeManagerAddress"] for node in self._tables.get_node_table()}
        return {
            "actors": sorted((one.class_name, one.address.ip_address, one.pid) for one in self._actors("ALIVE")),
            "groups": [
                (group.name, dict(bundle.unit_resources), addresses.get(bundle.node_id.hex(), ""))
                for group in self._groups("CREATED")
                for bundle in group.bundles
            ],
        }

    def demand(self) -> dict[str, Any]:
        """The requests that wait for resources, the nodes' resources, and how many tasks run and have run."""
        usage = self._messages.ResourceUsageBatchData.FromString(self._tables.get_all_resource_usage() or b"")
        groups = self._groups("PENDING")
        requests = [dict(one.shape) for one in usage.resource_load_by_shape.resource_demands]
        if not requests and not groups:
            return {}
        free = self._parsed("AvailableResources", self._tables.get_all_available_resources())
        states = [self._state_of(task) for task in self._tasks()]
        return {
            "requests": sorted(requests, key=lambda shape: sorted(shape.items())),
            "groups": [[dict(bundle.unit_resources) for bundle in group.bundles] for group in groups],
            "spread": max(
                (len(one.bundles) for one in groups if one.strategy == self._common.STRICT_SPREAD), default=0
            ),
            "actors": [dict(one.required_resources) for one in self._actors(None) if one.state != one.DEAD],
            "starting": [dict(one.required_resources) for one in self._actors("PENDING_CREATION")],
            "total": [node["Resources"] for node in self._tables.get_node_table() if node["Alive"]],
            "free": [dict(node.resources_available) for node in free],
            "running": states.count("RUNNING"),
            "finished": states.count("FINISHED"),
        }

    def tally(self) -> dict[str, Any]:
        """Count the outcomes of the application's own tasks and actors, by name."""
        actors = [
            one
            for one in self._actors(None)
            if not LIBRARY.match(one.function_descriptor.python_function_descriptor.module_name)
        ]
        owners = {b"", *(one.actor_id for one in actors)}
        counts: dict[str, Counter[str]] = {key: Counter() for key in ("finished", "failed", "dead", "restarted")}
        for task in self._tasks():
            name, state = task.task_info.func_or_class_name, self._state_of(task).lower()
            is_cancelled = task.state_updates.error_info.error_type == self._common.TASK_CANCELLED
            if task.task_info.actor_id in owners and state in counts and not (is_cancelled or BOOKKEEPING.match(name)):
                counts[state][name] += 1
        for actor in actors:
            cause = actor.death_cause.actor_died_error_context
            has_crashed = cause.Reason.Name(cause.reason) in CRASHES and "INTENDED_" not in cause.error_message
            counts["dead"][actor.class_name] += has_crashed and actor.state == actor.DEAD and not actor.max_restarts
            counts["restarted"][actor.class_name] += bool(actor.num_restarts)
        return {key: dict(+count) for key, count in counts.items()}

    def _actors(self, state: str | None) -> list[Any]:
        actors = self._parsed("ActorTableData", self._tables.get_actor_table(None, state))
        return [one for one in actors if one.job_id in self._jobs and not self._helpers.match(one.class_name)]

    def _groups(self, state: str) -> list[Any]:
        groups = self._parsed("PlacementGroupTableData", self._tables.get_placement_group_table())
        own = (one for one in groups if one.creator_job_id in self._jobs)
        return [one for one in own if one.PlacementGroupState.Name(one.state) == state]

    def _tasks(self) -> list[Any]:
        """The last attempt of each task."""
        events = self._parsed("TaskEvents", self._tables.get_task_events())
        attempts = sorted((one for one in events if one.job_id in self._jobs), key=lambda one: one.attempt_number)
        return [
            task
            for task in {one.task_id: one for one in attempts}.values()
            if (name := task.task_info.func_or_class_name) and not self._helpers.match(name)
        ]

    def _state_of(self, task: Any) -> str:  # noqa: ANN401 - a message of Ray's
        seen = set(map(self._common.TaskStatus.Name, task.state_updates.state_ts_ns))
        return next((state for state in ("FINISHED", "FAILED", "RUNNING") if state in seen), "PENDING")

    def _parsed(self, message: str, rows: list[bytes]) -> list[Any]:
        return list(map(getattr(self._messages, message).FromString, rows))


def write(event: str, details: dict[str, Any]) -> None:
    with suppress(OSError):  # a full disk
        os.write(1, f"\n{json.dumps({'monotonic': time.monotonic(), 'event': event, **details})}\n".encode())


def main(helpers: str, scope: str) -> None:
    gcs = Gcs(helpers, time.time() * 1000 if scope == "new" else 0)
    written: dict[str, Any] = {}
    deadline, demand_due = time.monotonic() + MAX_SECONDS, 0.0
    while not Path("enough").exists() and (began := time.monotonic()) < deadline:
        gcs.find_jobs()
        found = {"placement": gcs.placement()}
        if began > demand_due:
            found["demand"] = gcs.demand()
            demand_due = began + max(DEMAND_SECONDS, 20 * (time.monotonic() - began))  # the task table can be large
        for event, details in found.items():
            if written.get(event) != details or (event == "demand" and details):
                write(event, details)
        written.update(found)
        time.sleep(POLL_SECONDS)
    gcs.find_jobs()
    write("tally", gcs.tally())


if __name__ == "__main__":
    main(*sys.argv[1:])
    os._exit(0)  # Ray's client takes a second to disconnect
