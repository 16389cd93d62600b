"""What an operation and a status say, held against what is seen: each way to be wrong is named, and sound ones pass."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from sage_cluster import ClusterStatus, ConfigManager, NodeResult, NodeState, NodeStatus, OperationResult
from sage_cluster.coordination.membership import Membership
from sage_harness.observers import operation_check
from sage_harness.observers.operation_check import (
    CONSISTENCY_CHECK_BY_STATE,
    find_journal_mismatches,
    find_leftover_files,
    find_local_state_mismatches,
    find_node_mismatches,
    find_status_mismatches,
)
from sage_harness.observers.process_table import RAY_SNAPSHOT_SCRIPT, NodeRayState

SESSION = "session_2026-12-17_16-00-00_000001_9"
OLD_SESSION = "session_2026-12-16_16-00-00_000001_9"
OUTPUT = f"""/opt/ray/raylet/raylet --raylet_socket_name=/tmp/a b/{SESSION}/sockets/raylet --node-id=abc1
/opt/ray/gcs/gcs_server --log_dir=/tmp/a b/{SESSION}/logs
sshd: sage@notty

/tmp/a b/{SESSION}
"""


def raylet(ident: str, **more: Any) -> NodeRayState:
    return replace(NodeRayState((ident,), 0, frozenset({SESSION}), frozenset({SESSION})), **more)


STOPPED = NodeRayState()
ONE, TWO = raylet("1"), raylet("2")


def done(phase: str, name: str = "worker-1", elapsed: float = 4.0, **details: Any) -> OperationResult:
    return OperationResult("an operation", (NodeResult(name, True, phase, elapsed, details=details),), elapsed)


def test_a_look_is_read_from_processes_and_directories() -> None:
    assert NodeRayState.parse(OUTPUT) == raylet("abc1", gcs_server_count=1)
    assert NodeRayState.parse("sshd: sage@notty\n\n") == STOPPED


def test_a_session_on_disk_is_none_that_runs(tmp_path: Path) -> None:
    (tmp_path / SESSION).mkdir()
    for name in ("ray_current_cluster", "a_token", "of_others"):
        (tmp_path / name).touch()
    output = subprocess.run(
        ["sh", "-c", RAY_SNAPSHOT_SCRIPT, tmp_path], stdout=subprocess.PIPE, text=True, check=True
    ).stdout
    files = frozenset({"ray_current_cluster", "a_token"})
    assert NodeRayState.parse(output) == NodeRayState(directories=frozenset({SESSION}), files=files)


@pytest.mark.parametrize(
    ("result", "before", "after"),
    [
        (done("running"), STOPPED, ONE),
        (done("running", elapsed=0.4), STOPPED, ONE),  # a fast machine
        (done("running", already_running=True, elapsed=0.1), ONE, ONE),
        (done("running"), None, ONE),  # it was off
        (done("stopped"), ONE, STOPPED),
        (done("removed"), ONE, STOPPED),
        (done("removed", note="it does not answer"), ONE, ONE),
        (done("installed", name="worker-2"), ONE, ONE),
        (done("stopped", name="head"), ONE, STOPPED),  # the workers follow their head
    ],
)
def test_a_result_that_the_nodes_bear_out(result: OperationResult, before: NodeRayState, after: NodeRayState) -> None:
    assert not list(find_node_mismatches(result, {"worker-1": before}, {"worker-1": after}))


@pytest.mark.parametrize(
    ("result", "before", "after", "expected"),
    [
        (done("running"), STOPPED, STOPPED, "should be one"),
        (done("running"), STOPPED, raylet("1", raylets=("1", "2")), "should be one"),
        (done("running"), ONE, ONE, "the one before"),
        (replace(done("running", already_running=True), operation="restart head"), ONE, ONE, "was not restarted"),
        (done("running", already_running=True), ONE, TWO, "a new one"),
        (done("running"), STOPPED, raylet("1", directories=frozenset({SESSION, OLD_SESSION})), "one and the same"),
        (done("running"), STOPPED, raylet("1", sessions=frozenset({SESSION, OLD_SESSION})), "one and the same"),
        (done("running", elapsed=0.0), STOPPED, ONE, "started in 0.000 s"),
        (done("deployed"), ONE, ONE, "worker-1 was not said to need a restart"),
        (done("deployed", restart_needed=True), STOPPED, STOPPED, "worker-1 was said to need a restart"),
        (done("stopped"), ONE, ONE, "no Ray processes or files"),
        (done("stopped"), ONE, NodeRayState(directories=frozenset({SESSION})), "no Ray processes or files"),
        (done("stopped"), ONE, NodeRayState(files=frozenset({"a_token"})), "no Ray processes or files"),
        (done("stopped", name="worker-2"), ONE, STOPPED, "which was not to be touched"),
        (done("running", name="worker-2"), ONE, TWO, "which was not to be touched"),
        (replace(done("checked"), dry_run=True), ONE, TWO, "which was not to be touched"),
    ],
)
def test_a_result_that_the_nodes_contradict(
    result: OperationResult, before: NodeRayState, after: NodeRayState, expected: str
) -> None:
    (problem,) = find_node_mismatches(result, {"worker-1": before}, {"worker-1": after})
    assert expected in problem


def test_a_success_that_failed_on_a_node_is_none() -> None:
    class Boastful(OperationResult):
        success = True

    nodes = (NodeResult("worker-1", True, "checked", 1.0), NodeResult("worker-2", False, "checked", 1.0, "no answer"))
    (problem,) = find_node_mismatches(Boastful("an operation", nodes, 1.0), None, {})
    assert problem == "it was called a success, though it failed on ['worker-2']"


def test_a_new_head_has_directories_of_its_owner_alone() -> None:
    result = done("running", name="head")
    assert not list(find_node_mismatches(result, None, {"head": ONE}))
    (problem,) = find_node_mismatches(result, None, {"head": raylet("1", has_insecure_temp_dir=True)})
    assert "every user" in problem


def events(*kinds: str, **wrong: Any) -> list[Mapping[str, Any]]:
    event = {**done("stopped").to_dict(), **wrong}
    return [{"operation": "an operation", "event": kind, **(event if kind == "result" else {})} for kind in kinds]


@pytest.mark.parametrize(
    ("journal", "seconds", "expected"),
    [
        (events("begin", "result", "end"), 5.0, ""),
        (events("begin", "end"), 5.0, "should be begin, result and end"),
        (events("begin", "end", "result"), 5.0, "should be begin, result and end"),
        (events("begin", "result", "end", nodes=[]), 5.0, "the nodes in the journal"),
        (events("begin", "result", "end", success=False), 5.0, "its success in the journal"),
        (events("begin", "result", "end"), 0.5, "it reported 4.0 s"),
    ],
)
def test_the_journal_has_begin_result_and_end_as_they_were(
    journal: list[Mapping[str, Any]], seconds: float, expected: str
) -> None:
    problems = list(find_journal_mismatches(done("stopped"), journal, seconds))
    assert len(problems) == bool(expected)
    assert expected in "".join(problems)


def status(state: NodeState) -> ClusterStatus:
    return ClusterStatus(NodeStatus("head", "head", 22, "head", state), ())


@pytest.mark.parametrize("state", NodeState)
def test_every_state_of_the_status_is_held_against_the_node(state: NodeState) -> None:
    assert CONSISTENCY_CHECK_BY_STATE.keys() == set(NodeState)
    away = state in {NodeState.UNREACHABLE, NodeState.CUT_OFF}
    assert bool(list(find_status_mismatches(status(state), {"head": None}))) != away
    assert bool(list(find_status_mismatches(status(state), {"head": ONE}))) == (state is NodeState.STOPPED)
    nothing_runs = list(find_status_mismatches(status(state), {"head": STOPPED}))
    assert bool(nothing_runs) == (not away and state is not NodeState.STOPPED)


def test_files_that_the_managers_do_not_keep_are_found(tmp_path: Path) -> None:
    for name in ("config.yaml", ".config.yaml.lock", "config.journal.jsonl", "..config.yaml.wanted.lock", "ssh_config"):
        (tmp_path / name).touch()
    assert find_leftover_files(tmp_path / "config.yaml") == []
    (tmp_path / ".config.yaml.new").touch()
    assert find_leftover_files(tmp_path / "config.yaml") == [".config.yaml.new"]


@pytest.mark.parametrize(("before", "now"), [({"a"}, set()), (set(), {"a"})])
def test_who_was_wanted_stays_so_where_a_removal_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, before: set[str], now: set[str]
) -> None:
    monkeypatch.setattr(operation_check, "LOCAL_CHECK_TIMEOUT_SECONDS", 0.0)
    config = ConfigManager(tmp_path / "config.yaml")
    config.path.write_text("head: {host: head}\n")
    Membership(config.path).mark_wanted(now)
    failed = OperationResult("remove worker a", (NodeResult("a", False, "draining"),))
    assert len(find_local_state_mismatches(failed, config, frozenset(before))) == 1
    assert not find_local_state_mismatches(failed, config, frozenset(now))
