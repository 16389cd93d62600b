"""The default keepalive does not take an actor that pauses for a lost machine."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.lab
DRIVER = """
import os, signal, ray

@ray.remote
class Actor:
    def pid(self):
        return os.getpid()

    def pause(self):
        os.kill(os.getpid(), signal.SIGSTOP)
        return 42

ray.init("auto")
assert ray._config.grpc_client_keepalive_time_ms() < 300_000
actor = Actor.remote()
pid, answer = ray.get(actor.pid.remote()), actor.pause.remote()
ended, _ = ray.wait([answer], timeout=105)
os.kill(pid, signal.SIGCONT)
print("ended early", bool(ended), "answer", ray.get(answer))
"""


def test_a_call_outlasts_a_pause_of_105_seconds(lab, cluster_manager):
    cluster, python = cluster_manager, cluster_manager.config.get("head.python_path")
    assert cluster.stop_cluster().success
    result = cluster.head.start()  # alone, so that the actor is on the driver's machine
    assert result.success, result.message
    variables = map("=".join, cluster.head.client_environ().items())
    done = lab.run("head", ["env", *variables, python, "-"], user="sage", timeout=180, stdin=DRIVER)
    assert "ended early False answer 42" in done.stdout, done.stderr
