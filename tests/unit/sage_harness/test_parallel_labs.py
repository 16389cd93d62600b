"""Suites that run at the same time never share a lab, and a lab's name is used again once it is free."""

import subprocess
import sys
from pathlib import Path

import pytest

from sage_harness.labs.lab_claim import number_lab_name, try_claim

SUITE = """*** Settings ***
Library    OperatingSystem
*** Test Cases ***
Note The Lab
    Evaluate    sage_harness.labs.lab_choice.give_pabot_process_its_own_lab()    modules=sage_harness.labs.lab_choice
    Create File    {name}.lab    %{{SAGE_LAB}}
    Wait Until Created    {awaited}.lab    timeout=60s
"""
SAGE_TEST = [Path(sys.executable).with_name("sage-test"), "run"]
PABOT = [
    sys.executable,
    "-m",
    "pabot.pabot",
    "--no-pabotlib",
    "--command",
    sys.executable,
    "-m",
    "robot",
    "--end-command",
]


@pytest.fixture(autouse=True)
def own_labs(tmp_path, monkeypatch):
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path / "labs"))
    monkeypatch.setenv("SAGE_LAB", "shop")


@pytest.mark.slow
@pytest.mark.parametrize(("runner", "processes"), [(SAGE_TEST, "2"), (PABOT, "2"), (PABOT, "all")])
def test_a_third_suite_does_not_get_the_lab_of_the_first(tmp_path, runner, processes):
    for name, awaited in ("ac", "ba", "ca"):
        (tmp_path / f"{name}.robot").write_text(SUITE.format(name=name, awaited=awaited))
    argv = [*runner, "--processes", processes, "a.robot", "b.robot", "c.robot"]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    a, b, c = ((tmp_path / f"{name}.lab").read_text() for name in "abc")
    assert a not in (b, c)
    assert processes == "all" or {a, b, c} == {"shop-0", "shop-1"}


def test_a_name_has_one_holder_at_a_time():
    with try_claim("shop-0") as first, try_claim("shop-0") as second, try_claim("shop-1") as other:
        assert (first, second, other) == (True, False, True)
    with try_claim("shop-0") as again:
        assert again


def test_a_long_name_leaves_room_for_its_number():
    assert [number_lab_name("x" * 32, number) for number in (1, 100)] == ["x" * 29 + "-1", "x" * 28 + "-100"]
