"""The files that a real job wrote outlive a repair, a roll, a removal and a stop; its upload does not."""

from __future__ import annotations

import subprocess
import sys

import pytest

from sage_cluster import NodeState
from tests.support.projects import lay_out
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

JOB = """
import pathlib, sys, ray, helper
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

@ray.remote(num_cpus=0)
def write(text):
    artifacts = pathlib.Path.cwd().parents[2] / "artifacts"
    artifacts.mkdir(exist_ok=True)
    for path in (artifacts / "result.json", pathlib.Path("model.bin"), pathlib.Path("state.txt")):
        path.write_text(text)

ray.init()
places = [NodeAffinitySchedulingStrategy(node["NodeID"], soft=False) for node in ray.nodes() if node["Alive"]]
ray.get([write.options(scheduling_strategy=place).remote(sys.argv[1]) for place in places])
"""
WRITTEN = ["model.bin", "result.json", "state.txt"]
SAVED = "/home/sage/.sage/logs/*/job_files_*"


@pytest.mark.usefixtures("config_manager")  # puts the removed worker back
def test_written_files_outlive_their_session(lab, cluster_manager, tmp_path):
    app = lay_out(tmp_path / "app", {"job.py": JOB, "helper.py": "", "state.txt": "old"})

    def run(*words):
        argv = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster_manager.config.path, *words]
        done = subprocess.run(argv, cwd=app, input="", capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def run_on(node, command):
        return sorted(lab.run(node, ["sh", "-c", command], user="sage").stdout.split())

    assert cluster_manager.start_cluster().success
    for node in ("head", "worker-1"):
        run_on(node, f"rm -rf {SAVED}")  # of earlier tests
    run("submit", "--working-dir", ".", "--", "python", "job.py", "one")
    (pid,) = (
        row["pid"] for row in cluster_manager.status_cluster().node("worker-1").processes if row["role"] == "raylet"
    )
    run_on("worker-1", f"kill -KILL {pid}")
    wait_for(lambda: cluster_manager.status_cluster().node("worker-1").state is NodeState.RUNNING, False)
    assert cluster_manager.start_cluster().success
    assert run_on("worker-1", f"find {SAVED} -type f -printf '%f\\n'") == WRITTEN
    assert [place["bytes"] for place in cluster_manager.status_cluster().node("worker-1").job_files] == [9]
    run("submit", "--working-dir", ".", "--", "python", "job.py", "two")
    assert cluster_manager.workers.restart_workers(names=["worker-1"], rolling=True).success
    run("submit", "--working-dir", ".", "--", "python", "job.py", "six")
    assert "keep any files that jobs wrote in /home/sage/.sage/logs/head" in run("stop", "--dry-run")
    assert cluster_manager.workers.remove_worker("worker-1").success
    assert run_on("worker-1", f"find {SAVED} -type f -printf '%f\\n'") == sorted(WRITTEN * 3)
    assert "head: files that jobs wrote are kept in /home/sage/.sage/logs/head/job_files_" in run("stop", "--yes")
    assert run_on("head", f"find {SAVED} -type f -printf '%f\\n'") == WRITTEN
