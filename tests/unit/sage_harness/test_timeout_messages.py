"""Only a timeout can be blamed on a starved lab, and the type of our own error says whether it is one."""

import json
import subprocess
from unittest.mock import MagicMock

import pytest

from sage_cluster import NodeResult, OperationResult
from sage_cluster.errors import CommandTimeoutError, ConnectTimeoutError, NodeError
from sage_cluster.nodes.answers import parse_answer
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.ray_api.ray_view import drain
from sage_cluster.operations.operations import run_and_collect_results
from sage_cluster.parallel import run_on_nodes
from sage_harness.blame import is_timeout_error, make_operation_error
from sage_harness.steps.commands import parse_operation_result

REFUSED = "the head's GCS does not answer from this node: Connection refused"


def is_timeout(result):
    return is_timeout_error(make_operation_error("it did not work within 5 s", result))


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (NodeError(REFUSED), False),
        (NodeError("it was drained, but still has work after 60 s", timed_out=True), True),
        (ConnectTimeoutError("silence"), True),
        (CommandTimeoutError("too slow"), True),
    ],
)
def test_the_kind_of_an_error_survives_results_and_json(error, expected):
    def fail(*_):
        raise error

    nodes = run_on_nodes(MagicMock(), [MagicMock()], fail, running_phase="a", success_phase="b", max_parallel=1)
    on_node = OperationResult("start", (NodeResult(**vars(nodes[0]) | {"name": "w1"}),))
    assert is_timeout_error(error) is expected
    for result in (on_node, run_and_collect_results("start", fail)):
        assert is_timeout(result) is expected
        assert is_timeout(parse_operation_result(json.dumps(result.to_dict()), "start", "")) is expected


@pytest.mark.parametrize(
    ("cause", "expected"),
    [(TimeoutError(), True), (subprocess.TimeoutExpired("ray", 1), True), (ConnectionRefusedError(), False)],
)
def test_a_node_reports_whether_a_timeout_caused_its_error(cause, expected):
    def fail(_):
        raise StartError(REFUSED) from cause

    with pytest.raises(NodeError) as raised:
        parse_answer(drain, json.dumps(handle_request(fail, {"temp_dir": "/tmp/ray"})), "w1")
    assert is_timeout_error(raised.value) is expected


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [(["timeout", "consequence"], True), (["timeout", ""], False), (["consequence"], False), ([], False)],
)
def test_a_timeout_excuses_its_consequences_but_no_other_error(kinds, expected):
    nodes = tuple(NodeResult("w1", False, "starting", error="no", error_kind=kind) for kind in kinds)
    parts = [OperationResult("part", error="no", error_kind=kind) for kind in kinds]
    assert is_timeout(OperationResult("start", nodes)) is expected
    assert is_timeout(run_and_collect_results("start", lambda: parts)) is expected


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("w1: no answer from the SSH server", True),
        ("head: ray start did not end within 120 s", True),
        ("w1: 'start' ended with status 1 and no answer: Traceback", False),
        ("ssh.connect_timeout must be a number", False),
    ],
)
def test_only_the_words_of_outside_managers_are_read(message, expected, monkeypatch):
    result = OperationResult("start", error=message)
    assert not is_timeout(result)
    monkeypatch.setenv("SAGE_MANAGERS", "other_managers")
    assert is_timeout(result) is expected
