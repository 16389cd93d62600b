"""Brings the cluster's deployed code into the environment that it is about to switch to."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from sage_cluster.context import ClusterContext
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.copying import ReleaseCopier
from sage_cluster.provisioning.deploying import deploy_project
from sage_cluster.provisioning.prepare import Preparation
from sage_cluster.provisioning.release_record import Release
from sage_cluster.provisioning.releases import ReleaseTracker

REQUIREMENTS_ONLY_PREFIX = "requirements-0-"


def carry_code_over(context: ClusterContext, preparation: Preparation, *, is_required: bool) -> tuple[NodeResult, ...]:
    """Deploy into the environment of ``preparation``. Raises DeploymentError.

    A new Python or Ray often needs other code, so the checkout that was deployed from is built again. A checkout that
    was rolled back, or a colleague's, is not: the release's own files are copied. Unless ``is_required``, a copy that
    reaches no node is only a warning.
    """
    old, new = ReleaseTracker(context, context.config.load()), preparation.releases
    old.synchronise()
    release, settings = old.record.deployed.default, new.config.deploy
    for name in old.record.deployed.exceptions.keys() & set(old.members):
        new.warn(name, f"its own release {old.record.deployed.get(name).name} is not carried over")
    if not (release or settings.content):
        return ()
    project = _find_source(old, release) if release else ""
    if project is None:
        results = _copy(context, old, new)
        if is_required or any(result.success for result in results):
            return results
        new.warn(new.members[0], f"the release {release.name} is not carried over: {results[0].error}")
        return ()
    results = deploy_project(context, preparation, new.nodes, project or None)
    if release.source not in ("", (built := new.record.deployed.default).source):
        new.warn(
            new.members[0], f"the release {built.name} has the project's changes since {release.name} was deployed"
        )
    return results


def _find_source(releases: ReleaseTracker, release: Release) -> str | None:
    """Return the project to build: a path, or "" for the configured one. Returns None if there is none to trust."""
    settings, deployment = releases.config.deploy, releases.find_deployment(release.name)
    if deployment and settings.project and settings.project != deployment.get("configured"):
        return ""
    if releases.record.rollback is not None:
        return None
    if release.name.startswith(REQUIREMENTS_ONLY_PREFIX):
        return "" if settings.content else None
    project: str = deployment.get("project", "")
    return project if project and Path(project).exists() else None


def _copy(context: ClusterContext, old: ReleaseTracker, new: ReleaseTracker) -> tuple[NodeResult, ...]:
    release, copier = old.record.deployed.default, ReleaseCopier(context, old, new)

    def copy(node: RayNode) -> Mapping[str, object]:
        return copier.install(node, release, new.query(node))

    results = run_on_nodes(context, new.nodes, copy, running_phase="deploying", success_phase="deployed")
    if linked := [result.name for result in results if result.success]:
        new.update(lambda record: replace(record.deploy(release, linked), rollback=old.record.rollback))
    return results
