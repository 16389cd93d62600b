"""Checks that the head and the running workers could start again, before a restart stops them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from sage_cluster.context import ClusterContext
from sage_cluster.errors import (
    AuthenticationError,
    ConnectionRefusedByHostError,
    HostKeyChangedError,
    HostKeyUnknownError,
    NodeError,
    RefusedError,
    SageError,
    SshError,
)
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.spec import RayNode, get_head_node, select_peer_hosts
from sage_cluster.provisioning.environments.own import Environment
from sage_cluster.provisioning.prepare import Preparation, StartKind
from sage_cluster.ssh.pool import map_in_parallel

UNMANAGEABLE_NODE_ERRORS = (
    AuthenticationError,
    ConnectionRefusedByHostError,
    HostKeyChangedError,
    HostKeyUnknownError,
    NodeError,
)
"""The errors that mean a machine is up but cannot be managed. Ray may still be running on such a machine."""


def prepare_restart(
    context: ClusterContext,
    head: RayNode,
    workers: Sequence[RayNode],
    error_footer: str,
    *,
    check: bool,
    environment: Environment | None = None,
    kind: StartKind = StartKind.RESTART,
) -> None:
    """Save the authentication token, and check that the nodes could start again after being stopped.

    Stopping the head deletes the token there, so the token is first downloaded to this machine. If ``check`` is true,
    the head and the running workers then get the code that they will run in ``environment``, and are checked.

    Raises ConfigError, or a NodeError that lists every problem found. ``error_footer`` becomes the last line
    of the NodeError, and should tell the user what state the cluster was left in.
    """
    context.config.check_no_conflicts()
    config, nodes = context.config.load(), context.nodes
    if context.coordinator.does_witness_respond(config.head.host):
        with suppress(SshError):
            nodes.download_token_if_missing(get_head_node(config))
    if not check:
        return
    preparation = Preparation(context, environment)

    def prepare(node: RayNode) -> RayNode:
        return preparation.prepare(node, kind).node

    if start_errors_text := "\n".join(map(str, _find_start_errors(context, head, workers, prepare))):
        raise RefusedError(
            f"{start_errors_text}\nto go ahead anyway, add --no-check (check=False in Python)\n{error_footer}"
        )


def _find_start_errors(
    context: ClusterContext, head: RayNode, workers: Sequence[RayNode], prepare: Callable[[RayNode], RayNode]
) -> list[SageError]:
    config, nodes = context.config.load(), context.nodes
    try:
        head = prepare(head)
        head_raylet = nodes.probe(head)["raylet"]
        nodes.download_token_if_missing(head)
        head_start_plan = nodes.plan_start(
            head,
            StartRequest(
                True, session=head_raylet["session"] if head_raylet else "", peer_hosts=select_peer_hosts(config)
            ),
        )
    except (NodeError, SshError) as error:
        return [error]
    request = StartRequest.from_head_plan(head_start_plan, fence=True)

    def check_worker_can_restart(worker: RayNode) -> None:
        try:
            raylet = nodes.probe(worker)["raylet"]
        except (NodeError, SshError) as error:
            if isinstance(error, UNMANAGEABLE_NODE_ERRORS) and _is_alive_in_ray(context, worker):
                raise
            return
        if raylet:
            nodes.plan_start(prepare(worker), replace(request, session=raylet["session"]))
        elif worker.spec.get("is_trial"):  # the new environment cannot tell whether the worker runs
            nodes.plan_start(prepare(worker), request)

    return [
        error for _, error in map_in_parallel(workers, check_worker_can_restart, config.ssh.max_connections) if error
    ]


def _is_alive_in_ray(context: ClusterContext, worker: RayNode) -> bool:
    with suppress(NodeError, SshError):
        ray_node_table = context.nodes.probe(get_head_node(context.config.load())).get("nodes", [])
        return any(row["node_name"] == worker.name and row["state"] == "ALIVE" for row in ray_node_table)
    return False
