"""Settings and machines with which Ray cannot work are reported before it starts, with the right remedy."""

from __future__ import annotations

import os
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_cluster.config.check import iter_setting_warnings
from sage_cluster.config.schema import Config
from sage_cluster.nodes.clock import warn_on_clock_skew
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.starting import addresses, preflight, resources, versions
from sage_cluster.on_node.starting.start_advice import get_start_failure_advice
from sage_cluster.on_node.system import cgroups, ports
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_cluster.on_node.watching import conditions
from tests.support.ports import free_port
from tests.support.ray_program import head_spec, worker_spec

NOWHERE = Path("/none")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A machine with eight CPUs and no GPU. Returns a function that writes its cgroup files."""
    monkeypatch.setattr(os, "cpu_count", lambda: 8)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(8))
    monkeypatch.setattr(cgroups, "CGROUP_ROOT", str(tmp_path))
    monkeypatch.setattr(cgroups, "PROC_CGROUP_PATH", str(tmp_path / "own"))
    monkeypatch.setattr(resources, "DEVICE_DIR", str(tmp_path))

    def write(files):
        for name, text in {"own": "0::/user/session", **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)

    return write


@pytest.mark.parametrize(
    ("files", "settings", "expected"),
    [
        ({"user/cpu.max": "max 100"}, {"num_cpus": 16}, ""),
        ({"cpu.max": "200 100"}, {}, ""),
        ({"nvidia0": ""}, {"num_gpus": 7, "env": {"CUDA_VISIBLE_DEVICES": "MIG-1,MIG-2"}}, ""),
        ({"cpu.max": "50 100"}, {}, "rounds down to 0"),
        ({"cpu.max": "50 100"}, {"num_cpus": 1}, ""),
        ({"user/cpu.max": "200 100"}, {}, "set num_cpus to 2"),
        ({"own": "1:cpu,cpuacct:/a", "cpu/a/cpu.cfs_quota_us": "3", "cpu/a/cpu.cfs_period_us": "1"}, {}, "to 3"),
        ({"memory.max": "500000000"}, {}, ""),
        ({"user/memory.max": "500000000"}, {}, "allows 500 MB"),
        ({"user/memory.max": "500000000"}, {"memory": 10**8, "object_store_memory": 10**8}, ""),
        ({"nvidia0": "", "nvidiactl": ""}, {"num_gpus": 2}, "has 1 GPU"),
        ({"kfd": ""}, {"num_gpus": 2}, ""),
        ({}, {"ray_args": ["--max-worker-port", "10005"]}, "4 worker ports for 8 CPUs"),
        ({}, {"ray_args": ["--min-worker-port=0", "--max-worker-port=0"]}, ""),
    ],
)
def test_resources_are_compared_with_the_machine(machine, files, settings, expected):
    machine(files)
    warnings = "".join(resources.get_resource_warnings(head_spec(NOWHERE, "", **settings)))
    assert expected in warnings if expected else not warnings


@pytest.mark.usefixtures("machine")
def test_more_gpus_than_are_visible_are_refused():
    environment = RayEnvironment("ray", "python", (), {"CUDA_VISIBLE_DEVICES": "0,1"})
    resources.check_resources(head_spec(NOWHERE, "", num_gpus=2), environment)
    with pytest.raises(StartError, match="CUDA_VISIBLE_DEVICES lists 2"):
        resources.check_resources(head_spec(NOWHERE, "", ray_args=["--num-gpus=3"]), environment)


def test_config_check_warns_of_gpus_and_ports():
    head = {"num_gpus": 1, "env": {"CUDA_VISIBLE_DEVICES": ""}}
    worker = {"num_cpus": 2, "ray_args": ["--worker-port-list=12000,12001"]}
    gpus, few = iter_setting_warnings(
        Config.model_validate({"head": head, "worker": worker, "workers_ssh_hosts": "a,b"})
    )
    assert "lists 0" in gpus
    assert few.startswith("a, b: ray_args allow 2 worker ports")


@pytest.mark.usefixtures("machine")
@pytest.mark.parametrize(
    ("output", "kills", "load", "expected"),
    [
        ("gave up after 120 s", 0, 30, "start_concurrency"),
        ("gave up after 120 s", 0, 1, ""),
        ("gave up after 3 s: the raylet had ended", 0, 30, ""),
        ("gave up after 120 s", 1, 30, "OOM killer"),
        ("Error: No such option", 0, 30, "ray_args"),
        ("No space left on device", 0, 30, "disk is full"),
    ],
)
def test_the_advice_follows_the_cause(monkeypatch, output, kills, load, expected):
    monkeypatch.setattr(os, "getloadavg", lambda: (load, 0, 0))
    advice = get_start_failure_advice(output, kills)
    assert expected in advice if expected else not advice


def test_only_oom_kills_since_the_start_count(machine, tmp_path):
    machine({"memory.events": "oom 9\noom_kill 3", "session_latest/logs": ""})
    conditions.save_oom_kill_baseline(str(tmp_path), cgroups.count_oom_kills())
    assert not conditions.get_oom_warnings(str(tmp_path))
    machine({"memory.events": "oom_kill 5"})
    assert "OOM kills: 2" in conditions.get_oom_warnings(str(tmp_path))[0]


@pytest.mark.parametrize(("blocks", "inodes", "expected"), [(1, 999, "is full"), (10**9, 0, "0 free inodes")])
def test_the_disk_of_a_missing_directory_is_checked(tmp_path, monkeypatch, blocks, inodes, expected):
    disk = SimpleNamespace(f_bavail=blocks, f_frsize=1, f_files=999, f_favail=inodes, f_flag=os.ST_NOEXEC)
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    assert conditions.get_noexec_warnings(str(tmp_path / "ray"))
    with pytest.raises(StartError, match=expected):
        preflight.check_directory_creatable(str(tmp_path / "ray"))


@pytest.mark.parametrize("ssh_address", ["192.0.2.5", "192.0.2.8", "127.0.0.1"])
def test_the_head_does_not_take_another_machines_address(monkeypatch, ssh_address):
    monkeypatch.setattr(addresses, "is_routed_to_this_machine", lambda _, address: address == "192.0.2.5")
    monkeypatch.setattr(ports, "get_source_address", lambda *_: "192.0.2.5")
    spec = head_spec(NOWHERE, "", head_host="192.0.2.9", ssh_address=ssh_address)
    assert addresses.choose_node_address(spec) == "192.0.2.5"
    assert "head.bind_host" in addresses.get_address_warnings(spec, "192.0.2.5")[0]
    with pytest.raises(StartError, match="not an address of this machine"):
        addresses.choose_node_address({**spec, "bind_host": "192.0.2.9"})


def test_an_address_that_is_forwarded_here_is_accepted(monkeypatch):
    monkeypatch.setattr(addresses, "is_local_address", lambda _: False)
    assert addresses.is_routed_to_this_machine(head_spec(NOWHERE, ""), "127.0.0.1")


def test_only_a_worker_on_the_heads_machine_may_have_its_address():
    spec = worker_spec(NOWHERE, "", free_port(), head_network=addresses.get_network_namespace_id())
    addresses.check_route_before_head_start(spec)
    with pytest.raises(StartError, match="has that address itself"):
        addresses.check_route_before_head_start({**spec, "head_network": "another"})


@pytest.mark.parametrize(
    ("ray", "python", "level", "error"),
    [
        ("2.51.0", "3.11.2", "minor", ""),
        ("2.51.0", "3.11.2", "patch", versions.PYTHON_MATCH_LEVEL_VARIABLE),
        ("2.51.0", "3.12.7", "minor", r"right one\."),
        ("2.50.1", "3.11.2", "minor", r"right one\."),
    ],
)
def test_rays_switch_allows_another_patch_level(monkeypatch, ray, python, level, error):
    monkeypatch.setattr(versions, "query_ray_versions", lambda _: {"ray": ray, "python": python})
    spec = worker_spec(NOWHERE, "", 1, head_versions={"ray": ray, "python": "3.11.7"})
    environment = RayEnvironment("ray", "python", (), {versions.PYTHON_MATCH_LEVEL_VARIABLE: level})
    if error:
        with pytest.raises(versions.VersionMismatchError, match=error):
            versions.check_versions(spec, environment)
    else:
        assert versions.check_versions(spec, environment) == {}


@pytest.mark.parametrize(("skew", "expected"), [(2, "{}"), (-300, "s behind"), (300, "s ahead")])
def test_a_skewed_clock_is_a_warning(skew, expected):
    assert expected in str(warn_on_clock_skew(lambda: {"clock": time.time() + skew})())


def test_a_dry_run_names_a_read_only_file_system(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "access", lambda *_: False)
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_flag=os.ST_RDONLY))
    with pytest.raises(StartError, match=r"read-only file system.*change temp_dir"):
        preflight.check_directory_creatable(f"{tmp_path}/ray")


@pytest.mark.parametrize(("soft", "hard", "raised"), [(1024, 524288, 65536), (1024, 4096, 4096), (99999, 99999, 99999)])
def test_the_limit_on_open_files_is_raised_but_never_lowered(monkeypatch, soft, hard, raised):
    limits = []
    monkeypatch.setattr(resources.resource, "getrlimit", lambda _: (soft, hard))
    monkeypatch.setattr(resources.resource, "setrlimit", lambda _, limit: limits.append(limit))
    resources.increase_open_file_limit()
    assert limits == [(raised, hard)]
