"""Poll Ray's GCS for the state of an application, and print it as JSON lines.

Usage: gcs_observer.py IGNORE_PATTERN SCOPE PACKAGES

IGNORE_PATTERN matches the names of Ray's internal actors and tasks, which are ignored. SCOPE is ``all`` to observe
every job, or ``new`` to observe only jobs that start later. PACKAGES is the directory of the application's
requirements. The script exits when a file named ``enough`` appears.

Ray's public state API is not used, because it needs the dashboard, which a fault may kill.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import site
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any

POLL_INTERVAL_SECONDS = 0.2 * float(os.environ.get("SAGE_SLOWDOWN", "1"))
DEMAND_POLL_INTERVAL_SECONDS = 1.5
MAX_SCRIPT_RUNTIME_SECONDS = 6 * 3600
RAY_LIBRARY_PATTERN = re.compile(r"ray\.(air|data|rllib|serve|train|tune)\b")
"""Matches the Ray libraries that replace their failed actors and report lost work themselves."""
INTERNAL_METHOD_PATTERN = re.compile(r".*\.__(init|ray_\w+)__$")
CRASH_REASONS = {"WORKER_DIED", "NODE_DIED"}
LOST_CALL_ERRORS = {*CRASH_REASONS, "ACTOR_DIED", "ACTOR_UNAVAILABLE", "LOCAL_RAYLET_DIED", "OUT_OF_MEMORY"}
GCS_GUESS_PATTERN = re.compile(r"Worker running the task \(|Job finishes \(")
"""Matches the error that the GCS gives a call whose end its caller has not reported."""
ACTOR_ID_BYTES = 16
"""The id of an actor's task ends with the id of that actor."""


