"""The fixtures of the pytest plugin, on a lab of this run's own; the cluster is stopped after each module."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.context import ClusterContext
from sage_lab import Lab


@pytest.fixture(scope="session")
def lab_name() -> str:
    return f"t-managers-{os.getpid()}"


@pytest.fixture(scope="session")
def lab(lab: Lab) -> Lab:
    without = ["--include-log-monitor=false"]  # a sixth of what a start costs, and nothing that these tests ask for
    config = ConfigManager(lab.config_path)
    config.set("head.ray_args", [*without, "--no-monitor"])
    config.set("worker.ray_args", without)
    return lab


@pytest.fixture
def config_manager(lab: Lab, tmp_path: Path) -> ConfigManager:
    """A configuration of the test's own, without a supervisor: what a test breaks stays broken."""
    path = tmp_path / "config.yaml"
    path.write_bytes(lab.config_path.read_bytes())
    manager = ConfigManager(path)
    manager.set("recovery.enabled", False)
    with closing(ClusterContext.of(manager)) as context:  # else an earlier test's edits count as a colleague's
        context.coordinator.fetch_shared_config()
        context.config.mark_edited(context.config.compare().newer_cluster_settings)
    return manager


@pytest.fixture(scope="module", autouse=True)
def stopped_afterwards(lab: Lab) -> Iterator[None]:
    """These tests open connections of their own, so they run in the lab's network."""
    with lab.entered():
        yield
        manager = ClusterManager(ConfigManager(lab.config_path))
        manager.config.add_worker_ssh_host("new-worker", 22)
        assert manager.stop_cluster().success
        manager.config.remove_worker_ssh_host("new-worker", 22)
        manager.close()
