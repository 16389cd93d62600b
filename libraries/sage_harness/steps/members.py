"""Reads and sets the list of workers in the configuration."""

from __future__ import annotations

from sage_cluster.config.workers import parse_workers
from sage_harness.context import Context


def list_configured_workers(context: Context) -> list[str]:
    """Return the host names of the workers in the cluster configuration."""
    return [host for host, _ in context.cluster.config.get_workers_ssh_hosts()]


def configure_workers(context: Context, *workers: str) -> None:
    """Replace the list of workers in the cluster configuration. No node is started or stopped."""
    config = context.cluster.config
    addresses = [(worker.host, worker.port) for worker in parse_workers(",".join(workers))]
    for host, port in config.get_workers_ssh_hosts():
        if (host, port) not in addresses:
            config.remove_worker_ssh_host(host, port)
    for host, port in addresses:
        config.add_worker_ssh_host(host, port)
