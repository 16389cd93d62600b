"""Workers prepare and join while the head still starts; whatever then becomes of the head, the result is true."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.coordination.membership import Membership
from sage_cluster.errors import NodeError, RayStartError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import make_message_reader
from sage_cluster.on_node.starting.launcher import PreloadedRayCli, get_ray_launcher_argv
from sage_cluster.on_node.starting.start import STAGE_ACCEPTING_WORKERS, STAGE_RAY_START_RUNNING
from sage_cluster.on_node.system.environment import RayEnvironment
from tests.support.played_nodes import play_nodes
from tests.support.waiting import wait_for


@pytest.fixture
def nodes(monkeypatch):
    """A head that is ready only when both workers run, or fails then with the next of ``failures``."""
    played = play_nodes(monkeypatch)
    played.failures, played.prepared = [], []

    def start_head(_, node, request, _timeout, on_stage):
        on_stage(STAGE_RAY_START_RUNNING)
        answer = played.start(node, request)
        on_stage(STAGE_ACCEPTING_WORKERS)
        if "a" not in played.running and played.did.count("start head") == 1:
            wait_for(lambda: played.running, {"head", "a", "b"})
        if played.failures:
            played.running.clear()
            raise played.failures.pop()
        return answer

    monkeypatch.setattr(RayNodes, "start_head", start_head)
    monkeypatch.setattr(RayNodes, "prepare_worker_start", lambda _, node, __: played.prepared.append(node.name))
    return played


@pytest.fixture
def cluster(tmp_path):
    text = "head: {host: head}\nworkers_ssh_hosts: a,b\nrecovery: {enabled: false}\ncluster: {start_concurrency: 1}"
    (tmp_path / "config.yaml").write_text(text)
    return ClusterManager(ConfigManager(tmp_path / "config.yaml"))


def test_workers_join_before_the_head_is_ready_and_no_more_prepare_than_may_start(cluster, nodes):
    result = cluster.start_cluster()
    assert [(node.name, node.success) for node in result.nodes] == [("head", True), ("a", True), ("b", True)]
    wait_for(lambda: nodes.prepared, ["a"])
    wait_for(lambda: [thread for thread in threading.enumerate() if thread.name == "start-head"], [])


def test_they_join_again_when_the_head_needs_a_second_attempt(cluster, nodes):
    nodes.failures.append(RayStartError("its agent died"))
    assert cluster.start_cluster().success
    assert nodes.running == {"head", "a", "b"}


def test_they_are_stopped_when_the_head_fails_after_all(cluster, nodes):
    nodes.failures.append(NodeError("its agent died"))
    assert "because the head did not start" in cluster.start_cluster().message
    assert sorted(nodes.did[-2:]) == ["kill a", "kill b"]
    assert Membership(cluster.config.path).read_wanted_nodes() == set()


def test_stages_are_found_in_pieces_among_other_output():
    found = []
    read = make_message_reader(found.append, "frame:")
    for piece in ("Welcome\n" + "x" * 1000 + "fra", "me:begun\r", "\nframe:registered\nframe:half"):
        read(piece)
    assert found == ["begun", "registered"]


@pytest.fixture
def ray(tmp_path):
    """pip's script for a Ray whose command line prints what it was imported and called with."""
    (tmp_path / "site/ray/scripts").mkdir(parents=True)
    (tmp_path / "site/ray/__init__.py").touch()
    (tmp_path / "site/ray/scripts/scripts.py").write_text(
        "import os, sys\nAT_IMPORT = os.environ['X']\n"
        "def main():\n"
        "    print(AT_IMPORT, os.environ.get('RAY_AUTH_TOKEN_PATH'), *sys.argv[1:], repr(sys.stdin.read()))\n"
        "    print(open('/proc/self/cmdline').read().rstrip(chr(0)))\n"
        "    return 3\n"
    )
    (tmp_path / "bin").mkdir()
    script = tmp_path / "bin/ray"
    script.write_text(f"#!{sys.executable}\nimport sys\nfrom ray.scripts.scripts import main\nsys.exit(main())\n")
    return RayEnvironment(str(script), sys.executable, (), {}), {
        **os.environ,
        "PYTHONPATH": str(tmp_path / "site"),
        "X": "1",
    }


def test_a_launcher_runs_rays_script_with_its_arguments_and_status(ray):
    environment, environ = ray
    launcher = PreloadedRayCli.try_start(environment, environ)
    assert b"ray start" not in Path(f"/proc/{launcher.process.pid}/cmdline").read_bytes().replace(b"\0", b" ")
    assert launcher.try_send_command([environment.ray, "start", "a b"], {**environ, "RAY_AUTH_TOKEN_PATH": "/t"})
    assert launcher.process.wait(30) == 3
    launcher.output.seek(0)
    assert launcher.output.read() == f"1 /t start a b ''\n{environment.ray} start (prepared)\n".encode()
    launcher.discard()


def test_a_launcher_with_another_environment_is_discarded(ray):
    environment, environ = ray
    launcher = PreloadedRayCli.try_start(environment, environ)
    assert not launcher.try_send_command([environment.ray, "start"], {**environ, "X": "2"})
    launcher.discard()
    assert launcher.process.returncode == -9


@pytest.mark.parametrize(
    "script", ['#!/bin/sh\nexec ray "$@"\n', f"#!{sys.executable} -E\nfrom ray.scripts.scripts import main\n"]
)
def test_a_wrapper_gets_no_launcher(ray, tmp_path, script):
    (tmp_path / "bin/ray").write_text(script)
    assert PreloadedRayCli.try_start(*ray) is None


def launched(ray, directory):
    environment, environ = ray
    argv = [*get_ray_launcher_argv(environment, environ), environment.ray, "start", "x"]
    return subprocess.run(argv, env=environ, cwd=directory, input="", capture_output=True, text=True, check=False)


def with_serve(tmp_path, statement):
    (tmp_path / "site/ray/serve").mkdir()
    (tmp_path / "site/ray/serve/scripts.py").write_text("print('serve was imported')\n")
    scripts = tmp_path / "site/ray/scripts/scripts.py"
    scripts.write_text(f"{statement}\n{scripts.read_text()}")
    (tmp_path / "bin/ray").chmod(0o755)


def test_optional_commands_of_ray_are_not_imported(ray, tmp_path):
    with_serve(tmp_path, "try:\n    import ray.serve.scripts\nexcept ImportError:\n    pass")
    done = launched(ray, tmp_path)
    assert (done.returncode, done.stdout.splitlines()[0]) == (3, "1 None start x ''")


def test_a_ray_that_needs_them_gets_a_plain_start(ray, tmp_path):
    with_serve(tmp_path, "import ray.serve.scripts")
    done = launched(ray, tmp_path)
    plain = "\0".join([sys.executable, ray[0].ray, "start", "x"])
    assert (done.returncode, done.stdout.splitlines()) == (3, ["serve was imported", "1 None start x ''", plain])


def test_modules_in_the_login_directory_are_not_imported(ray, tmp_path):
    (tmp_path / "json.py").write_text("raise SystemExit(9)\n")
    assert launched(ray, tmp_path).returncode == 3
