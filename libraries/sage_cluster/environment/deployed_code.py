"""Finds out which code a cluster has, so that the same project can be sent to a new node or environment.

A release cannot be copied, because its dependencies fit one Python and processor. It is built again from its project.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sage_cluster.context import ClusterContext
from sage_cluster.environment.node import NodeEnvironment
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import RayNode

REQUIREMENTS_ONLY_PREFIX = "requirements-0-"


@dataclass(frozen=True)
class DeployedCode:
    """The cluster's current release, and how this controller can build it.

    ``project`` is the project to deploy in place of the configured one. ``is_deployable`` says whether there is
    anything to deploy, and ``is_source_missing`` whether such a deployment would lack the release's project.
    """

    release: str = ""
    project: str | None = None
    is_deployable: bool = False
    is_source_missing: bool = False

    @classmethod
    def query(cls, context: ClusterContext, nodes: Sequence[RayNode], environment: str) -> DeployedCode:
        """Ask the first of ``nodes`` that answers for its release in an environment, and look for its project."""
        release, settings = "", context.config.load().deploy
        for node in nodes:
            with suppress(NodeError, SshError):
                release = NodeEnvironment(context, node, environment).query_release()
                break
        if not release or release.startswith(REQUIREMENTS_ONLY_PREFIX):
            return cls(release, None, bool(settings.content), bool(release) and not settings.content)
        deployment = _find_deployment(context, release)
        is_setting_new = settings.project and settings.project != deployment.get("configured")
        if (project := deployment.get("project")) and not is_setting_new and Path(project).exists():
            return cls(release, project, is_deployable=True)
        return cls(release, None, bool(settings.content), not settings.project)

    def check_can_reach(self, environment: NodeEnvironment, node_name: str, consequence: str) -> None:
        """Raise NodeError if the code can be neither built here nor found in ``environment``. Raises SshError."""
        # The last part of a release's name is a digest, which differs between platforms.
        if self.is_source_missing and environment.query_release().rpartition("-")[0] != self.release.rpartition("-")[0]:
            raise NodeError(
                f"the deployed code ({self.release}) would be missing, as its source is not known here; {consequence}",
                where=node_name,
                fix="name it in deploy.project or deploy.requirements, or repeat 'sage-cluster deploy --project' here",
            )


def _find_deployment(context: ClusterContext, release: str) -> dict[str, Any]:
    events: list[Any] = context.journal.last(sys.maxsize)
    return next((event for event in reversed(events) if release in event.get("releases", ())), {})
