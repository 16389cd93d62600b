"""Ray 2.61 expects a token by default, and protects its metrics with it."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from sage_harness.observers.metrics import scrape_metrics
from sage_harness.observers.ray_watch import query_alive_nodes
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

DRIVER = "import ray; ray.init(); print('nodes', len(ray.nodes()))"
METRICS = """
from http.client import HTTPConnection
connection = HTTPConnection("{}", 8080)
connection.request("GET", "/metrics")
print(connection.getresponse().status)
"""


@pytest.fixture
def cluster(lab, cluster_manager):
    """A stopped cluster of the head and one worker on Ray 2.61."""
    assert cluster_manager.stop_cluster().success
    config, programs = cluster_manager.config, f"{lab.offer_ray('2.61.0')}/bin"
    for section in ("head", "remote"):
        config.set(f"{section}.ray_command", f"{programs}/ray")
        config.set(f"{section}.python_path", f"{programs}/python")
    config.set("head.dashboard", False)
    config.set("ssh.workers", [{"host": "worker-1"}])
    yield cluster_manager
    assert cluster_manager.stop_cluster().success


def test_without_a_token_a_driver_joins_with_what_start_names_and_by_the_ssh_command(lab, cluster):
    result = cluster.start_cluster()
    assert result.success, result.message
    driver = [cluster.config.get("head.python_path"), "-c", DRIVER]
    variables = re.findall(r"RAY_\w+=[^ ;]+", result.nodes[0].details["driver_advice"])
    assert "AuthenticationError" in lab.run("head", driver, user="sage", timeout=90).stderr
    assert "nodes 2" in lab.run("head", ["env", *variables, *driver], user="sage", timeout=90).stdout
    ssh = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster.config.path, "ssh", "head"]
    assert "nodes 2" in subprocess.check_output([*ssh, *driver], text=True, timeout=90)


def test_metrics_need_the_token_unless_a_node_is_told_to_skip_it(lab, cluster, tmp_path):
    config = cluster.config
    config.set("cluster.auth_token_path", str(tmp_path / "token"))
    config.set("worker.env", {"RAY_AUTH_SKIP_METRICS": "1"})
    for section in ("head", "worker"):
        config.set(f"{section}.ray_args", [*config.get(f"{section}.ray_args"), "--metrics-export-port=8080"])
    result = cluster.start_cluster()
    assert result.success, result.message

    def status(node):
        return lab.run("head", [config.get("head.python_path"), "-c", METRICS.format(node)]).stdout.strip()

    wait_for(lambda: [status("head"), status("worker-1")], ["401", "200"], 60)
    wait_for(lambda: bool(scrape_metrics(lab.node("head"), "", cluster.head.token())), True, 60)


def test_the_suites_ask_a_gcs_without_a_dashboard_with_the_token(lab, cluster, tmp_path):
    cluster.config.set("cluster.auth_token_path", str(tmp_path / "token"))
    result = cluster.start_cluster()
    assert result.success, result.message
    assert query_alive_nodes(lab, cluster.config, 30) == {"head", "worker-1"}
    cluster.config.unset("cluster.auth_token_path")
    with pytest.raises(ConnectionError, match=r"(?i)token"):
        query_alive_nodes(lab, cluster.config, 30)
