"""Override one worker's resources and labels for the duration of a test or suite."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.steps.faults import CLUSTER_LOCK_TIMEOUT_SECONDS
from sage_harness.waiting import scale_seconds


def override_worker_settings(context: Context, worker: str, settings: Mapping[str, object]) -> None:
    """Change a worker's settings until the current test or suite ends. If the cluster is running, restart the worker.

    Raises AssertionError if the node is not a worker of the cluster or fails to start.
    """
    if context.uses_external_commands:
        raise GapError("these managers cannot give one worker settings of its own", MANAGERS_GAP)
    config = context.cluster.config
    hosts = [host for host, _ in config.get_workers_ssh_hosts()]
    if worker not in hosts:
        raise AssertionError(f"{worker} is not a worker of the cluster; its workers are: {', '.join(hosts)}")
    old_settings = {key: config.get(f"ssh.workers.{hosts.index(worker)}.{key}") for key in settings}
    context.cleanups.add(partial(_apply_settings, context, worker, old_settings))
    _apply_settings(context, worker, settings)


def _apply_settings(context: Context, worker: str, settings: Mapping[str, object]) -> None:
    hosts = [host for host, _ in context.cluster.config.get_workers_ssh_hosts()]
    if worker not in hosts:  # the test has removed the worker
        return
    worker_key = f"ssh.workers.{hosts.index(worker)}"
    context.configure_for_suite({f"{worker_key}.{key}": value for key, value in settings.items()})
    if context.cluster.status_cluster().head_running:
        result = context.cluster.workers.restart_workers(
            names=[worker], wait=scale_seconds(CLUSTER_LOCK_TIMEOUT_SECONDS)
        )
        if not result.success:
            raise make_operation_error(f"'{result.operation}' failed:\n{result.message}", result)
