"""Detect when an application is waiting for resources that the cluster can never provide."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Any

from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import ROBOT_ONLY_ADVICE_PHRASE, append_advice
from sage_results.recording.events import Event

ResourceShape = Mapping[str, float]
MAX_INFEASIBLE_WAIT_SECONDS = 4.0
MAX_RESOURCE_WAIT_SECONDS = 15.0
"""How long an idle application may wait for occupied resources before it is considered deadlocked."""
IMPLICIT_RESOURCE_PREFIX = "node:__internal_implicit_resource_"
"""The name prefix of the internal resource that Serve uses to enforce ``max_replicas_per_node``."""
HEAD_RESOURCE = "node:__internal_head__"
WORKER_OPTION_BY_RAY_RESOURCE = {"CPU": "cpus", "GPU": "gpus", "memory": "memory"}
GIB = 1024**3


def describe_persistent_resource_shortage(events: Sequence[Event], *, is_service: bool = False) -> str:
    """Describe a resource shortage that has stalled the application, and suggest a fix.

    ``events`` is the output of `on_node/gcs_observer.py`. Return an empty string if there is no lasting shortage.
    """
    demand_events = [event for event in events if event.name == "demand"]
    if not demand_events or not (problem := describe_resource_shortage(demand_events[-1].details)):
        return ""
    latest_demand = demand_events[-1].details
    is_infeasible = bool(_describe_infeasible_demand(latest_demand))

    def is_stalled(event: Event) -> bool:
        if describe_resource_shortage(event.details) != problem:
            return False
        return is_service or (
            event.details["finished"] == latest_demand["finished"] and (is_infeasible or not latest_demand["running"])
        )

    events_during_stall = list(takewhile(is_stalled, reversed(demand_events)))
    timeout_seconds = (
        MAX_INFEASIBLE_WAIT_SECONDS
        if is_infeasible and (is_service or not latest_demand["running"])
        else MAX_RESOURCE_WAIT_SECONDS
    )
    return (
        problem
        if events_during_stall
        and events_during_stall[0].at - events_during_stall[-1].at >= scale_seconds(timeout_seconds)
        else ""
    )


def describe_resource_shortage(demand: Mapping[str, Any]) -> str:
    """Describe the resource shortage in one snapshot of Ray's resource demand, and suggest a fix.

    Return an empty string if all requests can be satisfied.
    """
    return (_describe_infeasible_demand(demand) or _describe_resource_contention(demand)) if "total" in demand else ""


def _describe_infeasible_demand(demand: Mapping[str, Any]) -> str:
    resources_per_node = demand["total"]
    for shape in _list_pending_shapes(demand):
        if _fits_on_any_node(shape, resources_per_node):
            continue
        if HEAD_RESOURCE in shape and "CPU" in shape:
            advice = f"give the head CPUs: head.num_cpus={math.ceil(shape['CPU'])}"
            return append_advice(f"it needs {format_resources(shape)} on the head, which has less", advice)
        unsatisfiable_resources = {
            name: amount for name, amount in shape.items() if not _fits_on_any_node({name: amount}, resources_per_node)
        } or shape
        max_amount_by_resource = {
            name: max(node.get(name, 0) for node in resources_per_node) for name in unsatisfiable_resources
        }
        problem = (
            f"it needs {format_resources(unsatisfiable_resources)} on one node, "
            f"but the largest has {format_resources(max_amount_by_resource)}"
        )
        required_worker_resources = _estimate_worker_resources(
            demand, [*demand["actors"], *max(demand["groups"], key=len, default=[])]
        )
        return append_advice(
            problem, _format_worker_resource_advice({**unsatisfiable_resources, **required_worker_resources})
        )
    if demand["spread"] > sum("CPU" in node for node in resources_per_node):
        required_node_count = demand["spread"]
        return append_advice(
            f"a placement group needs {required_node_count} nodes", f"use more workers: workers={required_node_count}"
        )
    for bundles in demand["groups"]:
        if unsatisfiable_resources := {
            name: amount
            for name, amount in _sum_resources(bundles).items()
            if amount > _sum_resources(resources_per_node).get(name, 0)
        }:
            cluster_resources = {
                name: _sum_resources(resources_per_node).get(name, 0) for name in unsatisfiable_resources
            }
            problem = (
                f"a placement group needs {format_resources(unsatisfiable_resources)}, "
                f"but the cluster has {format_resources(cluster_resources)}"
            )
            return append_advice(
                problem,
                _format_worker_resource_advice(_estimate_worker_resources(demand, bundles) or unsatisfiable_resources),
            )
    return ""


def _describe_resource_contention(demand: Mapping[str, Any]) -> str:
    pending_shapes = [
        shape
        for shape in _list_pending_shapes(demand)
        if not _fits_on_any_node(shape, demand["free"]) and not _is_waiting_for_actor_startup(shape, demand)
    ]
    if pending_shapes := pending_shapes or [bundle for bundles in demand["groups"] for bundle in bundles]:
        required_resources = _estimate_worker_resources(demand, [*demand["actors"], *pending_shapes]) or {
            name: amount + max(node.get(name, 0) for node in demand["total"])
            for name, amount in pending_shapes[0].items()
        }
        problem = (
            f"it waits for {format_resources(pending_shapes[0])}, "
            "but its actors and placement groups leave no room for that"
        )
        return append_advice(
            problem,
            _format_worker_resource_advice(
                {name: required_resources[name] for name in WORKER_OPTION_BY_RAY_RESOURCE if name in required_resources}
                or required_resources
            ),
        )
    for shape in demand["requests"]:
        actor_resources = _sum_resources(demand["actors"])
        required_node_count = math.ceil(
            max(
                (actor_resources.get(name, 0) for name in shape if name.startswith(IMPLICIT_RESOURCE_PREFIX)),
                default=0,
            )
        )
        if required_node_count > sum(
            _fits_on_any_node(_drop_internal_resources(shape), [node]) for node in demand["total"]
        ):
            return append_advice(
                "max_replicas_per_node leaves no node for a replica", f"use more workers: workers={required_node_count}"
            )
    return ""


def _is_waiting_for_actor_startup(shape: ResourceShape, demand: Mapping[str, Any]) -> bool:
    """Return whether a resource request is pending only because its actor is still starting.

    Ray lists such a request as pending until the actor's process is running.
    """
    if shape not in map(_drop_internal_resources, demand["starting"]) or _estimate_worker_resources(
        demand, demand["actors"]
    ):
        return False
    total_resources, free_resources, actor_resources = (
        _sum_resources(demand[key]) for key in ("total", "free", "actors")
    )
    return all(
        round(total_resources[name] - free_resources.get(name, 0), 4)
        <= actor_resources.get(name, 0)
        <= total_resources[name]
        for name in shape
        if shape[name]
    )


def _list_pending_shapes(demand: Mapping[str, Any]) -> list[ResourceShape]:
    """Return one resource shape, such as ``{"CPU": 2}``, for each pending request and placement group bundle.

    A shape omits resources that a task or actor requests from a placement group. The group's bundles already account
    for those.
    """
    shapes = [*demand["requests"], *(bundle for bundles in demand["groups"] for bundle in bundles)]
    return [_drop_internal_resources(shape) for shape in shapes]


def _drop_internal_resources(shape: ResourceShape) -> ResourceShape:
    return {
        name: amount
        for name, amount in shape.items()
        if "_group_" not in name and not name.startswith(IMPLICIT_RESOURCE_PREFIX)
    }


def _fits_on_any_node(shape: ResourceShape, nodes: Iterable[ResourceShape]) -> bool:
    return any(all(node.get(name, 0) >= amount for name, amount in shape.items()) for node in nodes)


def _sum_resources(shapes: Sequence[ResourceShape]) -> ResourceShape:
    return {name: round(sum(resources.get(name, 0) for resources in shapes), 4) for shape in shapes for name in shape}


def _estimate_worker_resources(demand: Mapping[str, Any], shapes: Sequence[ResourceShape]) -> ResourceShape:
    """Return the resources that each worker would need in order to run all requests in ``shapes`` at once.

    A resource is left out if an existing node already has enough of it.
    """
    required_resources = {}
    for name in WORKER_OPTION_BY_RAY_RESOURCE:
        amounts_per_worker = [0.0] * max(len(demand["total"]) - 1, 1)
        for amount in sorted((shape.get(name, 0) for shape in shapes), reverse=True):
            amounts_per_worker[amounts_per_worker.index(min(amounts_per_worker))] += amount
        required_resources[name] = max(
            round(max(amounts_per_worker), 4), *(shape.get(name, 0) for shape in _list_pending_shapes(demand))
        )
    return {
        name: amount
        for name, amount in required_resources.items()
        if not _fits_on_any_node({name: amount}, demand["total"])
    }


def format_resources(shape: ResourceShape) -> str:
    return " and ".join(
        f"{amount / GIB:.1f} GiB of memory" if name == "memory" else f"{amount:g} {name}"
        for name, amount in sorted(shape.items())
        if name != HEAD_RESOURCE
    )


def _format_worker_resource_advice(required_resources: ResourceShape) -> str:
    if custom_resources := sorted(required_resources.keys() - WORKER_OPTION_BY_RAY_RESOURCE):
        return f"give the workers the resource {custom_resources[0]}: configure worker.resources in a saved suite"
    options = (
        f"memory={math.ceil(amount / GIB)}GiB"
        if name == "memory"
        else f"{WORKER_OPTION_BY_RAY_RESOURCE[name]}={math.ceil(amount)}"
        for name, amount in sorted(required_resources.items())
    )
    return f"give the workers more{ROBOT_ONLY_ADVICE_PHRASE}: {' '.join(options)}"
