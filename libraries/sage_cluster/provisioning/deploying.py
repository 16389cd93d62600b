"""Builds a project, sends it to nodes, and records it as their deployed release."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from sage_cluster.context import ClusterContext
from sage_cluster.deployment.file_selection import DEPLOY_EXCLUDE_REASON
from sage_cluster.deployment.package import NODE_CONFIG_FILE_NAME, Package, render_node_config
from sage_cluster.deployment.packager import CONTROLLER_PROGRESS_LABEL, Packager
from sage_cluster.deployment.platform import NodePlatform, check_versions_match_head
from sage_cluster.deployment.session import NodeDeployer, NodeSession
from sage_cluster.deployment.source_tree import summarize_omitted_paths
from sage_cluster.errors import DeploymentError, NodeError, SageError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode, get_head_node
from sage_cluster.on_node.protocol import DeployResponse
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.copying import pin_running_release
from sage_cluster.provisioning.prepare import Preparation
from sage_cluster.provisioning.release_record import Release
from sage_cluster.provisioning.releases import ReleaseTracker
from sage_cluster.ssh.pool import map_in_parallel


def deploy_project(
    context: ClusterContext,
    preparation: Preparation,
    nodes: Sequence[RayNode],
    project: str | Path | None = None,
    *,
    dry_run: bool = False,
) -> tuple[NodeResult, ...]:
    """Deploy a project, or the configured one, into the environment of ``preparation``. Raises DeploymentError."""
    releases = preparation.releases
    results = {} if dry_run else preparation.install_environment(nodes)
    ready = [node for node in nodes if node.name not in results]
    release, sent = _build_and_send(context, releases, ready, project, dry_run)
    results |= {result.name: result for result in sent}
    if not dry_run:
        _record(releases, release, results)
        preparation.environment.activate_if_selected(ready)
    return tuple(results[node.name] for node in nodes)


def _record(releases: ReleaseTracker, release: Release, results: Mapping[str, NodeResult]) -> None:
    if not (moved := {name: release for name, result in results.items() if result.success}):
        return
    if results.keys() >= set(releases.members):
        releases.update(lambda record: record.deploy(release, moved))
    else:
        links = {name: releases.record.deployed.get(name).name for name in releases.members}
        releases.update(lambda record: record.relink(moved, links, releases.members, keeps_others=True))
    releases.apply_if_stopped()


def _build_and_send(
    context: ClusterContext,
    releases: ReleaseTracker,
    nodes: Sequence[RayNode],
    project: str | Path | None,
    dry_run: bool,
) -> tuple[Release, tuple[NodeResult, ...]]:
    config, deployer = releases.config, NodeDeployer(context.pool)
    packager = Packager(context, config)
    context.report(CONTROLLER_PROGRESS_LABEL, "packaging")
    built_project = packager.build_project(project)
    head = get_head_node(config)
    nodes_to_connect = {node.name: node for node in (head, *nodes)}
    timeout = config.deploy.timeout
    with ExitStack() as session_stack:

        def open_session(node: RayNode) -> tuple[NodeSession[DeployResponse], NodePlatform]:
            session = deployer.open_session(
                pin_running_release(node, releases),
                releases_to_keep=config.deploy.keep,
                timeout=timeout,
                dry_run=dry_run,
            )
            return session_stack.enter_context(session), NodePlatform.of(session.wait_for_python_info())

        open_results_by_node = {
            node.name: item
            for node, item in map_in_parallel(nodes_to_connect.values(), open_session, config.ssh.max_connections)
        }
        platforms = {item[1]: None for item in open_results_by_node.values() if not isinstance(item, SageError)}
        package_or_error_by_platform = {
            platform: packager.try_build_package(built_project, platform) for platform in platforms
        }
        source = project or config.deploy.project
        packages = [] if dry_run else package_or_error_by_platform.values()
        names = tuple(dict.fromkeys(package.name for package in packages if isinstance(package, Package)))
        context.journal.record(
            "package",
            wheel=built_project.wheel.path.name if built_project.wheel else "",
            left_out=[item.path for item in built_project.omitted_paths],
            project=str(Path(source).absolute()) if source else "",
            configured=config.deploy.project or "",
            releases=list(names),
        )
        release = (
            Release(names, packager.list_requirements(built_project), built_project.digest) if names else Release()
        )
        config_data = context.config.load_as_dict()

        def deploy_to_node(node: RayNode) -> Mapping[str, object]:
            node_open_result, head_open_result = open_results_by_node[node.name], open_results_by_node[head.name]
            if isinstance(node_open_result, SageError):
                raise node_open_result
            session, node_platform = node_open_result
            if not isinstance(head_open_result, SageError):
                check_versions_match_head(node.name, node_platform, head.name, head_open_result[1])
            package = package_or_error_by_platform[node_platform]
            if isinstance(package, DeploymentError):
                where = ": ".join(filter(None, (node.name, package.where)))
                raise NodeError(package.what, where=where, fix=package.fix)
            result = deployer.deploy(
                session,
                package.with_text_file(NODE_CONFIG_FILE_NAME, render_node_config(config_data, node)),
                timeout=timeout,
                report=partial(context.report, node.name),
                dry_run=dry_run,
            )
            omitted_paths = (entry for entry in package.left_out if entry.reason != DEPLOY_EXCLUDE_REASON)
            return {**result, "left_out": list(summarize_omitted_paths(omitted_paths))}

        return release, run_on_nodes(
            context,
            nodes,
            deploy_to_node,
            running_phase="deploying",
            success_phase="planned" if dry_run else "deployed",
        )