class GcsReader:
    """Reads the tables of Ray's GCS. Jobs that started before ``min_job_start_ms`` are ignored.

    An actor belongs to a library if its module is installed in this Python, or in one of ``package_directories``.
    """

    def __init__(self, ignore_pattern: str, min_job_start_ms: float, package_directories: Sequence[str] = ()) -> None:
        self._package_directories = [*package_directories, *site.getsitepackages()]
        raylet_module = importlib.import_module("ray._raylet")
        self._gcs_pb2 = importlib.import_module("ray.core.generated.gcs_pb2")
        self._common_pb2 = importlib.import_module("ray.core.generated.common_pb2")
        self._ignore_pattern, self._min_start_ms = re.compile(ignore_pattern), min_job_start_ms
        options = raylet_module.GcsClientOptions.create(
            os.environ["RAY_ADDRESS"], None, allow_cluster_id_nil=True, fetch_cluster_id_if_nil=False
        )
        self._tables = raylet_module.GlobalStateAccessor(options)
        self._tables.connect()
        self._job_ids: set[bytes] = set()

    def refresh_job_ids(self) -> None:
        rows = self._tables.get_job_table(skip_submission_job_info_field=True, skip_is_running_tasks_field=True)
        self._job_ids = {
            job.job_id for job in self._parse_rows("JobTableData", rows) if job.start_time >= self._min_start_ms
        }

    def read_placement(self) -> dict[str, Any]:
        """Return the live actors and placement groups, with the addresses of the nodes that they run on."""
        addresses_by_node_id = {node["NodeID"]: node["NodeManagerAddress"] for node in self._tables.get_node_table()}
        return {
            "actors": sorted(
                (actor.class_name, actor.address.ip_address, actor.pid) for actor in self._list_actors("ALIVE")
            ),
            "groups": [
                (group.name, dict(bundle.unit_resources), addresses_by_node_id.get(bundle.node_id.hex(), ""))
                for group in self._list_placement_groups("CREATED")
                for bundle in group.bundles
            ],
        }

    def read_resource_demand(self) -> dict[str, Any]:
        """Return the pending resource requests, each node's resources, and the numbers of running and finished tasks.

        Return an empty dictionary if no request or placement group is pending.
        """
        usage = self._gcs_pb2.ResourceUsageBatchData.FromString(self._tables.get_all_resource_usage() or b"")
        groups = self._list_placement_groups("PENDING")
        requests = [dict(entry.shape) for entry in usage.resource_load_by_shape.resource_demands]
        if not requests and not groups:
            return {}
        available_resources = self._parse_rows("AvailableResources", self._tables.get_all_available_resources())
        states = [self._get_task_state(task) for task in self._select_last_attempts(self._list_task_attempts())]
        return {
            "requests": sorted(requests, key=lambda shape: sorted(shape.items())),
            "groups": [[dict(bundle.unit_resources) for bundle in group.bundles] for group in groups],
            "spread": max(
                (len(entry.bundles) for entry in groups if entry.strategy == self._common_pb2.STRICT_SPREAD), default=0
            ),
            "actors": [
                dict(entry.required_resources) for entry in self._list_actors(None) if entry.state != entry.DEAD
            ],
            "starting": [dict(entry.required_resources) for entry in self._list_actors("PENDING_CREATION")],
            "total": [node["Resources"] for node in self._tables.get_node_table() if node["Alive"]],
            "free": [dict(node.resources_available) for node in available_resources],
            "running": states.count("RUNNING"),
            "finished": states.count("FINISHED"),
        }

    def count_task_and_actor_outcomes(self) -> dict[str, Any]:
        """Count the application's finished and failed tasks, and its dead and restarted actors, by name.

        In the result, ``raised`` counts the tasks that failed because their code raised an exception. ``interrupted``
        counts the task attempts whose process or node died, even if Ray then retried them. ``unfinished`` counts the
        tasks that were cancelled, or whose caller ended without reporting them; ``left_by_actors`` counts those of
        them that an actor made and did not cancel, and ``made_by_actors`` all calls that an actor made. ``recorded``
        counts all attempts that Ray has a record of, also those of its libraries, under each of their names.
        """
        actors = [
            actor_data
            for actor_data in self._list_actors(None)
            if not RAY_LIBRARY_PATTERN.match(actor_data.function_descriptor.python_function_descriptor.module_name)
        ]
        actor_ids = {b"", *(actor_data.actor_id for actor_data in actors)}
        counts_by_outcome: dict[str, Counter[str]] = {
            key: Counter()
            for key in ("finished", "failed", "raised", "unfinished", "left_by_actors", "dead", "restarted")
        }
        attempts = self._list_task_attempts()
        orphan_ids, unreported_ids = self._find_orphans(attempts), self._find_unreported(attempts)
        for task in self._select_last_attempts(attempts):
            name, state = task.task_info.func_or_class_name, self._get_task_state(task).lower()
            error_type = task.state_updates.error_info.error_type
            if (
                state in {"pending", "running"}
                or error_type == self._common_pb2.TASK_CANCELLED
                or task.task_id in unreported_ids
            ):
                state = "unfinished"
            if (
                task.task_info.actor_id in actor_ids
                and state in counts_by_outcome
                and not (state == "failed" and task.task_id in orphan_ids)
                and not INTERNAL_METHOD_PATTERN.match(name)
            ):
                counts_by_outcome[state][name] += 1
                counts_by_outcome["raised"][name] += error_type == self._common_pb2.TASK_EXECUTION_EXCEPTION
                counts_by_outcome["left_by_actors"][name] += (
                    state == "unfinished"
                    and error_type != self._common_pb2.TASK_CANCELLED
                    and task.task_info.parent_task_id[-ACTOR_ID_BYTES:] in actor_ids - {b""}
                )
        for actor in actors:
            death_cause = actor.death_cause.actor_died_error_context
            has_crashed = (
                death_cause.Reason.Name(death_cause.reason) in CRASH_REASONS
                and "INTENDED_" not in death_cause.error_message
            )
            counts_by_outcome["dead"][actor.class_name] += (
                has_crashed and actor.state == actor.DEAD and not actor.max_restarts
            )
            counts_by_outcome["restarted"][actor.class_name] += bool(actor.num_restarts)
        counts_by_outcome["interrupted"] = Counter(
            attempt.task_info.func_or_class_name
            for attempt in attempts
            if self._is_interrupted_task(attempt) and attempt.task_id not in unreported_ids
        )
        caller_ids = {actor.actor_id for actor in self._list_actors(None)}
        counts_by_outcome["made_by_actors"] = Counter(
            task.task_info.func_or_class_name
            for task in attempts
            if task.task_info.parent_task_id[-ACTOR_ID_BYTES:] in caller_ids
        )
        counts_by_outcome["unreported"] = Counter(
            task.task_info.func_or_class_name for task in attempts if task.task_id in unreported_ids
        )
        counts_by_outcome["recorded"] = Counter(
            name
            for attempt in attempts
            for name in {attempt.task_info.name, attempt.task_info.func_or_class_name}
            if name and not self._ignore_pattern.match(name)
        )
        return {key: dict(+counts_by_name) for key, counts_by_name in counts_by_outcome.items()}

    def read_fates(self) -> dict[str, Any]:
        """Return the application's actors that died or restarted, and the functions that used up their retries."""
        attempts, actors = self._list_task_attempts(), self._list_actors(None)
        calls_by_actor: dict[bytes, list[Any]] = defaultdict(list)
        last_submission_by_actor: dict[bytes, int] = defaultdict(int)
        for attempt in attempts:
            calls_by_actor[attempt.task_id[-ACTOR_ID_BYTES:]].append(attempt)
            caller = attempt.task_info.parent_task_id[-ACTOR_ID_BYTES:]
            submitted_at = min(attempt.state_updates.state_ts_ns.values(), default=0)
            last_submission_by_actor[caller] = max(last_submission_by_actor[caller], submitted_at)
        fates = []
        for actor in actors:
            module = actor.function_descriptor.python_function_descriptor.module_name
            is_library = RAY_LIBRARY_PATTERN.match(module) or actor.class_name.startswith("ServeReplica:")
            if is_library or not (outcome := self._get_actor_outcome(actor)):
                continue
            calls = calls_by_actor[actor.actor_id]
            last_call_end = max((at for call in calls for at in call.state_updates.state_ts_ns.values()), default=0)
            age = time.time() - max(actor.timestamp, actor.end_time) / 1000
            fates.append(
                {
                    "name": actor.class_name,
                    "library": self._find_library(actor),
                    "outcome": outcome,
                    "max_restarts": actor.max_restarts,
                    "age": 0.0 if outcome == "restarting" else age,
                    "retries": self._count_retries_of_lost_calls(calls, self._common_pb2.ACTOR_TASK),
                    "pulls_work": last_submission_by_actor[actor.actor_id] > last_call_end,
                    "was_replaced": any(
                        other.class_name == actor.class_name and other.start_time > actor.end_time > 0
                        for other in actors
                    ),
                }
            )
        exceptions = Counter(one.task_id for one in attempts if self._get_error(one) == "TASK_EXECUTION_EXCEPTION")
        return {
            "actors": fates,
            "without_restarts": sorted(
                {
                    actor.class_name
                    for actor in actors
                    if not actor.max_restarts
                    and not actor.class_name.startswith("ServeReplica:")
                    and not self._find_library(actor)
                }
            ),
            "task_retries": self._count_retries_of_lost_calls(attempts, self._common_pb2.NORMAL_TASK),
            "retries_exceptions": min(
                (exceptions[one.task_id] for one in self._select_last_attempts(attempts) if self._get_error(one)),
                default=0,
            )
            > 1,
        }

    def _find_library(self, actor: Any) -> str:  # noqa: ANN401 - a protobuf message from Ray
        """Return the module of an actor's class if it is in an installed package, or "" if it is the application's."""
        module = str(actor.function_descriptor.python_function_descriptor.module_name)
        package = module.partition(".")[0]
        # A bare directory, such as a wheel's stray `tests`, is no evidence: the application may have its own.
        spec = package and PathFinder.find_spec(package, self._package_directories)
        return module if package == "ray" or (spec and spec.origin) else ""

    @staticmethod
    def _get_actor_outcome(actor: Any) -> str:  # noqa: ANN401 - a protobuf message from Ray
        cause = actor.death_cause.actor_died_error_context
        if actor.state == actor.RESTARTING:
            return "restarting"
        if actor.state == actor.DEAD and "INTENDED_" not in cause.error_message:
            if cause.Reason.Name(cause.reason) in CRASH_REASONS or actor.death_cause.HasField("oom_context"):
                return "dead"
            if actor.num_restarts and actor.death_cause.HasField("creation_task_failure_context"):
                return "failed to restart"
            if cause.reason == cause.OWNER_DIED and not actor.num_restarts:
                return "orphaned"
        return "restarted" if actor.num_restarts else ""

    def _count_retries_of_lost_calls(self, attempts: list[Any], task_type: int) -> int | None:
        """Return the fewest retries of any function that lost a call to a death, or None if no call was lost.

        Ray's tables lack the retry settings, so only the attempts show them.
        """
        retries_by_name = {one.task_info.func_or_class_name: one.attempt_number for one in attempts}
        return min(
            (
                retries_by_name[task.task_info.func_or_class_name]
                for task in self._select_last_attempts(attempts)
                if task.task_info.type == task_type and self._get_error(task) in LOST_CALL_ERRORS
            ),
            default=None,
        )

    def _get_error(self, task: Any) -> str:  # noqa: ANN401 - a protobuf message from Ray
        has_failed = self._get_task_state(task) == "FAILED"
        return str(self._common_pb2.ErrorType.Name(task.state_updates.error_info.error_type)) if has_failed else ""

    def list_detached_actors(self) -> list[tuple[str, str]]:
        """Return the namespace and name of each of the application's actors that outlive their job."""
        return [
            (actor.ray_namespace, actor.name)
            for actor in self._list_actors(None)
            if actor.is_detached
            and actor.name
            and actor.state != actor.DEAD
            and not RAY_LIBRARY_PATTERN.match(actor.function_descriptor.python_function_descriptor.module_name)
        ]

    def list_unnamed_leftovers(self) -> list[str]:
        """Return the ids of the application's placement groups and unnamed actors that outlive their job."""
        groups = [*self._list_placement_groups("CREATED"), *self._list_placement_groups("PENDING")]
        return [
            *(
                one.actor_id.hex()
                for one in self._list_actors(None)
                if one.is_detached and not one.name and one.state != one.DEAD
            ),
            *(group.placement_group_id.hex() for group in groups if group.is_detached),
        ]

    def list_starved_actors(self) -> list[tuple[str, dict[str, float]]]:
        """Return the class and the resources of each actor that waits, and that fits on no node."""
        nodes = self._parse_rows("AvailableResources", self._tables.get_all_available_resources())
        return [
            (actor.class_name, needed)
            for actor in self._list_actors("PENDING_CREATION")
            if not actor.pid
            and (
                needed := {
                    name: amount
                    for name, amount in actor.required_resources.items()
                    if amount and "node:" not in name and "_group_" not in name
                }
            )
            and not any(all(node.resources_available.get(name, 0) >= needed[name] for name in needed) for node in nodes)
        ]

    def _find_unreported(self, attempts: list[Any]) -> set[bytes]:
        """Return the ids of the calls that the GCS has marked as failed because their caller ended, without a crash.

        A caller reports its calls at intervals, so its last ones may well have finished.
        """
        ended_ids = {
            actor.actor_id
            for actor in self._list_actors("DEAD")
            if not actor.num_restarts and self._get_actor_outcome(actor) in {"", "orphaned"}
        }
        return {
            task.task_id
            for task in self._select_last_attempts(attempts)
            if self._get_error(task)
            and (guess := GCS_GUESS_PATTERN.match(task.state_updates.error_info.error_message))
            and (guess[0].startswith("Job") or task.task_info.parent_task_id[-ACTOR_ID_BYTES:] in ended_ids)
        }

    def _find_orphans(self, attempts: list[Any]) -> set[bytes]:
        """Return the ids of the tasks that descend from an attempt which Ray has replaced by a retry.

        The retry submits its own tasks, so the failure of these loses nothing.
        """
        retry_times = {
            attempt.task_id: min(attempt.state_updates.state_ts_ns.values(), default=0)
            for attempt in attempts
            if attempt.attempt_number and attempt.task_info.type != self._common_pb2.ACTOR_CREATION_TASK
        }
        orphan_ids: set[bytes] = set()
        for attempt in sorted(attempts, key=lambda one: min(one.state_updates.state_ts_ns.values(), default=0)):
            parent_id = attempt.task_info.parent_task_id
            submitted_at = min(attempt.state_updates.state_ts_ns.values(), default=0)
            if parent_id in orphan_ids or submitted_at < retry_times.get(parent_id, 0):
                orphan_ids.add(attempt.task_id)
        return orphan_ids

    def _is_interrupted_task(self, attempt: Any) -> bool:  # noqa: ANN401 - a protobuf message from Ray
        return (
            attempt.task_info.type == self._common_pb2.NORMAL_TASK
            and not self._ignore_pattern.match(attempt.task_info.func_or_class_name)
            and self._get_task_state(attempt) == "FAILED"
            and self._common_pb2.ErrorType.Name(attempt.state_updates.error_info.error_type) in CRASH_REASONS
        )

    def _list_actors(self, state: str | None) -> list[Any]:
        actors = self._parse_rows("ActorTableData", self._tables.get_actor_table(None, state))
        return [
            actor
            for actor in actors
            if actor.job_id in self._job_ids and not self._ignore_pattern.match(actor.class_name)
        ]

    def _list_placement_groups(self, state: str) -> list[Any]:
        groups = self._parse_rows("PlacementGroupTableData", self._tables.get_placement_group_table())
        application_groups = (group for group in groups if group.creator_job_id in self._job_ids)
        return [group for group in application_groups if group.PlacementGroupState.Name(group.state) == state]

    def _list_task_attempts(self) -> list[Any]:
        """Return all attempts of the observed jobs' tasks, sorted by attempt number."""
        events = self._parse_rows("TaskEvents", self._tables.get_task_events())
        return sorted(
            (attempt for attempt in events if attempt.job_id in self._job_ids),
            key=lambda attempt: attempt.attempt_number,
        )

    def _select_last_attempts(self, attempts: list[Any]) -> list[Any]:
        """Return the most recent attempt of each of the application's tasks."""
        return [
            task
            for task in {attempt.task_id: attempt for attempt in attempts}.values()
            if (name := task.task_info.func_or_class_name) and not self._ignore_pattern.match(name)
        ]

    def _get_task_state(self, task: Any) -> str:  # noqa: ANN401 - a protobuf message from Ray
        reached_states = set(map(self._common_pb2.TaskStatus.Name, task.state_updates.state_ts_ns))
        return next((state for state in ("FINISHED", "FAILED", "RUNNING") if state in reached_states), "PENDING")

    def _parse_rows(self, message_type: str, rows: list[bytes]) -> list[Any]:
        return list(map(getattr(self._gcs_pb2, message_type).FromString, rows))


