"""Managers that are known by their commands: what is run, and what its end and the nodes say together."""

from __future__ import annotations

import json
import shlex
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from robot.api import SkipExecution

from sage_cluster import ConfigManager, NodeState
from sage_harness.managers import by_command
from sage_harness.managers import commands as command_runner
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.managers.definition import ManagerDefinition, ManagersError
from sage_results.recording.verdict import InfraError

SHIPPED = sorted((Path(__file__).parents[3] / "resources" / "managers").glob("*.yaml"))
CONFIG = """\
head: {host: head, num_cpus: 1, object_store_memory: 80000000, temp_dir: /tmp/a b}
worker: {num_cpus: 1, object_store_memory: 80000000}
ssh: {user: sage, key_path: /keys/sage, known_hosts: /known}
remote: {ray_command: /opt/ray}
workers_ssh_hosts: w1:22,w2:22
"""


@dataclass
class Observer:
    """In the place of sage_cluster's own managers: sees the states that a test gives, one after another."""

    states: list[dict[str, NodeState]] = field(default_factory=list)
    head: Any = field(default_factory=lambda: SimpleNamespace(dashboard=None, client_environ=None, token=lambda: "abc"))
    workers: Any = field(
        default_factory=lambda: SimpleNamespace(
            execute_remote_command=None, simulate_failure=None, list_workers=lambda: ["w1", "w2"]
        )
    )

    def status_cluster(self) -> SimpleNamespace:
        now = self.states.pop(0) if len(self.states) > 1 else self.states[0]
        return SimpleNamespace(nodes=[SimpleNamespace(name=n, state=s, node_id=f"{n}-{s}") for n, s in now.items()])

    def close(self) -> None:
        """Nothing is open."""


def all_nodes(state: NodeState, **others: NodeState) -> dict[str, NodeState]:
    return {"head": state, "w1": state, "w2": state, **others}


@pytest.fixture
def observer(monkeypatch: pytest.MonkeyPatch) -> Observer:
    made = Observer([all_nodes(NodeState.STOPPED)])
    monkeypatch.setattr(by_command, "ClusterManager", lambda *_, **__: made)
    return made


def managers(tmp_path: Path, text: str) -> CommandBasedManager:
    (tmp_path / "mine.yaml").write_text(text)
    (tmp_path / "config.yaml").write_text(CONFIG)
    return CommandBasedManager(tmp_path / "mine.yaml", ConfigManager(tmp_path / "config.yaml"), lambda *_: None)


def commands(**others: str) -> str:
    lines = {"start": "true", "stop": "true", **{verb.replace("_", " "): text for verb, text in others.items()}}
    return "about: mine\ncommands:\n" + "".join(f"  {verb}: {json.dumps(text)}\n" for verb, text in lines.items())


def test_a_command_is_believed_only_beside_its_nodes(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands(start="echo no power on w2; exit 3"))
    observer.states = [all_nodes(NodeState.STOPPED), all_nodes(NodeState.RUNNING, w2=NodeState.UNREACHABLE)]
    result = mine.start_cluster(wait=5)
    assert [node.name for node in result.failed] == ["w2"]
    assert result.message == (
        "the command for 'start' ended with status 3; its last output:\nno power on w2\nw2 is unreachable"
    )


def test_a_command_that_says_all_is_well_is_not_believed_alone(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands() + "settle_timeout: 0\n")
    observer.states = [all_nodes(NodeState.RUNNING, w1=NodeState.STOPPED)]
    result = mine.start_cluster()
    assert [(node.name, node.error) for node in result.failed] == [("w1", "w1 is stopped")]
    assert not result.nodes[1].details["already_running"]


def test_what_ran_before_was_not_started(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands())
    observer.states = [all_nodes(NodeState.RUNNING, w1=NodeState.STOPPED), all_nodes(NodeState.RUNNING)]
    result = mine.start_cluster()
    assert result.success
    assert [node.name for node in result.nodes if not node.details["already_running"]] == ["w1"]


def test_nodes_may_settle_after_the_command(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands() + "settle_timeout: 20\n")
    observer.states = [all_nodes(NodeState.STOPPED), all_nodes(NodeState.STOPPED), all_nodes(NodeState.RUNNING)]
    assert mine.start_cluster().success
    assert observer.states == [all_nodes(NodeState.RUNNING)]


