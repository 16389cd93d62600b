"""Takes the cluster's secrets from a node that has left it, by a removal, an edit of the file or a move of the head."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress

from sage_cluster.config.definition import WORKER_ENTRY_SECTION, apply_overrides
from sage_cluster.config.place import get_place_key
from sage_cluster.config.schema import Config
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes, get_worker_nodes_by_name
from sage_cluster.on_node.cluster_record.removal import forget_settings
from sage_cluster.on_node.protocol import RemovalSpec
from sage_cluster.ssh.pool import map_in_parallel
from sage_cluster.steps.places import record_stops

DEPARTED_KEY_PREFIX = "departed "
"""The prefix, followed by a name, of the key that keeps a deleted worker's login until it is cleaned up."""
_SECRET_SETTINGS = ("env", "setup_commands")


def remove_secrets(context: ClusterContext, nodes: Sequence[RayNode], *, is_stopped: bool = True) -> None:
    """Clean up nodes that have left, and warn of each on which that fails. The caller must hold the cluster's lock."""
    from sage_cluster.deployment import package  # noqa: PLC0415 - most commands need no packages
    from sage_cluster.steps.supervisor_service import remove_service_from  # noqa: PLC0415 - as above

    settings = package.remove_secret_settings(context.config.load_as_dict())

    def remove(node: RayNode) -> None:
        if not is_stopped:  # the stop deletes the token
            context.nodes.stop(node, grace_seconds=0.0)
        spec: RemovalSpec = {**node.spec, "env": {}, "config_text": package.render_node_config(settings, node)}
        if context.nodes.call(node, forget_settings, spec, spec["answer_timeout"])["has_supervisor"]:
            remove_service_from(context, node)

    for node, error in map_in_parallel(nodes, remove, context.config.load().ssh.max_connections):
        if error:
            warn_of_remaining_secrets(context, node.name, error.what)


def warn_of_remaining_secrets(context: ClusterContext, name: str, reason: str) -> None:
    context.operations.warn(name, f"{name} may keep the cluster's token and settings ({reason}); delete ~/.sage there")


def record_departures(context: ClusterContext) -> None:
    """Record that the workers which the file no longer has have left, and how to reach them."""
    comparison = context.config.compare()
    names = set(comparison.config.names_by_place.values())
    edits = comparison.get_unrecorded_edits(lambda key: key[0] == WORKER_ENTRY_SECTION and key[1] not in names)
    for key in edits if not context.coordinator.is_repairing else ():
        if key in comparison.recorded_settings and isinstance(entry := comparison.recorded_settings[key].value, dict):
            login = {name: value for name, value in entry.items() if name not in _SECRET_SETTINGS}
            context.coordinator.record_fact(f"{DEPARTED_KEY_PREFIX}{key[1]}", json.dumps(login))
    context.coordinator.update_shared_config(edits)


def clean_up_departed_workers(context: ClusterContext) -> None:
    """Remove the secrets from the recorded departures. One on which Ray still runs waits for the next call."""
    config = context.config.load()
    logins = context.config.cache.read(config.head.host).values_with_prefix(DEPARTED_KEY_PREFIX)
    nodes, running_names = [node for item in logins.items() for node in _build_node(config, *item)], set()
    ended = []
    for node, answer in map_in_parallel(nodes, context.nodes.probe, config.ssh.max_connections):
        if isinstance(answer, NodeError | SshError):
            warn_of_remaining_secrets(context, node.name, answer.what)
        elif isinstance(answer, dict) and answer["raylet"]:
            running_names.add(node.name)
            context.operations.warn(node.name, f"{node.name} is not in the file, but runs: sage-cluster reconcile")
        else:
            ended.append(node)
    if ended:
        remove_secrets(context, ended, is_stopped=False)
        record_stops(context, ended)
    for name in logins.keys() - running_names:
        context.coordinator.record_fact(f"{DEPARTED_KEY_PREFIX}{name}", "")


def _build_node(config: Config, name: str, login: str) -> list[RayNode]:
    """Return the departed worker, unless it is back, also under another name, or its record is damaged.

    The login comes from the nodes, so the machine has to prove that it was a member.
    """
    members = [get_head_node(config), *get_worker_nodes(config)]
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        data = apply_overrides(
            config, {}, {(WORKER_ENTRY_SECTION, name): json.loads(login)}, mark_logins_from_cluster=True
        )
        places = {get_place_key("worker", name): place} if (place := config.get_place("worker", name)) else {}
        former = Config.model_validate(data).with_environment_name(config.environment_name, config.image_lock)
        (node,) = get_worker_nodes_by_name(former.with_places(places, is_new_to_cluster=False), [name])
        if all(each.name != name and _locate(each) != _locate(node) for each in members):
            return [node]
    return []


def _locate(node: RayNode) -> tuple[str, int, str]:
    return node.target.host, node.target.port, node.spec["temp_dir"]
