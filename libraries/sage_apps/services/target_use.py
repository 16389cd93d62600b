"""Find out whether a fault's target serves some of a service's traffic."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Literal

from sage_apps.observers.components import ACTOR_KIND, DEPLOYMENT_KIND, Component
from sage_apps.services.balancer import Balancer
from sage_apps.staging.staging import NODE_SCRIPTS_DIRECTORY
from sage_cli.waiting import Deadline, poll
from sage_harness.ray_processes import (
    NON_APPLICATION_TITLE_PATTERN,
    list_replica_deployment_names,
    list_tasks_and_actors,
)
from sage_harness.waiting import scale_seconds
from sage_lab.faults.agent import find_own_pids
from sage_lab.providers import Machine

SAMPLE_SECONDS, POLL_SECONDS = 1.0, 0.05
MIN_WAIT_SECONDS, MAX_WAIT_SECONDS, REQUESTS_PER_PROXY = 10.0, 120.0, 3


def is_running_application_code(node: Machine) -> bool:
    """Return whether a node has a replica or an actor, or runs a task. A task that has ended does not count."""
    return _sees_title(node, f"(?!{NON_APPLICATION_TITLE_PATTERN})", "exists")


def describe_idle_target(
    nodes: Sequence[Machine], names: Collection[str], balancer: Balancer, lowest_rate: float
) -> str:
    """Wait until one of the nodes serves a request. Return an empty string, or a message if none does.

    ``names`` are the deployments or actors that the row aims at. ``lowest_rate`` is that of the rarest request.
    """
    seconds = REQUESTS_PER_PROXY * len(balancer.endpoints) / lowest_rate
    seconds = scale_seconds(min(max(seconds, MIN_WAIT_SECONDS), MAX_WAIT_SECONDS))
    if poll(
        lambda: any(_is_serving(node, names, balancer) for node in nodes),
        Deadline(seconds),
        interval_seconds=scale_seconds(POLL_SECONDS),
    ):
        return ""
    idle = sorted(
        {name for node in nodes for name in (*_list_aimed_deployments(node, names), *_list_aimed_actors(node, names))}
    )
    return (
        f"no request reached {' or '.join(idle) or 'the service'} on {', '.join(node.name for node in nodes)} "
        f"in {seconds:.0f} s before the fault; send a request that needs it, or choose another target"
    )


def _is_serving(node: Machine, names: Collection[str], balancer: Balancer) -> bool:
    if deployments := _list_aimed_deployments(node, names):
        # A replica's title names the method that it runs, whatever its logging, and also for a call through a handle.
        if _sees_title(node, rf"ServeReplica:.*:({'|'.join(map(re.escape, deployments))})\.(.*\.)?handle_request"):
            return True
        if names:
            return False
    if actors := _list_aimed_actors(node, names):
        return _sees_title(node, rf"({'|'.join(map(re.escape, actors))})(\.|$)")
    if node.role == "head":  # it is also Serve's controller, so a fault there is a test without any replica
        return node.name in balancer.used_nodes
    return not deployments and _sees_title(node, f"(?!ServeReplica:|{NON_APPLICATION_TITLE_PATTERN})")


def _list_aimed_actors(node: Machine, names: Collection[str]) -> list[str]:
    classes = {title.partition(".")[0] for title in list_tasks_and_actors(node)}
    return [name for name in classes if ":" not in name and any(map(Component(ACTOR_KIND, name).is_actor, names))]


def _list_aimed_deployments(node: Machine, names: Collection[str]) -> list[str]:
    deployments = (Component(DEPLOYMENT_KIND, name) for name in list_replica_deployment_names(node))
    return [deployment.name for deployment in deployments if not names or any(map(deployment.is_actor, names))]


def _sees_title(node: Machine, pattern: str, mode: Literal["exists", "works"] = "works") -> bool:
    script = (NODE_SCRIPTS_DIRECTORY / "await_work.py").read_text("utf-8")
    pids = [] if (own_pids := find_own_pids(node)) is None else [",".join(map(str, own_pids))]
    argv = [node.python, "-S", "-c", script, mode, pattern, str(scale_seconds(SAMPLE_SECONDS)), *pids]
    return not node.run(argv).returncode
