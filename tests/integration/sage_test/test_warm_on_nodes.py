"""`sage-test try --warm` keeps Ray and Serve, and nothing of the application."""

import os

import pytest

from sage_cli.waiting import Deadline, poll
from sage_lab import Lab, sweep
from sage_lab.expiry import LAST_USE_FILE_NAME
from tests.support.robot_runs import run_module

pytestmark = pytest.mark.lab

LAB = "t-warm"
# Each step of __init__ fails if an earlier run's actor, group or file is still there.
LITTERS = """
import os, ray, subprocess
from ray import serve
@ray.remote(num_cpus=0)
class Litter: ...
@serve.deployment
class Api:
    def __init__(self):
        open("/tmp/litter", "x").close()
        Litter.options(name="litter", namespace="mine", lifetime="detached").remote()
        Litter.options(lifetime="detached", max_restarts=-1).remote()
        ray.util.placement_group([dict(CPU=1)], name="litter", lifetime="detached")
        subprocess.run(["setsid", "--fork", "tail", "-f", "/tmp/litter"], cwd="/")
    def __call__(self, request):
        return "{} " + os.environ.get("COLOUR", "plain")
app = Api.bind()
"""
NEEDS_NO_PACKAGE = """
import ray, sys
assert not [path for path in sys.path if "/releases/" in path], sys.path
ray.get(ray.remote(lambda: 1).remote())
"""


def test_a_warm_lab_keeps_only_what_the_next_run_needs_and_then_expires(tmp_path):
    def run(code, fault, *options):
        (tmp_path / "app.py").write_text(code)
        words = ["try", "app.py", "--warm", "--workers", "1", "--cpus", "2", "--fault", fault, "--lasting", "0 s"]
        done = run_module("sage_test.running.cli", *words, *options, cwd=tmp_path, seconds=600, SAGE_LAB=LAB)
        assert done.returncode == 0, done.stdout + done.stderr
        assert f"sage-lab down --name {LAB}" in done.stdout, done.stdout + done.stderr
        return done.stdout

    def find(pattern):
        return "".join(node.run(["pgrep", "-af", pattern]).stdout for node in lab.nodes)

    try:
        run(LITTERS.format("first"), "dashboard killed", "--env", "COLOUR=red", "--expect", "first red")
        lab = Lab.attach(LAB)
        controller_pid = find("^ray::ServeController").split()[0]
        assert not find("[Ll]itter|^ray::ServeReplica")
        assert not any(node.run(["find", "/tmp", "/var/tmp", "-name", "app.py"]).stdout for node in lab.nodes)
        assert "warm start" in run(LITTERS.format("second"), "no fault", "--expect", "second plain")
        assert find("^ray::ServeController").split()[0] == controller_pid
        # With a time limit, a job has a service's keepalive, so that only the requirements differ.
        assert "the requirements have changed" in run(NEEDS_NO_PACKAGE, "no fault", "--should", "finish within 5 min")
        assert not find("^ray::ServeController")
        os.utime(lab.directory / LAST_USE_FILE_NAME, (0, 0))
        assert poll(lambda: not lab.directory.exists(), Deadline(60), interval_seconds=0.2)
    finally:
        sweep(LAB)
