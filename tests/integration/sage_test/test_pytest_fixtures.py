"""The fixtures in an empty project, on real nodes."""

import os
import subprocess
import sys

import pytest

from sage_lab.state import names

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

TESTS = """
import socket

import pytest

from sage_lab.faults import active

OWN = socket.create_server(("127.0.0.1", 0))

def reaches_own_server():
    with socket.socket() as client:
        return client.connect_ex(OWN.getsockname()) == 0

def test_fails_with_a_fault(faults, config_manager):
    config_manager.set("cluster.drain_timeout", 77)
    config_manager.add_worker_ssh_host("new-worker", 22)
    faults.inject("unplugged", "new-worker")
    pytest.fail("on purpose")

def test_all_is_healed_and_restored(lab, config_manager):
    assert not active(lab)
    assert config_manager.get("cluster.drain_timeout") != 77
    assert len(config_manager.get_workers_ssh_hosts()) == 2

def test_managers_reach_the_nodes_and_the_test_its_own_network(cluster_manager, worker_manager):
    assert {node.state.value for node in cluster_manager.status_cluster().nodes} == {"stopped"}
    assert worker_manager.stop_workers().success
    assert reaches_own_server()

def test_in_the_labs_network(lab_network):
    with socket.create_connection(("worker-1", 22), 10) as node:
        assert node.recv(4) == b"SSH-"
    assert not reaches_own_server()

def test_back_in_its_own(lab, request):
    assert reaches_own_server()
    assert "worker-1" not in open("/etc/hosts").read()
    assert request.config.rootpath.samefile(".")
"""


def test_faults_are_healed_evidence_is_kept_and_the_process_keeps_its_network(tmp_path):
    (tmp_path / "test_own.py").write_text(TESTS)
    name = f"t-plugin-{os.getpid()}"
    environ = {**os.environ, "SAGE_LAB": name, "SAGE_RESULTS": "results"}
    command = [sys.executable, "-m", "pytest"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False, timeout=300)
    assert " 1 failed, 4 passed in " in done.stdout, done.stdout
    (evidence,) = (tmp_path / "results/evidence").iterdir()
    assert str(evidence) in done.stdout
    assert "NO-CARRIER" in (evidence / "new-worker/network.txt").read_text()
    assert name not in names()
