"""A job's own secret reaches only that job, and a node that leaves the cluster keeps no secret."""

import json
import subprocess
import sys
from contextlib import closing

import pytest

from sage_cluster import ClusterManager
from sage_cluster.config.schema import DEFAULT_TEMP_DIR
from tests.support.projects import lay_out
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

SECRET = "made-up-4f7c1e9ab2d8"
NODES = ("head", "worker-1", "worker-2")
JOB = """
import os, subprocess, sys, urllib.request, ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

def look():
    key = os.environ.get("KEY", "")
    return key[::-1], bool(key) and key in subprocess.getoutput("ps -eww -o args")

ray.init()
seen = {look(), ray.get(ray.remote(num_cpus=0)(type("A", (), {"look": lambda _: look()})).remote().look.remote())}
for node in ray.nodes():
    place = NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)
    seen.add(ray.get(ray.remote(num_cpus=0, scheduling_strategy=place)(look).remote()))
for page in ("jobs/", "v0/runtime_envs?detail=1", "v0/actors?detail=1", "v0/tasks?detail=1"):
    assert os.environ.get("KEY", "made-up") not in urllib.request.urlopen(f"http://head:8265/api/{page}").read().decode()
print("seen", seen)
with open(os.path.expanduser("~/seen"), "a") as file:
    print(seen, file=file)
"""
SEEN = str({(SECRET[::-1], False)})


@pytest.fixture
def cluster(config_manager, monkeypatch):
    monkeypatch.setenv("MY_KEY", SECRET)
    for role in ("head", "worker"):
        config_manager.set(f"{role}.temp_dir", DEFAULT_TEMP_DIR)
    with closing(ClusterManager(config_manager)) as cluster:
        yield cluster
        assert cluster.stop_cluster().success


def find(lab, node, *texts, places="/home/sage/.sage /tmp /var/tmp"):
    patterns = [f"--regexp={text}" for text in texts]
    return lab.run(node, ["sh", "-c", f'grep -rlsF "$@" {places}', "-", *patterns]).stdout.split()


def test_a_submitted_jobs_secret_reaches_its_processes_and_nothing_else(lab, cluster, tmp_path):
    assert cluster.start_cluster().success
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster.config.path, "submit"]
    argv += ["--working-dir", lay_out(tmp_path / "app", {"job.py": JOB})]
    options = ["--runtime-env-json", json.dumps({"env_vars": {"KEY": "{{env.MY_KEY}}"}})]
    for given, expected in ((options, SEEN), ([], str({("", False)}))):
        done = subprocess.run([*argv, *given, "--", "python", "job.py"], capture_output=True, text=True, check=False)
        assert f"seen {expected}" in done.stdout, done.stdout + done.stderr
    for node in NODES:
        logs = f"/tmp/ray_sage_{node}/session_latest/logs/"
        assert (bool(find(lab, node, "raylet", places=logs)), find(lab, node, SECRET, places=logs)) == (True, [])
    assert cluster.stop_cluster().success
    assert not [path for node in NODES for path in find(lab, node, SECRET)]


def test_declared_work_keeps_its_secret_over_a_repair_and_the_old_head_keeps_none(lab, cluster, tmp_path):
    def read_seen():
        return lab.run("head", ["cat", "/home/sage/seen"]).stdout

    lay_out(tmp_path / "app", {"job.py": JOB})
    runtime_env = {"working_dir": "app", "env_vars": {"KEY": "{{env.MY_KEY}}"}}
    cluster.config.set("work.jobs", {"a": {"entrypoint": "python job.py; sleep 600", "runtime_env": runtime_env}})
    cluster.config.set("head.env.SHOP", "shop-5e0b7d21")
    cluster.config.set("recovery.enabled", True)
    lab.run("head", ["rm", "-f", "/home/sage/seen"])
    assert (result := cluster.start_cluster()).success, result.message
    wait_for(read_seen, f"{SEEN}\n", seconds=90)
    lab.run("head", ["sh", "-c", "kill -KILL $(pgrep -x gcs_server)"])
    wait_for(read_seen, f"{SEEN}\n" * 2, seconds=180)
    assert (result := cluster.move_head("new-worker")).success, result.message
    assert not lab.run("head", ["find", "/home/sage/.sage", "-name", "definition.*", "-o", "-name", "package-*"]).stdout
    assert not find(lab, "head", SECRET, "shop-5e0b7d21")
    assert (result := cluster.scale_cluster("remove", "worker-1")).success, result.message
    assert not lab.run("worker-1", ["find", "/home/sage/.sage", "-name", "definition.*"]).stdout
    cluster.config.set("work.jobs", {})
    assert (result := cluster.move_head("head")).success, result.message
    assert lab.run("head", ["find", "/home/sage/.sage", "-name", "definition.*"]).stdout


def test_reconcile_cleans_up_a_deleted_worker_and_names_one_that_it_cannot_reach(lab, cluster):
    cluster.config.set("worker.env.SHOP", SECRET)
    assert cluster.start_cluster().success
    cluster.config.remove_worker_ssh_host("worker-2", 22)
    assert (result := cluster.reconcile_cluster()).success, result.message
    assert "worker-2" not in str(result.warnings)
    assert not lab.run("worker-2", ["find", "/home/sage/.sage", "-name", "definition.*"]).stdout
    assert not find(lab, "worker-2", SECRET)
    assert lab.run("worker-1", ["find", "/home/sage/.sage", "-name", "definition.*"]).stdout
    assert cluster.workers.stop_workers().success
    cluster.config.remove_worker_ssh_host("worker-1", 22)
    lab.node("worker-1").power_off()
    try:
        assert "worker-1 may keep the cluster's token" in "".join(cluster.reconcile_cluster().warnings)
    finally:
        lab.node("worker-1").power_on()
