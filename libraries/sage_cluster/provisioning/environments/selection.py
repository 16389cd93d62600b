"""Chooses the cluster's environment, and records that choice. Only this module tells the kinds apart."""

from __future__ import annotations

from contextlib import suppress

from sage_cluster.config.environment import (
    ENVIRONMENT_SELECTION_KEY,
    UNMANAGED_ENVIRONMENT_NAME,
    EnvironmentSelection,
    get_requested_versions,
)
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.provisioning.environments.image import ImageEnvironment
from sage_cluster.provisioning.environments.managed import ManagedEnvironment
from sage_cluster.provisioning.environments.own import Environment
from sage_cluster.provisioning.releases import RELEASES_KEY_PREFIX, ReleaseTracker


def open_environment(context: ClusterContext) -> Environment:
    """Return the environment that the cluster uses."""
    config = context.config.load()
    if config.image_lock:
        return ImageEnvironment(context, config.environment_name, config.image_lock)
    return (ManagedEnvironment if config.environment_name else Environment)(context, config.environment_name)


def resolve_requested_environment(context: ClusterContext, *, dry_run: bool = False) -> Environment:
    """Return an environment with the configured versions or images. Raises DeploymentError, NodeError or SshError."""
    config = context.config.load()
    if versions := get_requested_versions(config):
        return ManagedEnvironment.resolve(context, versions, dry_run=dry_run)
    if config.requested_images.sections:
        return ImageEnvironment.resolve(context, dry_run=dry_run)
    return Environment(context, UNMANAGED_ENVIRONMENT_NAME)


def select_first_environment(context: ClusterContext) -> None:
    """Select the configured environment for a stopped cluster that has never had one, nor a release.

    Any other cluster switches in a start, which carries its code over.
    """
    is_new = context.config.load().uses_managed_environment and not context.config.compare().environment_selection
    releases = ReleaseTracker(context, context.config.load())
    if is_new and not (releases.record or releases.is_cluster_wanted() or is_head_running(context)):
        name = resolve_requested_environment(context).name
        save_selection(context, EnvironmentSelection(current=name, is_proven=False))


def save_selection(context: ClusterContext, selection: EnvironmentSelection) -> None:
    """Record on the cluster which Python and Ray environment all later node starts and repairs must use."""
    context.coordinator.update_shared_config({ENVIRONMENT_SELECTION_KEY: selection.model_dump()})
    context.coordinator.publish_shared_config()


def drop_unused_records(context: ClusterContext, selection: EnvironmentSelection) -> None:
    """Remove the locks and releases of the environments that the nodes no longer keep."""
    in_use = {UNMANAGED_ENVIRONMENT_NAME, selection.current, selection.previous}
    records = context.config.compare().environment_records
    context.coordinator.update_shared_config(
        {key: None for key, value in records.items() if value and key[2:] and key[1] not in in_use}
    )
    facts = context.config.cache.read(context.config.load().head.host)
    for name in facts.values_with_prefix(RELEASES_KEY_PREFIX).keys() - in_use:
        context.coordinator.record_fact(f"{RELEASES_KEY_PREFIX}{name}", "")


def is_head_running(context: ClusterContext) -> bool:
    with suppress(NodeError):  # the head may not have Python yet
        return bool(context.nodes.probe(get_head_node(context.config.load()))["raylet"])
    return False
