"""The managers find the jobs and actors that end with a worker in the tables of a real GCS."""

import subprocess
import sys
from contextlib import closing

import pytest

from sage_cluster import ClusterManager
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

ACTORS = """
import ray
@ray.remote(num_cpus=0, resources={"worker": 0.1}, lifetime="detached")
class Counter:
    pass
actors = [Counter.options(name=name, max_restarts=count).remote() for name, count in [("cart", 0), ("cache", -1)]]
ray.get([actor.__ray_ready__.remote() for actor in actors])
"""


def test_a_drain_names_the_job_and_the_actor_that_it_ends(config_manager, tmp_path):
    settings = {
        "ssh.workers": [{"host": "worker-1", "resources": {"worker": 1}}, {"host": "worker-2"}],
        "cluster.drain_timeout": 2,
        "cluster.auth_token_path": str(tmp_path / "token"),
    }
    for key, value in settings.items():
        config_manager.set(key, value)
    submit = [sys.executable, "-m", "sage_cluster.cli", "--config", config_manager.path, "submit", "--no-upload"]
    with closing(ClusterManager(config_manager)) as cluster:
        try:
            assert cluster.start_cluster().message == ""
            subprocess.run([*submit, "--", "python", "-c", ACTORS], check=True, timeout=120)
            on_worker = ["--no-wait", "--submission-id", "train-1", "--entrypoint-resources", '{"worker": 0.1}']
            subprocess.run([*submit, *on_worker, "--", "sleep", "600"], check=True, timeout=120)
            lost = "its stop ends the job train-1, the actor cart without restarts"
            wait_for(lambda: cluster.restart_cluster(rolling=True, dry_run=True).warnings, [f"worker-1: {lost}"], 60)
            assert cluster.workers.stop_workers(names=["worker-2"], drain=True).warnings == []
            (warning,) = cluster.workers.stop_workers(names=["worker-1"], drain=True).warnings
            assert f"worker-1: still in use after 2 s, so {lost};" in warning
        finally:
            stop = cluster.stop_cluster()
        assert (stop.message, stop.warnings) == ("", [])
