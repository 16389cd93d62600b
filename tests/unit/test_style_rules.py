"""robocop's rules of our own vocabulary: each fires where it should, and nowhere else."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.robot_runs import run_module

ROOT = Path(__file__).parents[2]
SETTINGS = "*** Settings ***\nDocumentation    A suite.\n\nLibrary          SageLibrary\n\n\n*** Test Cases ***\n"
WRONG = {
    "LAB01 'Given' cannot come after Then": "    Then The Operation Should Succeed\n    Given Stop Workers",
    "LAB01 'Given' cannot come after When": "    When Stop Workers\n    Given Start Workers",
    "LAB01 'And' cannot come first": "    And Stop Workers\n    Then The Operation Should Succeed",
    "LAB01 '假定' cannot come after When": "    当 Stop Workers\n    假定 Start Workers",
    "LAB02 'pkill' is run as a shell command": "    Run On Node    head    pkill -9 raylet\n    Stop Workers",
    "LAB02 'ray stop' is run as a shell command": "    When Run On Node    head    ray stop\n    Then Stop Workers",
    "LAB02 'iptables' is run as a shell command": "    在节点上执行    head    iptables -F\n    Stop Workers",
    "LAB02 'reboot' is run as a shell command": "    Execute Command    reboot\n    Stop Workers",
    "LAB03 The table of 'A Test'": "    [Template]    Stop Workers\n    head\n    worker-1",
    "LAB04 'A Test' calls 'Given Inject Fault'": "    Given Inject Fault    frozen    head\n    Then Stop Workers",
    "LAB04 'A Test' calls '注入故障'": "    注入故障    网线被拔    worker-1\n    Stop Workers",
    "LAB05 A failure of 'cd /a'": "    Given Run On Node    head    cd /a; ls\n    Then Stop Workers",
    "LAB05 A failure of 'cd /b'": "    在节点上执行    head    命令=cd /b\\nls\n    Stop Workers",
    "LAB05 A failure of 'cd /c'": "    Wait Until Keyword Succeeds    2x    1 s    Run On Node    head    cd /c; ls",
    "LAB05 A failure of 'cd /d'": "    Stop Workers\n    [Teardown]    Run On Node    head    cd /d; ls",
    "LAB05 A failure of 'cd /e'": "    ${a}=    Catenate    cd /e;\n    ...    ls\n    Run On Node    head    ${a}",
    "LAB05 A failure of 'cd /f'": "    VAR    ${a}=    cd /f;\n    Run On Node    head    ${a} ls",
    "LAB05 A failure of 'cd /g'": "    [Template]    Run On Node\n    head    cd /g; ls",
    "LAB05 A failure of 'cd /h'": "    Mine\n\n\n*** Keywords ***\nMine\n    Run On Node    head    cd /h; ls",
    "LAB05 A failure of 'cd /i && ls'": "    Run On Node    head    set -e; cd /i && ls; id",
    "LAB05 A failure of 'do cd /j'": "    Run On Node    head    for n in 1 2; do cd /j; ls; done",
    "KW01 Sleep keyword": "    Sleep    5 s\n    Stop Workers",
}
RIGHT = [
    "    Given Start Workers\n    And Stop The Head\n    When Stop Workers\n    Then The Operation Should Succeed\n"
    "    When Start Workers\n    Then The Operation Should Succeed",
    "    Run On Node    head    cat /etc/hostname\n    Stop Workers",
    *(
        f"    Run On Node    head    {script}\n    Stop Workers"
        for script in (
            "cd /a && ls",
            "set -eu; cd /a; ls",
            "rm /a || true; ls",
            "echo 'a; b' \"c; d\" && find . -exec ls {} \\\\;",
            "until ls; do id || exit; done && if ls; then id; else { ls; }; fi",
            "case $a in b) ls;; *) id;; esac",
            "cat > a <<'END'\\nb; c\\nd\\nEND",
        )
    ),
    "    [Template]    Stop Workers\n    # NODE\n    head\n    worker-1",
    "    [Template]    Stop Workers\n    head",
    "    Given Inject Fault    frozen    head\n    Then Stop Workers\n    [Teardown]    Heal Every Fault",
]


def check(*words: str) -> subprocess.CompletedProcess[str]:
    """What robocop says with the configuration of this project."""
    configuration = str(ROOT / "pyproject.toml")
    return run_module("robocop", "check", "--no-cache", "--config", configuration, *words, cwd=ROOT)


@pytest.fixture(scope="module")
def output(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """What robocop says of each body of a test."""
    directory = tmp_path_factory.mktemp("style")
    bodies = [*WRONG.values(), *RIGHT]
    for number, body in enumerate(bodies):
        (directory / f"suite_{number}.robot").write_text(f"{SETTINGS}A Test\n{body}\n")
    done = check("--issue-format", "{source_abs}: {rule_id} {desc}", str(directory))
    assert done.returncode in {0, 1}, done.stdout + done.stderr
    lines = done.stdout.splitlines()
    return {
        body: "\n".join(line for line in lines if f"suite_{number}.robot:" in line)
        for number, body in enumerate(bodies)
    }


@pytest.mark.parametrize("rule", WRONG)
def test_a_rule_fires(rule: str, output: dict[str, str]) -> None:
    assert rule in output[WRONG[rule]]


@pytest.mark.parametrize("body", RIGHT)
def test_what_is_written_as_it_should_be_passes(body: str, output: dict[str, str]) -> None:
    assert output[body] == ""


def test_a_teardown_of_the_suite_counts(tmp_path: Path) -> None:
    suite = tmp_path / "suite.robot"
    settings = SETTINGS.replace("\n\n\n***", "\n\nTest Teardown    Heal Every Fault\n\n\n***")
    suite.write_text(f"{settings}A Test\n    Inject Fault    frozen    head\n    Stop Workers\n")
    done = check(str(suite))
    assert "LAB04" not in done.stdout
