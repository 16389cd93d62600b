"""The state of the applications that a test run has started."""

from __future__ import annotations

from collections.abc import Callable

from robot.api import logger

from sage_apps.dependencies.servers import DependencyServers
from sage_apps.search.search_space import SupportsFaultSearch
from sage_apps.warm_lab import WarmLab
from sage_cluster import SageError
from sage_harness.context import Context
from sage_harness.observers.log_search import LogOffsets
from sage_harness.waiting import scale_seconds

STOP_LOCK_TIMEOUT_SECONDS = 60.0


class ApplicationSession:
    """The applications of a test run, with their packages, servers and secrets, on the lab of ``context``."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.applications: list[SupportsFaultSearch] = []
        """The jobs and services of the current test and suite, oldest first."""
        self.logs = LogOffsets()
        """The positions that the log files had reached when the current application started."""
        self.dependencies = DependencyServers(context)
        self.requested_packages: dict[tuple[str, ...], list[str]] = {}
        """Maps the deployed requirements to the requirements that applications asked for."""
        self.secret_erasers: list[Callable[[], None]] = []
        """Callbacks that erase the secrets of this run's applications from the nodes."""
        self.warm: WarmLab | None = None
        """The lab's state, if this run keeps the lab warm."""
        context.fault_hooks.append(self.dependencies)
        context.before_detach.append(self._leave_lab)

    def erase_secrets(self) -> None:
        """Erase the applications' secrets from the nodes, if there are any.

        The cluster is stopped first, because the GCS holds exceptions and pickled code, which may contain them.
        """
        erasers, self.secret_erasers = self.secret_erasers, []
        if not erasers:
            return
        try:
            result = self.context.cluster.stop_cluster(wait=scale_seconds(STOP_LOCK_TIMEOUT_SECONDS))
            problem = "" if result.success else result.message
        except SageError as error:
            problem = str(error)
        if problem:
            logger.warn(f"Ray may still hold the application's secrets: {problem}; take the lab down if it stays up")
        for erase in erasers:
            erase()

    def _leave_lab(self) -> None:
        self.erase_secrets()
        self.warm = None
