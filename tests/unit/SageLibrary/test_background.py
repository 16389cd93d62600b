"""Operations beside the suite: begun, heard, let end, killed. No node is needed for any of it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from robot import result, running

from sage_apps.session import ApplicationSession
from sage_cluster import ConfigManager, OperationResult
from sage_harness.context import Context
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.keywords.background import BackgroundKeywords
from SageLibrary.listeners.verdict import VerdictListener

SHORT = timedelta(seconds=0.3)
LONG = timedelta(seconds=20)


@pytest.fixture
def words(context: Context) -> Iterator[BackgroundKeywords]:
    words = BackgroundKeywords(context)
    yield words
    words.kill_background_operations()


def result_of(context: Context) -> Any:
    assert context.last_result is not None
    return context.last_result


def test_an_operation_that_is_refused_ends_with_its_own_words(words: BackgroundKeywords, context: Context) -> None:
    context.lab.config_path.write_text("head: {head_port: 0}\n")
    words.start_background_operation("start")
    words.background_operation_should_end(LONG)
    assert not result_of(context).success
    assert "head.head_port" in result_of(context).message


def test_an_earlier_result_does_not_stand_for_an_operation_that_goes_on(
    words: BackgroundKeywords, context: Context
) -> None:
    context.last_result = OperationResult("start cluster")
    words.start_background_operation("config", "path")
    with pytest.raises(AssertionError, match="no operation of this test has ended yet"):
        words.last_result()


def test_an_earlier_test_s_result_is_not_this_one_s() -> None:
    context = Context()
    context.last_result = OperationResult("start cluster")
    VerdictListener(ApplicationSession(context)).start_test(
        running.TestSuite("Suite").tests.create("Test"), result.TestCase()
    )
    assert context.last_result is None


def test_an_answer_becomes_the_last_result(words: BackgroundKeywords, context: Context) -> None:
    words.start_background_operation("config", "path")  # something that ends soon
    words.background_operation_should_end(LONG)
    node = {"name": "w", "success": False, "phase": "starting", "elapsed": 1.0, "error": "w: no", "details": {}}
    answer = {
        "success": False,
        "operation": "start cluster",
        "nodes": [node],
        "elapsed": 2.0,
        "error": "",
        "dry_run": False,
        "error_kind": "",
    }
    next((context.get_results_directory() / "operations").glob("*.json")).write_text(json.dumps(answer))
    result = words.background_operation_should_end(LONG)
    assert [failed.name for failed in result.failed] == ["w"]
    assert (result.operation, result.message, context.last_result) == ("start cluster", "w: no", result)


@pytest.mark.slow
def test_an_operation_is_killed_half_way_and_the_lock_falls(words: BackgroundKeywords, context: Context) -> None:
    words.start_background_operation("start")
    words.background_operation_should_print("cluster: taking the lease", LONG)
    holder = context.operations.current()
    assert holder is not None
    assert holder["operation"] == "start cluster"
    words.kill_the_background_operation()
    ConfigManager(context.lab.config_path).set("ssh.connect_timeout", 0.2)  # the head never answers
    with context.operations.exclusive("another"):
        pass


def test_killing_what_has_ended_is_inconclusive(words: BackgroundKeywords) -> None:
    words.start_background_operation("config", "path")
    words.background_operation_should_end(LONG)
    with pytest.raises(InconclusiveError, match=r"^'config path' had ended"):
        words.kill_the_background_operation()


def test_waiting_says_what_was_said_instead(words: BackgroundKeywords) -> None:
    words.start_background_operation("start")
    with pytest.raises(AssertionError, match=r"should end within 0\.3 s"):
        words.background_operation_should_end(SHORT)
    with pytest.raises(AssertionError, match="should be 'worker-1: starting' within"):
        words.background_operation_should_print("worker-1: starting", SHORT)


def test_whatever_runs_on_is_ended_in_the_teardown(words: BackgroundKeywords, context: Context) -> None:
    words.start_background_operation("start")
    words.background_operation_should_print("cluster: taking the lease", LONG)
    holder = context.operations.current()
    assert holder is not None
    words.kill_background_operations()
    assert not Path(f"/proc/{holder['pid']}").exists()
    with pytest.raises(AssertionError, match="no operation is running in the background"):
        words.kill_the_background_operation()
