"""A cluster that release 0.6.0 started without a token keeps its job, and gets a token at its next full restart."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from sage_cluster import ClusterManager, ConfigManager, NodeState
from tests.releases.checkout import Checkout, is_in_history
from tests.releases.record import forget_record
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab
RELEASE = "ffc3a57"
JOB = """
import os, time, ray
ray.init()
open("/tmp/job-began", "w").close()
while not os.path.exists("/tmp/job-may-end"):
    time.sleep(0.2)
print("answer", ray.get(ray.remote(lambda: 42).remote()))
"""
DRIVER = "import ray; ray.init('auto'); print('keepalive', ray._config.grpc_client_keepalive_time_ms())"


@pytest.fixture
def cluster(lab, cluster_manager, tmp_path, monkeypatch):
    """A head and a worker that the release has started and supervises, with a job. The file omits both keys."""
    if not is_in_history(RELEASE):
        pytest.skip(f"the commit {RELEASE} is not in this clone: git fetch --unshallow")
    config, release = cluster_manager.config, Checkout(RELEASE, tmp_path / "release")
    assert cluster_manager.stop_cluster().success
    forget_record(lab, config)
    monkeypatch.setenv("HOME", str(tmp_path))
    for key in ("cluster.auth", "recovery"):
        config.unset(key)
    config.set("ssh.workers", [{"host": "worker-1"}])
    (tmp_path / "job").mkdir()
    (tmp_path / "job/job.py").write_text(JOB)
    run = partial(release.run, *release.command("sage-cluster"), "--config", config.path)
    try:
        run("start")
        run(
            "submit", "--no-wait", "--submission-id", "old", "--working-dir", tmp_path / "job", "--", "python", "job.py"
        )
        wait_for(lambda: lab.run("head", ["test", "-e", "/tmp/job-began"]).returncode, 0, 60)
        yield cluster_manager
    finally:
        cluster_manager.config.add_worker_ssh_host("worker-2")
        cluster_manager.stop_cluster(force=True, wait=60)
        forget_record(lab, config)
        lab.run("head", ["rm", "-f", "/tmp/job-began", "/tmp/job-may-end"])


def command(config, *arguments):
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", config.path, *arguments]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=180, check=False, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def raylets(cluster):
    return {node.name: node.node_id for node in cluster.status_cluster().nodes if node.state is NodeState.RUNNING}


def kill_and_await_repair(lab, cluster, node, program):
    def is_repaired():
        now = raylets(cluster)
        return now.keys() == before.keys() and now[node] != before[node]

    before = raylets(cluster)
    lab.run(node, ["sh", "-c", f"kill -KILL $(ps -C {program} -o pid=)"])
    wait_for(is_repaired, True, 120)
    wait_for(lambda: {view["state"] for view in cluster.supervision.states().values()}, {"running"}, 60)


def connect_without_token(lab, cluster):
    driver = ["env", "RAY_AUTH_MODE=disabled", cluster.config.get("head.python_path"), "-c", DRIVER]
    result = lab.run("head", driver, user="sage", timeout=90)
    return result.stdout + result.stderr


def test_the_job_survives_and_only_a_full_restart_brings_the_token(lab, cluster, tmp_path):
    config, before, old_supervisor = cluster.config, raylets(cluster), cluster.supervision.pid()
    (colleague_path := tmp_path / "colleague.yaml").write_bytes(config.path.read_bytes())
    colleague = ConfigManager(colleague_path)

    assert "without a token" in command(colleague, "status")
    command(config, "start", "--dry-run")
    result = cluster.workers.restart_workers(rolling=True, wait=60)
    assert result.success, result.message
    assert cluster.supervision.pid() == old_supervisor
    kill_and_await_repair(lab, cluster, "worker-1", "raylet")  # by the release's supervisor, with today's record

    assert "changes at the next 'sage-cluster restart'" in command(config, "--wait", "60", "start")
    assert cluster.supervision.pid() != old_supervisor
    command(colleague, "--wait", "60", "scale", "add", "worker-2:22")
    assert raylets(cluster).keys() == {"head", "worker-1", "worker-2"}
    assert raylets(cluster)["head"] == before["head"]
    lab.run("head", ["touch", "/tmp/job-may-end"])
    assert "SUCCEEDED" in command(colleague, "job", "status", "--wait", "old").upper()

    kill_and_await_repair(lab, cluster, "head", "gcs_server")
    assert "keepalive 300000" in connect_without_token(lab, cluster)

    result = cluster.restart_cluster(wait=60)
    assert result.success, result.message
    assert "AuthenticationError" in connect_without_token(lab, cluster)
    assert not [warning for warning in cluster.status_cluster().warnings if "token" in warning]
    Path(colleague.get("cluster.auth_token_path")).touch(mode=0o600)
    Path(colleague.get("cluster.auth_token_path")).write_text("the-token-of-an-earlier-start")
    submit = ("submit", "--working-dir", tmp_path / "job", "--", "python", "-c", DRIVER)
    assert "keepalive 90000" in command(colleague, *submit)
    with closing(ClusterManager(colleague)) as other:
        assert other.head.token() == cluster.head.token() != ""
