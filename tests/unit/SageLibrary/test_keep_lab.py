"""What KEEP_LAB may say, and which commands a person gets for a lab that stays."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from robot.api import logger

from sage_harness.cleanups import CleanupStack
from sage_harness.context import Context
from sage_harness.labs import keep_lab
from SageLibrary.keywords.lab import LabKeywords
from SageLibrary.listeners.lab_reminder import LabRemovalReminder
from tests.support.terminal import at_terminal

NODES = ["head", "worker-1", "worker-11"]


@pytest.mark.parametrize(
    ("value", "when"),
    [
        ("1", keep_lab.KEEP_ALWAYS),
        ("yes", keep_lab.KEEP_ALWAYS),
        ("warm", keep_lab.KEEP_WARM),
        ("On-Fail", keep_lab.KEEP_ON_FAILURE),
        ("", ""),
        ("0", ""),
    ],
)
def test_what_it_may_say(monkeypatch: pytest.MonkeyPatch, value: str, when: str) -> None:
    monkeypatch.setenv("KEEP_LAB", value)
    assert keep_lab.read_keep_lab_mode() == when


def test_what_it_may_not_say(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KEEP_LAB", "onfail")
    with pytest.raises(ValueError, match=r"KEEP_LAB was 'onfail', should be 1 .* or on-fail"):
        keep_lab.read_keep_lab_mode()


@pytest.mark.parametrize(
    ("failures", "states", "nodes"),
    [
        (["the state of worker-1 was 'lost'"], {"head": "lost"}, ["worker-1"]),
        (["worker-11: no answer", "head: none"], {}, ["head", "worker-11"]),
        (["1 was 2"], {"head": "running", "worker-1": "lost"}, ["worker-1"]),
        (["1 was 2"], {"head": "running"}, NODES),
    ],
)
def test_the_nodes_that_are_worth_a_look(failures: list[str], states: dict[str, str], nodes: list[str]) -> None:
    assert keep_lab.find_suspect_nodes(failures, NODES, states) == nodes


def test_the_commands_are_for_any_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SAGE_LAB_HOME", "/a b")
    text = keep_lab.format_inspection_commands("lab-x", ["head"])
    assert "sage-lab ssh --name lab-x head" in text
    line = text.splitlines()[1].replace("sage-lab", "printenv SAGE_LAB_HOME #")
    assert subprocess.run(line, shell=True, capture_output=True, text=True, check=True).stdout == "/a b\n"


def test_a_lab_that_stays_is_named_in_the_command_that_ends_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KEEP_LAB", "1")
    said: list[str] = []
    monkeypatch.setattr(logger, "warn", said.append)
    cluster = SimpleNamespace(stop_cluster=lambda **_: SimpleNamespace(success=True))
    lab = SimpleNamespace(name="lab-x-1")
    context = SimpleNamespace(
        has_lab=True, owns_lab=True, lab=lab, cluster=cluster, failures=[], detach_lab=lambda: None
    )
    context.cleanups = CleanupStack()
    LabKeywords(SimpleNamespace(context=context, warm=None)).tear_down_the_lab()
    assert said[0].endswith("sage-lab down --name lab-x-1")


def test_a_lab_that_no_suite_has_left_is_named_when_the_run_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    said: list[str] = []
    monkeypatch.setattr(logger, "console", said.append)
    context = SimpleNamespace(has_lab=True, owns_lab=True, lab=SimpleNamespace(name="lab-x-1"), timeline=None)
    LabRemovalReminder(cast("Context", context)).close()
    assert said[0].endswith("sage-lab down --name lab-x-1")


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("step", "name"),
    [
        ("Fail    the state was 'lost'", "Fail"),
        ("FOR    ${node}    IN    head    worker-1\n        Fail    the state was 'lost'\n    END", "FOR"),
        ("IF    True    Fail    the state was 'lost'", "IF"),
    ],
)
def test_a_run_waits_in_the_step_that_failed_until_somebody_goes_on(tmp_path: Path, step: str, name: str) -> None:
    suite, order = tmp_path / "suite.robot", tmp_path / "order"
    suite.write_text(f"""*** Settings ***
Library    SageLibrary
Library    OperatingSystem
*** Test Cases ***
One
    Append To File    {order}    step,
    {step}
    [Teardown]    Append To File    {order}    teardown
""")
    command = [
        sys.executable,
        "-m",
        "sage_test.running.cli",
        "run",
        "--pause-on-fail",
        "-d",
        str(tmp_path),
        str(suite),
    ]
    status, shown = at_terminal(command, ("press Enter", "so I do"))
    assert status == 1, shown
    assert f"'{name}' failed: the state was 'lost'" in " ".join(shown.split())
    assert order.read_text() == "step,teardown"
    refused = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert "needs a terminal and a single process" in refused.stderr


@pytest.mark.parametrize(("value", "pauses"), [("1", True), ("yes", True), ("", False), ("0", False), ("False", False)])
def test_pause_on_fail_can_be_switched_off(monkeypatch, value, pauses):
    monkeypatch.setenv("PAUSE_ON_FAIL", value)
    assert keep_lab.should_pause_on_failure() is pauses
