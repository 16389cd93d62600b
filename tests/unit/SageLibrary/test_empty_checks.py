"""A check that looked at no node does not pass."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from sage_cluster import NodeResult, OperationResult
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.keywords.deployment import DeploymentKeywords
from SageLibrary.keywords.nodes import NodeKeywords
from SageLibrary.keywords.scaling import ScalingKeywords
from SageLibrary.selftest.keywords.connection import ConnectionKeywords

SECOND = timedelta(seconds=1)
CHECKS = {
    "Node Should Be Clean": lambda context: NodeKeywords(context).node_should_be_clean(),
    "Ray Session Logs Should Be Archived": lambda context: NodeKeywords(context).ray_session_logs_should_be_archived(
        "session_1"
    ),
    "Deployed Command Should Print": lambda context: DeploymentKeywords(context).deployed_command_should_print(
        "greet", "Hello"
    ),
    "Module Should Be Importable": lambda context: DeploymentKeywords(context).module_should_be_importable("greeting"),
    "Worker Should Have Been Drained": lambda context: ScalingKeywords(context).worker_should_have_been_drained(),
    "At Most One Worker Should Be Down": lambda context: ScalingKeywords(context).at_most_one_worker_should_be_down(
        within=SECOND
    ),
    "Commands Should Run In Parallel": lambda context: ConnectionKeywords(context).commands_should_run_in_parallel(
        2, SECOND
    ),
}


@pytest.mark.parametrize("keyword", CHECKS)
def test_a_check_without_a_node_is_inconclusive(context, keyword):
    context.last_result = OperationResult("scale")
    with pytest.raises(InconclusiveError, match="no node was named"):
        CHECKS[keyword](context)


@pytest.mark.parametrize(
    "result",
    [
        OperationResult("deploy", error="disk full"),
        OperationResult("deploy", (NodeResult("head", success=False, phase="sending", error="disk full"),)),
    ],
    ids=["before any node", "on every node"],
)
def test_a_deployment_that_reached_no_node_sent_no_file(result):
    with pytest.raises(AssertionError, match=r"reached no node, should send words\.py: disk full"):
        DeploymentKeywords(SimpleNamespace(last_result=result)).files_sent_by_the_deployment_should_be("words.py")
