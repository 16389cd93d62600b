"""Takes the cluster, or single nodes, back to the release before the deployed one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from sage_cluster.context import ClusterContext
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.errors import DeploymentError
from sage_cluster.model import NodeResult, OperationResult
from sage_cluster.nodes.spec import RayNode
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.copying import ReleaseCopier
from sage_cluster.provisioning.environments.selection import open_environment
from sage_cluster.provisioning.release_record import Inventories, Release, ReleaseRecord, get_package_name
from sage_cluster.provisioning.releases import ReleaseTracker


def roll_back(context: ClusterContext, nodes: Sequence[RayNode]) -> OperationResult:
    """Roll back these nodes. If they are the whole cluster and share a release, they all end at the same one."""
    releases = ReleaseTracker(context, context.config.load())
    inventories = releases.survey()
    releases.update(lambda _: releases.with_adopted(inventories))
    is_whole_cluster = len(nodes) == len(releases.members)
    record = _plan_common_rollback(context, releases, inventories) if is_whole_cluster else None
    if record:
        result = _roll_back_together(context, releases, record)
    else:
        if not context.coordinator.is_resuming_operation:  # the first attempt has passed this check
            _refuse_undone_releases(releases.record, nodes, inventories)
        result = _roll_back_each(context, releases, nodes, inventories)
    releases.apply_if_stopped()
    return result


def _plan_common_rollback(
    context: ClusterContext, releases: ReleaseTracker, inventories: Inventories
) -> ReleaseRecord | None:
    record, operation_id = releases.record, context.coordinator.operation_id
    if operation_id and record.rollback == operation_id:  # an interrupted attempt has chosen the release
        return record
    if record.deployed.exceptions.keys() & set(releases.members) or (
        context.coordinator.is_resuming_operation and record.rollback == ""  # that attempt went node by node
    ):
        return None
    previous = Counter(
        get_package_name(each["previous"]) for node, each in inventories.items() if node in record.linked
    )
    from_nodes = (releases.identify(name) for name, _ in previous.most_common() if name and name not in record.undone)
    target = record.history[-1] if record.history else next(from_nodes, Release())
    if target.matches(record.deployed.default) or not any(map(target.find_directory, inventories.values())):
        if any(get_package_name(each["previous"]) in record.undone for each in inventories.values()):
            raise DeploymentError(
                f"there is no release before {record.deployed.default.name} on the nodes that answer",
                where="cluster",
                fix="deploy the version that you need",
            )
        return None
    return record.roll_back(target, operation_id)


def _refuse_undone_releases(record: ReleaseRecord, nodes: Sequence[RayNode], inventories: Inventories) -> None:
    """Raise DeploymentError if a node's own previous release was rolled back, as after it joined late."""
    redeployed = {package for release in (*record.history, record.deployed.default) for package in release.packages}
    for node in nodes:
        package = get_package_name(inventories[node.name]["previous"]) if node.name in inventories else ""
        if package in record.undone and package not in redeployed:
            own = " ".join(sorted(record.deployed.exceptions))
            raise DeploymentError(
                f"it would go back to {package}, which was rolled back; nothing was changed",
                where=node.name,
                fix="deploy the version that you need"
                + (f", or withdraw only the nodes' own releases: sage-cluster deploy --rollback {own}" if own else ""),
            )


def _roll_back_together(context: ClusterContext, releases: ReleaseTracker, record: ReleaseRecord) -> OperationResult:
    before, copier, release = releases.record, ReleaseCopier(context, releases, releases), record.deployed.default
    releases.update(lambda _: record)
    context.coordinator.publish_shared_config()  # whoever repeats this command must not go back further
    environment = open_environment(context)

    def switch(node: RayNode) -> Mapping[str, object]:
        if environment.install(node, dry_run=False):  # the node was wiped, or missed an upgrade
            environment.activate_if_selected([node])
        response = copier.install(node, release, releases.query(node))
        releases.set_linked(node.name)
        return response

    results = _run(context, releases.nodes, switch)
    if not any(result.success for result in results):
        releases.update(lambda _: before)
    hint = "the next start gives {} the release; another rollback would go back further"
    return _make_result(results, hint)


def _roll_back_each(
    context: ClusterContext, releases: ReleaseTracker, nodes: Sequence[RayNode], inventories: Inventories
) -> OperationResult:
    timeout, operation_id = releases.config.deploy.timeout, context.coordinator.operation_id
    results = _run(
        context, nodes, partial(NodeDeployer(context.pool).rollback, timeout=timeout, operation_id=operation_id)
    )
    moved = {
        each.name: releases.identify(get_package_name(each.details["release"])) for each in results if each.success
    }
    links = {name: get_package_name(inventory["current"]) for name, inventory in inventories.items()}
    keeps_others = len(nodes) < len(releases.members)
    releases.update(
        lambda record: record.relink(moved, links, releases.members, keeps_others=keeps_others, is_rollback=True)
    )
    return _make_result(results, "to try again, name only {}: the others would roll back one more release")


def _run(
    context: ClusterContext, nodes: Sequence[RayNode], switch: Callable[[RayNode], Mapping[str, object]]
) -> tuple[NodeResult, ...]:
    return run_on_nodes(context, nodes, switch, running_phase="rolling back", success_phase="rolled back")


def _make_result(results: tuple[NodeResult, ...], hint: str) -> OperationResult:
    failed = [result.name for result in results if not result.success]
    return OperationResult(
        "roll back", results, error=hint.format(", ".join(failed)) * (0 < len(failed) < len(results))
    )
