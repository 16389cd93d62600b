"""How slow a lab is: measured once, kept in its directory, and told to the managers."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

import pytest
import yaml

from sage_lab import Completed, Lab, Topology, slowdown
from sage_lab.errors import NodeNotReadyError
from sage_lab.providers.registry import Choice

SAID: list[str] = []


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lab:
    made = Lab("t-slowdown", tmp_path, Choice.of(Topology.of(workers=1), "vagrant"))
    made.config_path.write_text("head: {host: head}\nssh: {user: sage, connect_timeout: 3}\n")
    made.ssh_config_path.write_text("Host *\n    ConnectTimeout 10\n    LogLevel ERROR\n")
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    SAID.clear()
    return made


def let_it_say(lab: Lab, monkeypatch: pytest.MonkeyPatch, words: str, status: int = 0) -> None:
    monkeypatch.setattr(lab, "run", lambda *_, **__: Completed((), status, words, "no module named ray"))


def test_a_quick_node_has_pace_1_and_its_configuration_stays(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    before = lab.config_path.read_text()
    let_it_say(lab, monkeypatch, "slowdown 0.4\n")
    lab._measure_slowdown(SAID.append)
    assert lab.slowdown == 1
    assert lab.config_path.read_text() == before
    assert not SAID


def test_a_slow_node_makes_every_wait_of_the_managers_longer(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    let_it_say(lab, monkeypatch, "a warning\nslowdown 10.04\n")
    lab._measure_slowdown(SAID.append)
    assert lab.slowdown == 10
    config = yaml.safe_load(lab.config_path.read_text())
    assert lab.ssh_config_path.read_text() == "Host *\n    ConnectTimeout 100\n    LogLevel ERROR\n"
    assert config["head"]["host"] == "head"
    assert config["head"]["env"]["RAY_DASHBOARD_STARTUP_TIMEOUT_S"] == "600", "Ray waits for its dashboard"
    assert config["ssh"]["user"] == "sage"
    assert config["ssh"]["connect_timeout"] == 30, "'make lint' installs the entry points"


def test_a_lab_that_was_never_measured_has_pace_1(lab: Lab) -> None:
    assert lab.slowdown == 1


def test_a_node_that_cannot_import_ray_is_not_ready(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    let_it_say(lab, monkeypatch, "", 1)
    with pytest.raises(NodeNotReadyError, match="no module named ray"):
        lab._measure_slowdown(SAID.append)


def test_cold_caches_do_not_count(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    answers = iter(("slowdown 12\n", "slowdown 6\n"))
    monkeypatch.setattr(lab, "run", lambda *_, **__: Completed((), 0, next(answers), ""))
    lab._measure_slowdown(SAID.append)
    assert lab.slowdown == 6


def test_virtual_machines_on_a_single_cpu_slow_each_other_down(lab, monkeypatch):
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    let_it_say(lab, monkeypatch, "slowdown 1.5\n")
    lab._measure_slowdown(SAID.append)
    assert lab.slowdown == 3


@pytest.mark.parametrize(
    ("import_seconds", "message_seconds", "factor"),
    [(0.4, 0.05, 1), (1.1, 0.5, 2.5), (1.1, 9, 3), (8, 2, 8)],
    ids=["container", "slow system calls", "limit", "emulated"],
)
def test_slow_system_calls_count(tmp_path, monkeypatch, capsys, import_seconds, message_seconds, factor):
    def run(script, _timeout):
        with monkeypatch.context() as patch:
            patch.setitem(sys.modules, "ray", os)
            patch.setattr(time, "process_time", [import_seconds + message_seconds, import_seconds].pop)
            exec(script, {})
        return Completed((), 0, capsys.readouterr().out, "")

    assert slowdown.measure_slowdown(tmp_path, "head", run) == factor
