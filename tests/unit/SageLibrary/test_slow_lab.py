"""On a slow lab every time limit of a suite is longer, also where it is not `wait_until` that waits."""

from __future__ import annotations

import io
import socket
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
import robot
from robot import result, running
from robot.api import ExecutionResult

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError
from sage_harness.context import Context
from sage_harness.observers.ray_watch import NODE_QUERY_ERRORS, query_alive_nodes
from sage_harness.settings.odd_configuration import generate_random_settings
from sage_harness.waiting import set_slowdown
from SageLibrary.keywords import scaling
from SageLibrary.keywords.configuration import ConfigurationKeywords
from SageLibrary.keywords.scaling import ScalingKeywords
from SageLibrary.listeners.timeouts import TimeoutScalingListener
from tests.support.gcs import serving_gcs


@pytest.fixture(autouse=True)
def slow_lab() -> Iterator[None]:
    set_slowdown(3)
    yield
    set_slowdown(1)


@pytest.mark.parametrize(
    ("limit", "here"), [("2 minutes", "360 s"), ("NONE", "NONE"), ("${LIMIT}", "${LIMIT}"), (None, None)]
)
def test_a_keywords_limit_is_longer_and_what_is_no_time_stays(limit: str | None, here: str | None) -> None:
    keyword = running.UserKeyword("Wait For It", timeout=limit)
    TimeoutScalingListener(Context()).start_user_keyword(running.Keyword("Wait For It"), keyword, result.Keyword())
    assert keyword.timeout == here


LAB_LIBRARY = """
from types import SimpleNamespace
from SageLibrary.listeners.timeouts import TimeoutScalingListener
context = SimpleNamespace(has_lab=False)
ROBOT_LIBRARY_LISTENER = TimeoutScalingListener(context)
def up(): context.has_lab = True
def down(): context.has_lab = False
"""


@pytest.mark.parametrize(
    "lab_steps",
    [
        {"a": "Up Down", "b": "Up Down", "c": "Up Down"},
        {"a": "Up NONE", "b": "NONE NONE", "c": "Up Down"},
        {"__init__": "Up Down", "a": "Up NONE", "b": "NONE NONE", "c": "NONE NONE"},
    ],
    ids=["a lab for each suite", "a lab that stays up", "a lab for the directory"],
)
def test_the_timeout_of_each_suites_tests_is_multiplied_once(tmp_path: Path, lab_steps: dict[str, str]) -> None:
    (tmp_path / "lab_library.py").write_text(LAB_LIBRARY)
    for name, steps in lab_steps.items():
        setup, teardown = steps.split()
        tests = "" if name == "__init__" else "*** Test Cases ***\nOne\n  No Operation\nTwo\n  No Operation\n"
        (tmp_path / f"{name}.robot").write_text(
            f"*** Settings ***\nLibrary  lab_library.py\nSuite Setup  {setup}\nSuite Teardown  {teardown}\n"
            f"Test Timeout  1 minute\n{tests}"
        )
    robot.run(tmp_path, outputdir=tmp_path, log=None, report=None, stdout=io.StringIO())
    tests = ExecutionResult(tmp_path / "output.xml").suite.all_tests
    assert [(test.status, test.timeout) for test in tests] == [("PASS", "3 minutes")] * 6


def test_wait_until_keyword_succeeds_waits_longer_each_time_and_a_number_of_retries_stays(tmp_path: Path) -> None:
    suite = running.TestSuite.from_string("""*** Settings ***
Library    SageLibrary
*** Variables ***
${LIMIT}    0.1 s
*** Test Cases ***
Waits
    Retry    ${LIMIT}    300 milliseconds
    Retry    ${LIMIT}    300 milliseconds
    Retry    2x    2 times
*** Keywords ***
Retry
    [Arguments]    ${limit}    ${expected}
    Run Keyword And Expect Error    *retrying*${expected}*    Wait Until Keyword Succeeds    ${limit}    0.05 s    Fail
""")
    ended = suite.run(outputdir=tmp_path, stdout=io.StringIO())
    assert ended.suite.tests[0].passed, ended.suite.tests[0].message