def test_a_failed_preparation_is_not_blamed_on_the_managers(tmp_path, observer):
    mine = managers(tmp_path, commands(prepare="echo run >> runs; test -e ready", add="true") + "settle_timeout: 0\n")
    with pytest.raises(InfraError, match="'prepare' ended with status 1"):
        mine.scale_cluster("add", "w3")
    assert mine.config.get_workers_ssh_hosts() == [("w1", 22), ("w2", 22)]
    (tmp_path / "managers/ready").touch()
    assert [mine.stop_cluster().success, mine.stop_cluster().success] == [True, True]
    assert (tmp_path / "managers/runs").read_text() == "run\n" * 2


@pytest.mark.parametrize(
    ("head_code", "has_stand_in", "expected"),
    [
        (None, True, "expected a release of isage-cli"),
        ("flownet node start", True, "does not start Ray"),
        ("ray start --head", False, "only on nodes that the lab has made; head is none"),
    ],
)
def test_sage_is_refused_before_its_code_runs(tmp_path, observer, monkeypatch, head_code, has_stand_in, expected):
    programs = {
        "no-download": 'mkdir -p "$PWD/packages"',
        "ssh": f'echo "$@" >> ssh-calls; exit {int(not has_stand_in)}',
    }
    for name, code in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{code}\n")
        (tmp_path / name).chmod(0o755)
    if head_code:
        (code_directory := tmp_path / "my sage/packages/sage-cli/src/sage/cli").mkdir(parents=True)
        (code_directory / "head.py").write_text(head_code)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("SAGE_FETCH_PREFIX", "no-download")
    monkeypatch.setenv("SAGE_SOURCE", "my sage")
    mine = managers(tmp_path, next(path for path in SHIPPED if path.stem == "sage").read_text(encoding="utf-8"))
    with pytest.raises(InfraError, match=expected):
        mine.start_cluster()
    assert not any("on_head.py" in path.read_text() for path in tmp_path.glob("managers/ssh-calls"))


def test_a_command_that_hangs_is_ended(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands(stop="sleep 60 & wait") + "timeout: 0.2\n")
    observer.states = [all_nodes(NodeState.RUNNING)]
    assert "the command for 'stop' did not end within 0.2 s" in mine.stop_cluster().message


def test_a_shell_gets_every_value_whole(tmp_path: Path, observer: Observer) -> None:
    mine = managers(
        tmp_path,
        commands(start_workers="printf '%s\\n' {{ head.temp_dir }} {{ nodes }} > said") + "settle_timeout: 0\n",
    )
    mine.workers.start_workers(names=["w1", "it's"])
    assert (tmp_path / "managers" / "said").read_text().splitlines() == ["/tmp/a b", "w1", "it's"]


def test_a_worker_is_configured_while_it_is_in_the_cluster(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands(add="test {{ nodes }} = w3", remove="test {{ workers }} = w1"))
    observer.states = [all_nodes(NodeState.RUNNING, w3=NodeState.RUNNING)]
    assert mine.scale_cluster("add", "w3:22,w4:22").success is False
    observer.states = [all_nodes(NodeState.STOPPED)]
    assert mine.scale_cluster("remove", "w2:22,w3:22").success
    assert mine.config.get_workers_ssh_hosts() == [("w1", 22)]


def test_the_managers_own_list_answers_for_their_workers(tmp_path, observer):
    mine = managers(tmp_path, commands(add="true", list_workers="cat list", add_to_list="echo {{ nodes }} >> list"))
    (tmp_path / "managers").mkdir()
    (tmp_path / "managers/list").write_text("w1:22\nw2:22\n")
    observer.states = [all_nodes(NodeState.RUNNING, w3=NodeState.RUNNING)]
    mine.scale_cluster("add", "w3")
    assert mine.config.get_workers_ssh_hosts() == [("w1", 22), ("w2", 22)]
    mine.add_to_list("w3")
    assert mine.config.get_workers_ssh_hosts() == [("w1", 22), ("w2", 22), ("w3", 22)]


