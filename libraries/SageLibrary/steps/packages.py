"""Sends Python packages to the nodes by the managers' deployment."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from robot.api import logger

from sage_cluster.errors import DeploymentError
from sage_results.recording.verdict import ApplicationError
from SageLibrary.context import Context
from SageLibrary.steps.faults import BUSY_SECONDS
from SageLibrary.waiting import scaled
from SageLibrary.wheels import outside

KEY = "deploy.requirements"
HOME = "~/.sage/applications"
"""Apart from the releases that the cluster's user has deployed; it stays, as the nodes' cache."""
DEPLOY_SECONDS = 600.0


def install_requirements(context: Context, requirements: Sequence[str]) -> None:
    """Give all nodes these packages until the suite ends, besides those installed earlier in it.

    A running cluster is restarted if they are new to it. Raises ApplicationError when pip cannot resolve them.
    """
    before = list(context.cluster.config.get(KEY) or ())
    wanted = list(dict.fromkeys([*before, *requirements]))
    if wanted == before and (not wanted or context.cluster.config.get("head.sage_home") == HOME):
        return
    homes = {key: context.cluster.config.get(key) for key in ("head.sage_home", "worker.sage_home")}
    deployment = context.deployment
    context.allow_files()
    context.configure_for_suite({KEY: wanted, **dict.fromkeys(homes, HOME), "deploy.timeout": scaled(DEPLOY_SECONDS)})
    try:
        for platform in deployment.platforms():
            try:
                wheels = outside(partial(deployment.fetch, platform))
            except DeploymentError as error:
                raise ApplicationError(f"the application's requirements cannot be installed: {error}") from error
            logger.info(f"packages for Python {platform.python}: {', '.join(wheel.name for wheel in wheels) or 'none'}")
        _deploy(context)
    except BaseException:
        context.configure_for_suite({KEY: before, **homes})
        raise


def _deploy(context: Context) -> None:
    """Ray sees new packages only after a restart."""
    result = context.deployment.deploy(wait=scaled(BUSY_SECONDS))
    if result.success and context.cluster.status_cluster().head_running:
        result = context.cluster.restart_cluster(wait=scaled(BUSY_SECONDS))
    if not result.success:
        raise AssertionError(f"'{result.operation}' failed:\n{result.message}")