@pytest.mark.parametrize(
    ("key", "here"), [("cluster.start_timeout", 75), ("recovery.backoff", 25)], ids=["a wait for nodes", "a pause"]
)
def test_managers_wait_longer_also_where_a_suite_says_how_long(key: str, here: float) -> None:
    written: dict[str, Any] = {}
    config = SimpleNamespace(set=written.__setitem__)
    context = SimpleNamespace(is_config_key_ignored=lambda _: False, cluster=SimpleNamespace(config=config))
    ConfigurationKeywords(cast("Context", context)).configure(key, "25")
    assert written == {key: here}


def test_a_command_on_a_node_has_longer_also_in_the_odd_configuration() -> None:
    assert generate_random_settings(1)["ssh"] == {"command_timeout": 9}


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        ("cluster.start_timeout", "25 s", "cluster.start_timeout is '25 s', expected"),
        ("recovery.enable", "false", "recovery.enable is not a known key\n.*perhaps it is recovery.enabled"),
    ],
)
def test_a_wrong_value_and_a_misspelt_key_are_refused(tmp_path: Path, key: str, value: str, problem: str) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\n")
    context = SimpleNamespace(
        is_config_key_ignored=lambda _: False, cluster=SimpleNamespace(config=ConfigManager(path))
    )
    with pytest.raises(ConfigError, match=problem):
        ConfigurationKeywords(cast("Context", context)).configure(key, value)
    assert path.read_text() == "head: {host: head}\n"


def test_a_misspelt_key_has_no_value() -> None:
    with pytest.raises(ConfigError, match=r"perhaps it is head\.head_port"):
        ConfigurationKeywords(Context()).get_setting("head.head_prot")


def test_a_rolling_restart_has_longer_until_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scaling, "query_alive_nodes", lambda *_: frozenset({"worker-1"}))
    begin = {"event": "begin", "operation": "restart cluster", "monotonic": 0.0}
    operations = SimpleNamespace(current=lambda: True, journal=SimpleNamespace(last=lambda _: [begin]))
    context = SimpleNamespace(lab=None, cluster=SimpleNamespace(config=None), operations=operations)
    with pytest.raises(AssertionError, match=r"'restart cluster' was still running, should end within 0\.3 s"):
        ScalingKeywords(cast("Context", context)).at_most_one_worker_should_be_down(
            "worker-1", within=timedelta(seconds=0.1)
        )


def test_a_rolling_restart_that_stops_early_fails_with_its_error() -> None:
    nodes = [{"name": "worker-1", "error": "head: no answer"}, {"name": "worker-2", "error": "not restarted"}]
    events = [
        {"event": "begin", "operation": "restart workers", "monotonic": 1.0},
        {"event": "result", "operation": "restart workers", "monotonic": 2.0, "success": False, "nodes": nodes},
    ]
    operations = SimpleNamespace(current=lambda: None, journal=SimpleNamespace(last=lambda _: events))
    keywords = ScalingKeywords(cast("Context", SimpleNamespace(operations=operations)))
    with pytest.raises(AssertionError, match="'restart workers' failed before every worker was restarted: head: no"):
        keywords.at_most_one_worker_should_be_down("worker-1", "worker-2", within=timedelta(seconds=1))


@pytest.fixture
def gcs_lab():
    def connect(port, timeout):
        return socket.create_connection(("127.0.0.1", port), timeout)

    nodes = [SimpleNamespace(name=f"node-{n}", cluster_address=f"127.0.0.{n}", connect=connect) for n in (1, 2)]
    return SimpleNamespace(nodes=nodes, node=lambda _: nodes[0])


def test_the_gcs_says_who_is_alive_however_long_its_answer(gcs_lab):
    with serving_gcs() as gcs:
        for _ in range(3000):
            gcs.reply.node_info_list.add(node_manager_address="127.0.0.1", state="DEAD", node_name="x" * 100)
        gcs.reply.node_info_list.add(node_manager_address="127.0.0.2", state="ALIVE")
        config = {"head.head_port": gcs.port}
        assert query_alive_nodes(gcs_lab, config, 20) == {"node-2"}
    with pytest.raises(NODE_QUERY_ERRORS):
        query_alive_nodes(gcs_lab, config, 20)


def test_a_gcs_that_wants_a_token_is_not_taken_for_an_empty_cluster(gcs_lab):
    with serving_gcs() as gcs:
        gcs.authorization = "Bearer secret"
        with pytest.raises(ConnectionError, match="rejected"):
            query_alive_nodes(gcs_lab, {"head.head_port": gcs.port}, 20)