def write_event(event: str, details: dict[str, Any]) -> None:
    with suppress(OSError):  # a full disk
        os.write(1, f"\n{json.dumps({'monotonic': time.monotonic(), 'event': event, **details})}\n".encode())


def main(ignore_pattern: str, job_scope: str, packages: str) -> None:
    gcs = GcsReader(ignore_pattern, time.time() * 1000 if job_scope == "new" else 0, [str(Path(packages).expanduser())])
    last_written_state: dict[str, Any] = {}
    deadline, next_demand_poll_time = time.monotonic() + MAX_SCRIPT_RUNTIME_SECONDS, 0.0
    while not Path("enough").exists() and (poll_start_time := time.monotonic()) < deadline:
        gcs.refresh_job_ids()
        current_state = {"placement": gcs.read_placement()}
        if poll_start_time > next_demand_poll_time:
            current_state["demand"] = gcs.read_resource_demand()
            next_demand_poll_time = poll_start_time + max(
                DEMAND_POLL_INTERVAL_SECONDS, 20 * (time.monotonic() - poll_start_time)
            )  # the task table can be large
        for event, details in current_state.items():
            if last_written_state.get(event) != details or (event == "demand" and details):
                write_event(event, details)
        last_written_state.update(current_state)
        time.sleep(POLL_INTERVAL_SECONDS)
    gcs.refresh_job_ids()
    write_event("tally", gcs.count_task_and_actor_outcomes())
    write_event("detached", {"actors": gcs.list_detached_actors(), "unnamed": gcs.list_unnamed_leftovers()})
    write_event("fates", gcs.read_fates())
    write_event("starved", {"actors": gcs.list_starved_actors()})


if __name__ == "__main__":
    main(*sys.argv[1:])
    os._exit(0)  # Ray's client takes a second to disconnect
