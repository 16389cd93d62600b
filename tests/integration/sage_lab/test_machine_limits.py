"""The managers' findings on a full machine with real mounts, cgroups, OOM kills and its own clock."""

from __future__ import annotations

from contextlib import closing

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.waiting import wait_until
from tests.integration.sage_lab.test_logind import as_root, machine

__all__ = ["machine"]
pytestmark = pytest.mark.lab

GROUP = "/sys/fs/cgroup/small"
EXHAUST = "! (echo 0 > $1/cgroup.procs; exec choom -n 0 -- dd if=/dev/zero of=/dev/null bs=100M count=1)"


@pytest.fixture
def cluster(machine, tmp_path):
    config = ConfigManager(tmp_path / "config.yaml")
    config.save_config(ConfigManager(machine.config_path).load_config())
    with closing(ClusterManager(config)) as manager:
        yield manager
        assert manager.stop_cluster(force=True, wait=60).success


@pytest.mark.parametrize(
    ("options", "finding"), [("noexec,size=1g", "noexec"), ("size=1m", "is full"), ("nr_inodes=9", "free inodes")]
)
def test_the_dry_run_checks_the_mount(machine, cluster, options, finding):
    cluster.config.set("head.temp_dir", "/mnt/ray")
    as_root(machine, 'mount -t tmpfs -o "$1" tmpfs /mnt', options)
    try:
        assert finding in repr(cluster.start_cluster(dry_run=True))
    finally:
        as_root(machine, "umount /mnt")


def test_a_skewed_clock_is_reported(machine, cluster):
    as_root(machine, "date -s '+1 hour'")
    try:
        assert "s ahead" in str(cluster.start_cluster(dry_run=True).warnings)
        assert "s ahead" in str(cluster.head.status().warnings)
    finally:
        as_root(machine, "date -s '-1 hour'")


def test_a_memory_limit_that_ray_does_not_see_is_reported(machine, cluster):
    limit = 'for unit in ssh.service user.slice; do systemctl set-property --runtime $unit MemoryMax="$1"; done'
    as_root(machine, limit, "70M")
    try:
        assert "allows 73 MB" in str(cluster.start_cluster(dry_run=True).warnings)
    finally:
        as_root(machine, limit, "infinity")


def test_an_oom_kill_is_named_by_status_and_incident(machine, cluster):
    cluster.config.set("recovery.enabled", True)
    cluster.config.set("head.dashboard", False)
    assert cluster.start_cluster().message == ""
    assert wait_until(lambda: cluster.status_cluster().supervisor, 60)
    as_root(machine, "mkdir $1; echo 20M > $1/memory.max; echo 1 > $1/memory.oom.group", GROUP)
    as_root(machine, EXHAUST, GROUP)
    assert "ran out of memory" in str(cluster.head.status().warnings)
    as_root(machine, f"pgrep -x raylet > $1/cgroup.procs; {EXHAUST}", GROUP)
    assert wait_until(lambda: "after an OOM kill" in str(cluster.status_cluster().incidents), 60)
