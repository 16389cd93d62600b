"""A check with ``within`` repeats after an error that may pass, and reports the last one."""

from datetime import timedelta
from unittest.mock import MagicMock

import pytest

from sage_cluster import NodeState
from sage_harness.observers.process_table import NodeRayState
from sage_harness.steps.health import await_node_state
from sage_harness.vocabulary.target import NoSuchNodeError
from sage_results.recording.verdict import DeadlineError
from SageLibrary.keywords.application import ApplicationKeywords
from SageLibrary.keywords.jobs import DriverScriptError, DriverScriptKeywords

LONG = timedelta(seconds=30)


@pytest.fixture
def check(monkeypatch):
    def run(outputs, within):
        monkeypatch.setattr(DriverScriptKeywords, "run_driver_script", script := MagicMock(side_effect=outputs))
        DriverScriptKeywords(MagicMock()).a_task_should_run_on_nodes("head", within=within)
        return script.call_count

    return run


def test_a_gcs_that_does_not_answer_is_asked_again_and_reported_at_last(monkeypatch):
    answers = [ConnectionRefusedError(), ["head"], TimeoutError("timed out")]
    monkeypatch.setattr("SageLibrary.keywords.jobs.list_alive_nodes", MagicMock(side_effect=answers))
    keywords = DriverScriptKeywords(MagicMock())
    keywords.live_ray_nodes_should_be("head", within=LONG)
    with pytest.raises(DeadlineError, match="does not list its nodes: timed out"):
        keywords.live_ray_nodes_should_be("head")


def test_a_failed_script_is_repeated(check):
    assert check([DriverScriptError("node died"), '["head"]'], LONG) == 2


@pytest.mark.parametrize("seconds", [0, 0.3])
def test_a_script_that_keeps_failing_fails_with_its_error(check, seconds):
    with pytest.raises(DriverScriptError, match="node died"):
        check(DriverScriptError("node died"), timedelta(seconds=seconds))


def test_another_error_ends_the_wait(check):
    with pytest.raises(FileNotFoundError):
        check([FileNotFoundError(), '["head"]'], LONG)


def test_a_log_search_waits_for_its_target(monkeypatch):
    session, target, node = MagicMock(), MagicMock(), MagicMock()
    node.health().state = "running"
    target.nodes.side_effect = [NoSuchNodeError("no actor yet"), [node.name]]
    session.logs.search_new_lines.side_effect = ["", "worker.out: ready"]
    monkeypatch.setattr("SageLibrary.keywords.application.list_cluster_nodes", lambda _: [node])
    ApplicationKeywords(session).log_should_contain("ready", target=target, within=LONG)
    assert session.logs.search_new_lines.call_count == 2


def test_a_state_check_waits_for_a_node_that_is_being_added():
    context = MagicMock()
    context.cluster.status_cluster().to_dict.return_value = {}
    find_node = context.cluster.status_cluster().node
    find_node.side_effect = [KeyError("new-worker"), MagicMock(state=NodeState.RUNNING)]
    await_node_state(context, "new-worker", NodeState.RUNNING, LONG)
    assert find_node.call_count == 2


def test_what_is_left_on_a_node_is_told_in_words():
    state = NodeRayState(raylets=("a", "b"), directories=frozenset({"session_1"}))
    assert (str(state), str(NodeRayState())) == ("2 raylets, the directory of session_1", "no Ray processes or files")
