"""A dry run names each mistake of a table or test: the file, the line, and the nearest right word."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.robot_runs import ROOT, dry_run, run_robot_forked

HEAD = [
    "*** Settings ***",
    f"Resource    {ROOT}/resources/cluster.resource",
    "*** Test Cases ***",
]
MISTAKES = {
    "Inject Fault    raylet kiled    one worker": "kind: unknown fault 'raylet kiled'; did you mean 'raylet killed'?",
    "Inject Fault    frozen    one wroker": "target: unknown target 'one wroker'; did you mean 'one worker'?",
    "Inject Fault    frozen    wroker-3": "target: unknown target 'wroker-3'; did you mean 'worker-3'?",
    "Given Node Should Be    wroker-1    running": "node: unknown node 'wroker-1'; did you mean 'worker-1'?",
    "Node Should Be    worker-1    runing": "state: unknown node state 'runing'; did you mean 'running'?",
    "Node Should Be    head    running    within=5 secnds": "invalid duration '5 secnds'; did you mean 'seconds'?",
    "Supervisor Should Report Node State    head    lots    3 s": "state: unknown supervised state 'lots'; did you",
    "Connecting Should Fail    wrng key    head": "unknown SSH problem 'wrng key'; did you mean 'wrong key'?",
    "Scale The Cluster    add    new-wroker:22": "unknown node 'new-wroker:22'; did you mean 'new-worker'?",
    "When Inject Fualt    frozen    head": "'When Inject Fualt' found. Did you mean:\n    SageLibrary.Inject Fault",
    "given The Clustr Is Running": "Did you mean:\n    SageLibrary.The Cluster Is Running",
    "Node Should Bee    head": "Did you mean:\n    SageLibrary.Node Should Be",
    "Node Should Be    head": "expected 2 to 3 arguments, got 1",
    "Run On Node    head    true    timeout=half a day": "timeout: invalid duration 'half a day'",
    "Run On Node    head    true    usr=sage": "unknown argument 'usr'; did you mean 'user'?",
    "Node Should Be    head    running    wihtin=5 s": "unknown argument 'wihtin'; did you mean 'within'?",
    "Submit Job    sums/sums.py    expcet=3": "unknown argument 'expcet'; did you mean 'expect'?",
    "Submit Job    python sum.py    working_dir=sums": "did you mean 'sums.py'?",
    "Submit Job    python ${EXECDIR}/absent.py": "absent.py' does not exist",
    "Serve Application    shop/serv.yaml": "did you mean 'shop/serve.yaml'?",
    "Serve Application    shop/serve.yaml    field=price": "add expect=",
    "Install Requirements    etl/requirement.txt": "did you mean 'etl/requirements.txt'?",
    "Inject Fault    lossy    worker-1    precent=30": "unknown argument 'precent'; did you mean 'percent'?",
    "Inject Fault    lossy    worker-1    percent=300": "option percent cannot be '300'",
    "Fault Should Be Repaired    frozen    head    notcied=1 s": "unknown argument 'notcied'; did you mean 'noticed'?",
    "Job Should Survive    frozen + reboot    head + worker-1 + worker-2    1 s": "2 faults have 3 targets",
    "Job Should Survive    roling restart    all workers    0 s": "did you mean 'rolling restart'?",
    "Set Worker Resources And Labels    worker-1    memory=1 GiG": "invalid size '1 GiG'",
    "Set Worker Resources And Labels    worker-1    labels=east": "the label 'east' has no value",
}
RIGHT = [
    "Inject Fault    Read-Only Temp Dir    worker-17",
    "Node Should Be    new-worker    cut off    within=1 min 30 s",
    "Node Should Be    HEAD    running    within=5",
    "Scale The Cluster    add    198.18.1.99:2222",
    "Connecting Should Fail    unknown host    no-such-node",
    "Run On Node    ${ANY NODE}    true    timeout=0.5s",
    "Inject Fault    lossy    worker-1    percent=30",
    "Inject Fault    frozen    a node with label zone=east",
    "Fault Should Be Reported    sshd down    head    6 s    listens on port=22",
    "Work Should Survive    lossy + frozen    head + worker-2    3 s    tasks    p50 at most 1 s    percent=30",
    "Submit Job    ${KNOWN ONLY IN A RUN}",
]


def said_of(suite: Path) -> str:
    done = dry_run(suite.name, "--output", "none", "--log", "none", "--report", "none", cwd=suite.parent)
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def output(tmp_path_factory: pytest.TempPathFactory) -> str:
    directory = tmp_path_factory.mktemp("dry")
    suite = directory / "lines.robot"
    lines = [*MISTAKES, *RIGHT]
    suite.write_text("\n".join([*HEAD, *(f"Line {n}\n    {line}" for n, line in enumerate(lines))]) + "\n")
    return said_of(suite)


@pytest.mark.parametrize("line", MISTAKES)
def test_a_mistake_has_its_place_and_the_nearest_right_word(line: str, output: str) -> None:
    row = len(HEAD) + 2 * list(MISTAKES).index(line) + 2
    (found,) = [part for part in output.split("lines.robot:")[1:] if part.startswith(f"{row}: ")]
    assert MISTAKES[line] in found


def test_what_is_right_passes(output: str) -> None:
    assert f"{len(MISTAKES) + len(RIGHT)} tests, {len(RIGHT)} passed, {len(MISTAKES)} failed" in output


def test_every_bad_row_of_a_table_is_named(tmp_path: Path) -> None:
    suite = tmp_path / "table.robot"
    rows = ["    [Template]    Inject Fault", "    # FAULT    TARGET", "    frozn    head", "    frozen    hed"]
    suite.write_text("\n".join([*HEAD, "Table", *rows]) + "\n")
    found = said_of(suite)
    assert "table.robot:7: kind: unknown fault 'frozn'; did you mean 'frozen'?" in found
    assert "table.robot:8: target: unknown target 'hed'; did you mean 'head'?" in found


def test_a_mistake_in_the_setup_of_a_suite_has_its_place(tmp_path: Path) -> None:
    suite = tmp_path / "setup.robot"
    suite.write_text(
        "\n".join([*HEAD[:2], "Suite Setup    Bring The Lap Up", HEAD[2], "Test", "    Stop The Head"]) + "\n"
    )
    assert "setup.robot:3: No keyword with name 'Bring The Lap Up' found." in said_of(suite)


def test_a_mistake_inside_a_keyword_has_the_place_of_that_keyword(tmp_path: Path) -> None:
    suite = tmp_path / "own.robot"
    own = ["Test", "    Own Word", "*** Keywords ***", "Own Word", "    Node Should Be    head    asleep"]
    suite.write_text("\n".join([*HEAD, *own]) + "\n")
    assert "own.robot:8: state: unknown node state 'asleep'" in said_of(suite)


def test_a_dry_run_removes_the_files_of_a_manifest(tmp_path: Path) -> None:
    (temporary := tmp_path / "tmp").mkdir()
    (tmp_path / "job.robot").write_text("\n".join([*HEAD, "Test", "    Submit Job    sums/ray-job.yaml"]) + "\n")
    done = run_robot_forked("--dryrun", "job.robot", cwd=tmp_path, TMPDIR=str(temporary))
    assert done.returncode == 0, done.stdout
    assert not list(temporary.iterdir())
