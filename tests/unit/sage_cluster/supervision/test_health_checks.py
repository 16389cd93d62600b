"""The health check on a node, and the supervisor's decisions about its results."""

import os
from types import SimpleNamespace

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.errors import ConnectionLostError
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_cluster.on_node.watching.health_check import get_gpu_driver_warnings, run_health_check
from sage_cluster.supervision.health_checks import HealthCheckRunner
from sage_cluster.supervision.incidents import find_last_incidents

GPU = "echo 'GPU 0: Model (UUID: GPU-1)';"
MIG = "echo '  MIG 1g.5gb     Device  0: (UUID: MIG-1)';"


def failure_of(settings, path=os.defpath):
    spec = get_head_node(Config.model_validate({"head": settings})).spec
    return run_health_check(spec, RayEnvironment("ray", "python", (), {"PATH": str(path), "DISK": "sdb"}))


@pytest.mark.parametrize(
    ("check", "failure"),
    [
        ("echo fine", ""),
        ("sleep 600 &", ""),
        ("echo $DISK is gone >&2; exit 3", "the health check exited with status 3: sdb is gone"),
        ({"command": "sleep 600 | cat", "timeout": 0.1}, "the health check timed out (health_check.timeout)"),
    ],
)
def test_a_command(check, failure):
    assert failure_of({"health_check": check}) == failure


@pytest.mark.parametrize(
    ("script", "text"),
    [(GPU * 2, ""), (GPU * 3, ""), (GPU + MIG * 2, ""), (GPU, "lists 1"), ("echo mismatch; exit 18", "18: mismatch")],
)
def test_gpus_are_counted_where_nvidia_smi_is_installed(tmp_path, script, text):
    assert not failure_of({"num_gpus": 2}, tmp_path)
    (tmp_path / "nvidia-smi").write_text(f"#!/bin/sh\n{script}")
    (tmp_path / "nvidia-smi").chmod(0o755)
    failure = failure_of({"num_gpus": 2}, tmp_path)
    assert text in failure if text else not failure
    assert not failure_of({"num_gpus": 2, "health_check": {"gpus": False}}, tmp_path)


def node_that_lost_gpu_1_of_4(directory, settings, visible=None):
    lines = [f"GPU {index}: Model (UUID: GPU-{index}abc)" if index != 1 else "Unknown Error" for index in range(4)]
    (directory / "nvidia-smi").write_text("#!/bin/sh\n" + "".join(f"echo '{line}'\n" for line in lines) + "exit 255")
    (directory / "nvidia-smi").chmod(0o755)
    environ = {"PATH": str(directory), "CUDA_VISIBLE_DEVICES": visible or ""}
    return get_head_node(Config.model_validate({"head": settings})).spec, RayEnvironment("ray", "python", (), environ)


@pytest.mark.parametrize(
    ("visible", "lost"),
    [(None, "1"), ("3, 1", "1"), ("GPU-0a,GPU-1a", "GPU-1a"), ("2,3", ""), ("2,3,1", ""), ("GPU-0a,GPU-3abc", "")],
)
def test_each_gpu_that_ray_assigns_must_be_listed(tmp_path, visible, lost):
    failure = run_health_check(*node_that_lost_gpu_1_of_4(tmp_path, {"num_gpus": 2}, visible))
    assert f"the GPU {lost}," in failure if lost else not failure


@pytest.mark.parametrize(("settings", "count"), [({}, 1), ({"num_gpus": 0}, 0)])
def test_a_failing_driver_is_reported_when_ray_detects_the_gpus(tmp_path, settings, count):
    warnings = get_gpu_driver_warnings(*node_that_lost_gpu_1_of_4(tmp_path, settings))
    assert ["Unknown Error" in warning for warning in warnings] == [True] * count


class Cluster:
    def __init__(self):
        settings = {"health_check": {"command": "check", "interval": 1e-9, "failures": 2}}
        config = Config.model_validate({"head": settings, "worker": settings, "workers_ssh_hosts": "a,b,c"})
        self.failing, self.stopped, self.silent, self.events = (), (), (), []
        journal = SimpleNamespace(record=lambda _, node, **__: self.events.append(node))
        self.checks = HealthCheckRunner(
            SimpleNamespace(nodes=self, journal=journal, config=SimpleNamespace(load=lambda: config))
        )
        self.nodes = [get_head_node(config), *get_worker_nodes(config)]
        self.checks.set_nodes(self.nodes, ())

    def call(self, node, *_):
        if node.name in self.silent:
            raise ConnectionLostError("it is off", where=node.name)
        return {"failure": "bad" * (node.name in self.failing), "has_raylet": node.name not in self.stopped}

    def drained(self, *rounds):
        """Each round names its failing nodes."""
        names = []
        for failing in rounds:
            self.failing = failing.split()
            names.append(" ".join(node.name for node in self.checks.run_due_checks()))
        return names


def test_only_consecutive_failures_drain_and_a_pass_ends_the_quarantine():
    cluster = Cluster()
    assert cluster.drained("a", "", "a", "a", "") == ["", "", "", "a", ""]
    assert not cluster.checks.get_unhealthy_names()


def test_a_shared_outage_is_reported_once_and_drains_no_latecomer():
    cluster = Cluster()
    assert not any(cluster.drained("a", "a b c", "a b c", "a b c", "c", ""))
    assert cluster.events == ["a", "b", "c"]


def test_a_worker_that_stays_sick_after_a_shared_outage_is_drained():
    assert Cluster().drained("a b c", "a b c", "c", "c", "c")[-1] == "c"


def test_the_head_is_only_reported():
    cluster = Cluster()
    assert not any(cluster.drained(*["localhost"] * 5))
    assert cluster.events == ["localhost"]


@pytest.mark.parametrize(("failing", "sick"), [(["a"], {"a"}), (["a", "b", "c"], set())])
def test_one_failure_prevents_a_repair_unless_most_nodes_fail(failing, sick):
    cluster = Cluster()
    cluster.failing, cluster.stopped = failing, ["a"]
    cluster.checks.check_workers_before_repair(["a"])
    assert cluster.checks.get_unhealthy_names() == sick


def test_silence_changes_nothing_and_an_operators_start_ends_the_quarantine():
    cluster = Cluster()
    cluster.drained("a", "a")
    cluster.silent = ["a", "b"]
    cluster.drained("", "")
    assert cluster.checks.get_unhealthy_names() == {"a"}
    cluster.checks.set_nodes(cluster.nodes, ["a"])
    assert not cluster.checks.get_unhealthy_names()


@pytest.mark.parametrize("was_stopped", [False, True])
def test_the_incident_names_the_failed_check(was_stopped):
    lost = {"event": "observed", "state": "lost", "reason": "its raylet ended"}
    events = [*[lost] * was_stopped, {"event": "quarantined", "reason": "disk errors"}, lost, {"event": "repaired"}]
    incident = find_last_incidents({"node": "a", "time": "now", "monotonic": at, **e} for at, e in enumerate(events))[
        "a"
    ]
    assert (incident.reason, incident.seconds) == ("disk errors", len(events) - 1)


def test_a_worker_overrides_only_the_keys_that_it_names():
    workers = [{"host": "a", "health_check": {"gpus": False}}, {"host": "b", "health_check": "true"}]
    config = Config.model_validate({"worker": {"health_check": "test -w /data"}, "ssh": {"workers": workers}})
    inheriting, exempt = get_worker_nodes(config)
    assert inheriting.spec["health_check"]["command"] == "test -w /data"
    assert exempt.spec["health_check"]["command"] == "true"
