"""Cluster managers for pytest tests.

Each method call on a manager runs inside the lab's network, so the test itself does not have to enter that network.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sage_cluster import ClusterManager, ConfigManager, OperationResult
from sage_harness.labs.lab_recovery import ConfigBackup
from sage_lab import Lab

ONGOING_REPAIR_WAIT_SECONDS = 120.0
"""The maximum time that a fixture waits for an ongoing cluster repair to finish."""
_open_managers: list[ClusterManager] = []


def close_all_connections() -> None:
    """Make the managers of all fixtures log in again for their next operation."""
    for cluster in _open_managers:
        cluster.close()


@contextmanager
def open_cluster_manager(lab: Lab, config: ConfigManager) -> Iterator[ClusterManager]:
    """Yield a ClusterManager whose public methods run inside the lab's network.

    The methods of its ``head``, ``workers``, ``deployment`` and ``supervision`` attributes also run there.
    """
    cluster = ClusterManager(config)
    for manager in (cluster, cluster.head, cluster.workers, cluster.deployment, cluster.supervision):
        for name, _ in inspect.getmembers(type(manager), inspect.isfunction):
            if not name.startswith("_"):
                setattr(manager, name, _wrap_to_run_in_lab_network(lab, getattr(manager, name)))
    _open_managers.append(cluster)
    try:
        yield cluster
    finally:
        _open_managers.remove(cluster)
        cluster.close()


@contextmanager
def preserve_configuration(lab: Lab) -> Iterator[ConfigManager]:
    """Yield the lab's configuration, and restore the configuration file on exit.

    Before the file is restored, any workers that were added inside the ``with`` block are stopped. This step is skipped
    if the block raises an exception.
    """
    config = ConfigManager(lab.config_path)
    original_workers, backup = config.get_workers_ssh_hosts(), ConfigBackup(lab.config_path)
    try:
        yield config
        node_names = {node.name for node in lab.nodes}
        added_workers = [
            host
            for host, port in config.get_workers_ssh_hosts()
            if (host, port) not in original_workers and host in node_names
        ]
        if added_workers:
            with open_cluster_manager(lab, config) as cluster:
                assert_success(
                    cluster.workers.stop_workers(names=added_workers, wait=ONGOING_REPAIR_WAIT_SECONDS * lab.slowdown)
                )
    finally:
        backup.restore()


def assert_success(result: OperationResult) -> None:
    """Raise AssertionError with the operation's message if the operation failed."""
    if not result.success:
        raise AssertionError(f"'{result.operation}' failed:\n{result.message}")


def _wrap_to_run_in_lab_network(lab: Lab, method: Callable[..., object]) -> Callable[..., object]:
    def call_in_lab_network(*args: object, **kwargs: object) -> object:
        return lab.inside(lambda: method(*args, **kwargs), resolve_names=True)

    return call_in_lab_network