@pytest.mark.parametrize(
    ("status", "w2", "expected"),
    [
        ("echo head w1 w2", NodeState.RUNNING, ""),
        ("echo head w1; echo w2 is down >&2", NodeState.STOPPED, ""),
        ("echo head w1 w2", NodeState.STOPPED, "but w2 was stopped"),
        ("echo head w1", NodeState.RUNNING, "but w2 was running"),
        ("echo head w1 w2; exit 1", NodeState.RUNNING, "'status' ended with status 1"),
    ],
)
def test_the_managers_own_status_must_agree_with_the_nodes(tmp_path, observer, status, w2, expected):
    observer.states = [all_nodes(NodeState.RUNNING, w2=w2)]
    with pytest.raises(AssertionError, match=expected) if expected else nullcontext():
        managers(tmp_path, commands(status=status)).check_own_status()


def test_our_code_does_not_answer_for_what_the_managers_lack(tmp_path, observer):
    mine = managers(tmp_path, commands())
    for work in (
        mine.check_own_status,
        mine.deployment.deploy,
        lambda: mine.deployment.rollback,
        lambda: mine.add_to_list("w3"),
        lambda: mine.workers.execute_remote_command("w1", 22, "true", 1),
    ):
        with pytest.raises(SkipExecution):
            work()


def test_the_whole_output_and_the_last_answer_are_kept(tmp_path, observer):
    mine = managers(tmp_path, commands(stop="seq 100; exit 1", finish="echo Coverage: 50 %"))
    assert "\n1\n" not in mine.stop_cluster().message
    mine.close()
    (output,) = tmp_path.rglob("*-stop.txt")
    assert output.read_text().splitlines()[1:] == [str(number) for number in range(1, 101)]
    assert output.with_name("notes.txt").read_text() == "Coverage: 50 %\n"


def test_a_command_that_is_not_there_skips_the_test(tmp_path: Path, observer: Observer) -> None:
    mine = managers(tmp_path, commands() + "settle_timeout: 0\n")
    with pytest.raises(SkipExecution):
        mine.scale_cluster("add", "w3")
    assert mine.config.get_workers_ssh_hosts() == [("w1", 22), ("w2", 22)]
    for work in (mine.head.start, mine.workers.stop_workers, lambda: mine.restart_cluster(rolling=True)):
        with pytest.raises(SkipExecution, match="the managers mine have no command for"):
            work()
    assert mine.restart_cluster().operation == "restart"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("about: x\ncommands: {start: a}\n", "commands has no stop"),
        ("about: x\ncommands: {begin: a}\n", r"commands\.begin.*: Input should be 'start', 'stop'"),
        ("about: x\ncommand: {}\n", "commands: Field required; command: Extra inputs"),
        ("about: [\n", r"mine\.yaml, line 2: is not valid YAML"),
    ],
)
def test_a_wrong_file_is_named_with_the_place(tmp_path: Path, text: str, expected: str) -> None:
    (tmp_path / "mine.yaml").write_text(text)
    with pytest.raises(ManagersError, match=expected):
        ManagerDefinition.read(tmp_path / "mine.yaml")
    with pytest.raises(ManagersError, match=r"other\.yaml cannot be read: No such file"):
        ManagerDefinition.read(tmp_path / "other.yaml")


def test_what_cannot_be_filled_in_is_named(tmp_path: Path, observer: Observer) -> None:
    with pytest.raises(ManagersError, match=r"mine\.yaml: 'port' is undefined; docs/commands\.md"):
        managers(tmp_path, commands(start="ray --port={{ port }}")).start_cluster()


@pytest.mark.parametrize("path", SHIPPED, ids=lambda path: path.stem)
def test_what_is_shipped_can_be_filled_in(
    tmp_path: Path, observer: Observer, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mine = managers(tmp_path, path.read_text(encoding="utf-8"))
    run: list[str] = []
    monkeypatch.setattr(command_runner.subprocess, "Popen", lambda words, **_: run.append(words[-1]) or Ended())
    for verb in ManagerDefinition.read(path).commands:
        mine._run_command(verb, ["w1"], port=22, command="true", seconds=1)
    assert all(shlex.split(text, comments=True) for text in run)


class Ended:
    """A process that ended well."""

    returncode = 0

    def wait(self, _: float) -> int:
        return self.returncode


@pytest.mark.usefixtures("observer")
def test_restarting_the_head_skips(tmp_path: Path) -> None:
    with pytest.raises(SkipExecution, match="mine have no command for 'restart head'"):
        managers(tmp_path, commands()).head.restart()


@pytest.mark.usefixtures("observer")
def test_the_token_comes_from_the_builtin_manager(tmp_path: Path) -> None:
    assert managers(tmp_path, commands()).head.token() == "abc"
