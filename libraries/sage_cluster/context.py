"""The context that the managers of one cluster share."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property
from typing import Self

from sage_cluster.config_manager import ConfigManager
from sage_cluster.coordination.coordinator import Coordinator
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.coordination.shared_membership import SharedMembership
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.operations.journal import Journal
from sage_cluster.operations.operations import OperationRunner
from sage_cluster.progress import ProgressCallback, log_progress
from sage_cluster.ssh.pool import SshPool
from sage_cluster.supervisor_process import SupervisorProcess


@dataclass(frozen=True)
class ClusterContext:
    """The objects that all managers of a cluster share.

    These are the configuration, the SSH connections, the locks, the journal and the progress callback. Create a context
    with `of`, and pass it to each manager as ``context``.
    """

    pool: SshPool
    operations: OperationRunner
    report: ProgressCallback

    @classmethod
    def of(
        cls,
        config_manager: ConfigManager | None = None,
        report: ProgressCallback = log_progress,
        pool: SshPool | None = None,
    ) -> Self:
        """Create a context. Without ``config_manager``, the default configuration file is used.

        ``report`` is called with a node's name and each phase that the node reaches, from any thread.
        """
        config = config_manager or ConfigManager()
        coordinator = Coordinator(config, report, pool)
        return cls(coordinator.pool, OperationRunner(config.path, report, coordinator), report)

    @property
    def coordinator(self) -> Coordinator:
        return self.operations.coordination

    @property
    def config(self) -> SharedConfig:
        return self.coordinator.config

    @property
    def nodes(self) -> RayNodes:
        return RayNodes(self.pool, self.coordinator)

    @cached_property
    def membership(self) -> SharedMembership:
        return SharedMembership(self.config.path, self.coordinator)

    @cached_property
    def supervisor_process(self) -> SupervisorProcess:
        return SupervisorProcess(self.config.path)

    @property
    def journal(self) -> Journal:
        return self.operations.journal

    def with_new_ssh_pool(self) -> Self:
        """Return a copy of the context that has its own SSH connections."""
        return replace(self, pool=SshPool(lambda: self.config.file.load().ssh))

    def close(self) -> None:
        """Close the connections to the nodes. The cluster keeps running."""
        self.pool.close()
