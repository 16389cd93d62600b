"""Starts, stops and updates the supervisor as part of a cluster operation."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import SUPERVISOR_CONFIG_DIGEST_KEY
from sage_cluster.errors import NodeError
from sage_cluster.model import OperationResult
from sage_cluster.nodes.spec import RayNode
from sage_cluster.steps.results import run_and_wrap_result

if TYPE_CHECKING:
    from sage_cluster.steps.supervisor_service import HeadService


@dataclass(frozen=True)
class SupervisorLaunch:
    """A supervisor that may still be starting. ``process`` is None if a supervisor was running already."""

    process: subprocess.Popen[bytes] | None


def launch_supervisor(context: ClusterContext) -> SupervisorLaunch | None:
    """Start the supervisor without waiting for it. Returns None if no node is wanted, or recovery is disabled."""
    if context.membership.read_wanted_nodes() and context.config.load().recovery.enabled:
        return SupervisorLaunch(context.supervisor_process.begin())
    return None


def await_supervisor(context: ClusterContext, launch: SupervisorLaunch) -> OperationResult:
    """Wait until a launched supervisor runs. The result has an error if it did not start."""
    return run_and_wrap_result("supervise", lambda: context.supervisor_process.await_running(launch.process))


def start_supervisor(context: ClusterContext) -> OperationResult:
    """Start the supervisor if recovery is enabled and any node is wanted, and wait until it runs."""
    launch = launch_supervisor(context)
    return await_supervisor(context, launch) if launch else OperationResult("supervise")


def stop_non_systemd_supervisor(context: ClusterContext) -> OperationResult:
    """Stop the supervisor process, unless it is a systemd service.

    It is safe to leave a service running, because a supervisor never restarts nodes that an operator has stopped.
    """
    process = context.supervisor_process
    return run_and_wrap_result("end the supervisor", lambda: process.is_service() or process.end())


def update_supervisor_on_head(context: ClusterContext, removed_workers: Sequence[RayNode] = ()) -> OperationResult:
    """Send the current configuration to the supervisor service on the head, if that service is installed.

    The service's SSH key is also revoked on ``removed_workers``. A NodeError or SshError becomes the result's error.
    """

    def update_head_service() -> None:
        if context.coordinator.intent.value(SUPERVISOR_CONFIG_DIGEST_KEY):
            make_head_service(context).revoke_key(removed_workers)
            for failure in make_head_service(context).update_config_if_outdated():
                raise NodeError(f"the supervisor on the head cannot repair {failure.error}")

    return run_and_wrap_result("update supervisor", update_head_service)


def make_head_service(context: ClusterContext) -> HeadService:
    from sage_cluster.steps.supervisor_service import HeadService  # noqa: PLC0415 - loads deployment code

    return HeadService(context)
