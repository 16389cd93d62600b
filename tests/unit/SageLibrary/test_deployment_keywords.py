"""Checks of a node that a deployment did not reach."""

import subprocess

import pytest

from sage_cluster import NodeResult, OperationResult
from SageLibrary.keywords.deployment import DeploymentKeywords


def test_a_node_without_releases_has_no_partial_release(context, tmp_path, monkeypatch):
    keywords = DeploymentKeywords(context)
    monkeypatch.setattr(keywords, "_get_deploy_dir", lambda _: tmp_path)
    monkeypatch.setattr(
        keywords, "_run_as_cluster_user", lambda _, command: subprocess.check_output(["sh", "-c", command], text=True)
    )
    keywords.deployed_release_should_be("worker-1", "")
    (tmp_path / "releases/half").mkdir(parents=True)
    with pytest.raises(AssertionError, match="partial releases on worker-1"):
        keywords.deployed_release_should_be("worker-1", "")


@pytest.mark.parametrize("node", ["worker-1", "worker-2"])
def test_a_failed_or_absent_node_has_no_file_count(context, node):
    failed = NodeResult(name="worker-1", success=False, phase="deploy", elapsed=0, error="unreachable")
    context.last_result = OperationResult("deploy", (failed,), 0)
    with pytest.raises(AssertionError, match=f"'deploy' reported no files sent to {node}"):
        DeploymentKeywords(context).number_of_files_sent_should_be_less_than(node, 5)
