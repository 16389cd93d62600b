"""Suites saved on Windows or typed with a Chinese input method work, or get a message with file, line and cause."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from sage_test.running.cli.plan import check
from sage_test.running.plan import list_character_problems
from tests.support.robot_runs import ROOT, dry_run, run_robot_forked

SUITE = """\
*** Settings ***
Library    SageLibrary
*** Test Cases ***
节点\uff1a运行
    [Documentation]    \uff04\uff5bfree\uff5d
    Node Should Be    head    running    within=5 s    # \u3000\uff04\uff5b
"""


def write(directory: Path, text: str, encoding: str = "utf-8") -> Path:
    path = directory / "a.robot"
    path.write_bytes(text.encode(encoding))
    return path


@pytest.mark.slow
def test_what_notepad_saves_as_utf_8_works(tmp_path: Path) -> None:
    suite = write(tmp_path, SUITE.replace("\n", "\r\n").replace("    ", "\u3000\u3000"), "utf-8-sig")
    assert list_character_problems([suite]) == []
    assert dry_run(suite.name, cwd=tmp_path).returncode == 0


def test_the_shipped_suites_have_no_such_mistake() -> None:
    assert list_character_problems([ROOT / "robot"]) == []


@pytest.mark.parametrize(("encoding", "message"), [("utf-16", ":1: the file is UTF-16"), ("gbk", ":4: the byte 0xbd")])
def test_another_encoding_is_named(tmp_path: Path, encoding: str, message: str) -> None:
    write(tmp_path, SUITE, encoding)
    done = CliRunner().invoke(check, [str(tmp_path)])
    assert done.exit_code == 1
    assert f"a.robot{message}" in done.output
    assert "save it as UTF-8" in done.output


def test_an_imported_resource_is_checked_too(tmp_path: Path) -> None:
    (tmp_path / "mine.resource").write_bytes("*** Keywords ***\n启动\n    No Operation\n".encode("gbk"))
    (found,) = list_character_problems([write(tmp_path, "*** Settings ***\nResource    ${CURDIR}/mine.resource\n")])
    assert "mine.resource:2: the byte" in found


@pytest.mark.parametrize(
    ("right", "typed", "line", "code"),
    [
        ("*** Settings ***", "\uff0a\uff0a\uff0a Settings \uff0a\uff0a\uff0a", 1, "FF0A"),
        ("Library    ", "Library\u3000", 2, "3000"),
        ("[Documentation]    \uff04\uff5bfree\uff5d", "\u3010Tags\u3011    a", 5, "3010"),
        ("    Node", "\u3000Node", 6, "3000"),
        ("head", "\uffe5{NODE}", 6, "FFE5"),
        ("head", "$\uff5bNODE\uff5d", 6, "FF5B"),
        ("    within", "\n    \u2026\u2026    within", 7, "2026"),
    ],
)
def test_a_character_that_changes_the_structure_is_named(
    tmp_path: Path, right: str, typed: str, line: int, code: str
) -> None:
    (found,) = list_character_problems([write(tmp_path, SUITE.replace(right, typed))])
    assert f"a.robot:{line}: the line has the character U+{code}" in found


def test_a_step_that_fails_for_a_character_names_it(tmp_path: Path) -> None:
    steps = {
        "Node Should Be\u3000head    running": "3000",
        "Node Should Be    head\u00a0running": "00A0",
        "Node Should Be    head    running    within\uff1d5 s": "FF1D",
        "Run On Node    head    true    user\uff1dsage": "FF1D",
    }
    tests = "".join(f"Test {number}\n    {step}\n" for number, step in enumerate(steps))
    suite = write(tmp_path, SUITE.partition("节点")[0] + tests)
    output = dry_run(suite.name, cwd=tmp_path).stdout
    for number, code in enumerate(steps.values()):
        assert f"a.robot:{5 + 2 * number}: The line has the character U+{code}" in output


@pytest.mark.slow
def test_a_real_run_names_it_too(tmp_path: Path) -> None:
    suite = write(tmp_path, SUITE.partition("节点")[0] + "Test\n    Log\u3000hello\n")
    done = run_robot_forked(suite.name, cwd=tmp_path, SAGE_LAB_HOME=str(tmp_path / "labs"))
    assert "a.robot:5: The line has the character U+3000" in done.stdout
