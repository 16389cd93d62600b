"""The nodes' own Python and Ray, which is also the base of the environments that have to be installed."""

from __future__ import annotations

from collections.abc import Iterable

from sage_cluster.config.schema import Config
from sage_cluster.context import ClusterContext
from sage_cluster.nodes.spec import RayNode
from sage_cluster.provisioning.environments.node import NodeEnvironment
from sage_cluster.ssh.pool import map_in_parallel


class Environment:
    """The Python and Ray that nodes run. Create one instance per operation."""

    def __init__(self, context: ClusterContext, name: str) -> None:
        self._context, self.name = context, name

    def load_config(self) -> Config:
        """Return the effective configuration as it is in this environment."""
        return self._context.config.load_for_environment(self.name)

    def install(self, node: RayNode, *, dry_run: bool) -> list[str]:  # noqa: ARG002 - nodes have their own already
        """Install the environment unless the node has it, and return the steps. Raises NodeError or SshError."""
        return []

    def activate_if_selected(self, nodes: Iterable[RayNode]) -> None:
        """Point each node's ``current`` link at this environment if the cluster uses it, and delete unused ones.

        Failures are ignored, because the next start repeats this step.
        """
        selection = self._context.config.compare().environment_selection
        if selection and selection.current == self.name:
            map_in_parallel(
                nodes,
                lambda node: NodeEnvironment(self._context, node, self.name).activate(selection.previous or ""),
                self._context.config.load().ssh.max_connections,
            )
