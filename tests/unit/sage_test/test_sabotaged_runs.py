"""Only a run that ended whole is green, in every output, and a broken one keeps the failures that it has seen."""

import json
import random
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from robot.api import ExecutionResult

from sage_results.recording.run import Run
from sage_test.running.cli.sign_off import verdict
from tests.support.pages import Page
from tests.support.robot_runs import environ, run_module, run_robot_forked

pytestmark = pytest.mark.slow
SAGE_TEST = "sage_test.running.cli"
LIBRARY = "*** Settings ***\nLibrary    SageLibrary\n"
SABOTEUR = """
import contextlib, os

class Saboteur:
    def __init__(self, kind, moment):
        self.kind, self.events_left = kind, int(moment)

    def count(self, *_):
        self.events_left -= 1
        if self.events_left == 0:
            getattr(self, self.kind)()

    start_test = start_keyword = end_keyword = count

    def end_test(self, data, result):
        if "a real finding" in result.message:
            with open("seen", "a") as file:
                print(result.name, file=file)
        self.count()

    def kill(self):
        os.kill(os.getpid(), 9)

    def listener(self):
        raise RuntimeError("the listener broke")

    def crash(self):
        from robot.output import LOGGER
        LOGGER._output_file.logger._writer.output.close()

    def disk(self):
        with open("disk/filler", "wb", buffering=0) as file, contextlib.suppress(OSError):
            while True:
                file.write(b"x" * 4096)
"""
TABLE = f"""{LIBRARY}Library    DataDriver    rows.csv    dialect=excel    encoding=utf_8
Test Template    Should Hold
*** Test Cases ***
Row ${{value}}    sample
*** Keywords ***
Should Hold
    [Arguments]    ${{value}}
    Log    ${{value}}
"""
TESTS_PER_SUITE, EVENTS_PER_TEST = 4, 6


def write_suites(directory, failing=()):
    """Write three suites: one with the library, one without it, and a table."""
    (directory / "suites").mkdir(exist_ok=True)
    for name, settings in {"a": LIBRARY, "b": "*** Settings ***\n"}.items():
        lines = [f"{settings}Test Teardown    Log    ${{{{'x' * 5000}}}}", "*** Test Cases ***"]
        for test in (f"{name}{number}" for number in range(TESTS_PER_SUITE)):
            lines += [test, "    Fail    a real finding" if test in failing else "    No Operation"]
        (directory / f"suites/{name}.robot").write_text("\n".join(lines))
    (directory / "suites/table.robot").write_text(TABLE)
    (directory / "suites/rows.csv").write_text("*** Test Cases ***,${value}\n一,1\n二,2\n", encoding="utf-8")


def damage_file(directory, rng):
    name, old, new = rng.choice(
        [
            ("b.robot", b"Test Cases", b"Test Csaes"),
            ("a.robot", b"Test Teardown", b"Test Taerdown"),
            ("rows.csv", b",2\n", b",2\n\n"),
            ("rows.csv", "二".encode(), "二".encode("gbk")),
        ]
    )
    path = directory / "suites" / name
    path.write_bytes(path.read_bytes().replace(old, new))


def run_robot(directory, *options):
    return run_robot_forked("--outputdir", "results", "--xunit", "junit.xml", *options, "suites", cwd=directory)


def run_on_small_disk(directory, command):
    """Run a command whose results/ is on a file system of its own, and keep those results."""
    script = (
        "mkdir disk && mount -t tmpfs -o size=4m tmpfs disk && mv results disk && ln -s disk/results results || exit 99"
        f"\n{shlex.join(command)}; status=$?\nrm results && cp -r disk/results results && exit $status"
    )
    unshare = ["unshare", "--map-root-user", "--mount", "sh", "-c", script]
    done = subprocess.run(unshare, cwd=directory, env=environ(), capture_output=True, text=True, check=False)
    assert done.returncode != 99, done.stderr
    return done


def read_summary(results):
    CliRunner().invoke(verdict, [f"{results}/output.xml", f"--json={results.parent}/summary.json"])
    return json.loads((results.parent / "summary.json").read_text())


def list_green_outputs(results, earlier_history=""):
    """Return the outputs that say that the run passed."""
    is_green = {"verdict": read_summary(results)["verdict"] == "passed"}
    if (results / "run.html").exists():
        is_green["page"] = "<title>passed" in (results / "run.html").read_text()
    summaries = {"history": (results / "history.jsonl").read_text().removeprefix(earlier_history)}
    if (results / "recordings.json").exists():
        summaries["recordings"] = (results / "recordings.json").read_text()
    for name, text in summaries.items():
        is_green[name] = text.endswith("}\n") and json.loads(text)["passed"] == json.loads(text)["tests"]
    if (results / "report.html").exists():
        is_green["report"] = ExecutionResult(results / "output.xml").suite.passed
    return [name for name in is_green if is_green[name]]


@pytest.fixture
def earlier_pass(tmp_path):
    """The history of a run that passed in the same directory."""
    write_suites(tmp_path)
    (tmp_path / "Saboteur.py").write_text(SABOTEUR)
    (tmp_path / "seen").touch()
    assert run_robot(tmp_path).returncode == 0
    return (tmp_path / "results/history.jsonl").read_text()


SEEDS = [0, 1, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(2, 12))]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["kill", "crash", "disk", "listener", "file"])
def test_no_output_is_green_and_no_failure_is_lost(tmp_path, earlier_pass, kind, seed):
    rng, results = random.Random(f"{kind} {seed}"), tmp_path / "results"
    last_green = (results / "last-green.json").read_text()
    write_suites(tmp_path, rng.sample(["a0", "a2", "a3", "b1"], 2 * (seed % 2)))
    options = ["--listener", f"Saboteur.py:{kind}:{rng.randint(1, 2 * TESTS_PER_SUITE * EVENTS_PER_TEST)}"]
    if kind == "file":
        damage_file(tmp_path, rng)
        options[1] = "Saboteur.py:none:0"
    (tmp_path / "options").write_text(" ".join(options))
    command = [*rng.choice([["robot"], [SAGE_TEST, "run"]]), "--outputdir", "results", "--argumentfile", "options"]
    if kind == "disk":
        done = run_on_small_disk(tmp_path, [sys.executable, "-m", *command, "suites"])
    else:
        done = run_module(*command, "suites", cwd=tmp_path)

    assert done.returncode not in ({0} if command[0] == "robot" else {0, 2}), done.stdout + done.stderr
    assert "PASSED" not in done.stdout
    assert list_green_outputs(results, earlier_pass) == []
    assert (results / "last-green.json").read_text() == last_green
    failed = {test["name"].rpartition(".")[2] for test in read_summary(results)["tests"] if test["outcome"] == "failed"}
    assert set((tmp_path / "seen").read_text().split()) <= failed
    assert seed % 2 or not failed, "the sabotage is no failure of the cluster"


def test_an_undisturbed_run_is_green_everywhere(tmp_path, earlier_pass):
    with (tmp_path / "suites/a.robot").open("a") as suite:
        suite.write("\nLogs An Error\n    Log    only a message    ERROR\n")
    done = run_module(SAGE_TEST, "run", "--outputdir", "results", "suites", cwd=tmp_path)
    assert (done.returncode, done.stdout.count("11 passed")) == (0, 2), done.stdout
    assert list_green_outputs(tmp_path / "results", earlier_pass) == [
        *("verdict", "page", "history", "recordings", "report")
    ]
    assert len(Run.read(tmp_path / "results").tests) == 11


def test_plain_robot_and_its_junit_file_show_an_unread_suite(tmp_path, earlier_pass):
    (tmp_path / "suites/c.robot").write_text("*** Test Csaes ***\nLost\n    Fail\n")
    assert run_robot(tmp_path).returncode == 1
    for name in ("junit.xml", "run.html"):
        assert "Test Csaes" in (tmp_path / "results" / name).read_text()
    done = run_module(SAGE_TEST, "rerun", "results", cwd=tmp_path)
    assert (done.returncode, "c.robot" in done.stdout) == (4, True), done.stderr


@pytest.mark.parametrize(
    "suite",
    [
        f"{LIBRARY}Suite Teardown    Fail    a real finding\n*** Test Cases ***\nHolds\n    No Operation",
        "*** Test Cases ***\nHas No Library\n    Fail    a real finding",
        f"{LIBRARY}*** Test Cases ***\nBreaks\n    Fail    a real finding ${{{{chr(0xD800)}}}}",
        "*** Test Cases ***\nImports Late\n    Import Library    SageLibrary\n    Fail    a real finding",
    ],
    ids=["suite teardown", "no library", "surrogate", "late import"],
)
@pytest.mark.parametrize("name", ["0", "z"], ids=["first", "last"])
def test_the_page_has_a_failure_that_the_library_did_not_record(tmp_path, earlier_pass, suite, name):
    (tmp_path / f"suites/{name}.robot").write_text(suite)
    run_robot(tmp_path)
    assert list_green_outputs(tmp_path / "results", earlier_pass) == []
    assert "a real finding" in Page((tmp_path / "results/run.html").read_text()).text


def test_a_run_that_cannot_begin_leaves_the_last_results_apart(tmp_path, earlier_pass):
    (tmp_path / "broken.robot").write_text("*** Test Csaes ***\n")
    for _ in range(2):
        done = run_module(SAGE_TEST, "run", "--outputdir", "results", "broken.robot", cwd=tmp_path)
        assert (done.returncode, "results/.earlier" in done.stderr) == (2, True)
    assert CliRunner().invoke(verdict, [f"{tmp_path}/results/output.xml"]).exit_code == 2
    assert not list((tmp_path / "results").glob("*.html"))
    assert CliRunner().invoke(verdict, [f"{tmp_path}/results/.earlier/output.xml"]).exit_code == 0


@pytest.mark.parametrize("command", [[SAGE_TEST, "run"], ["pabot.pabot", "--no-pabotlib"]], ids=["ours", "pabot"])
def test_a_killed_process_of_a_parallel_run_is_not_left_out(tmp_path, command):
    write_suites(tmp_path)
    (tmp_path / "suites/table.robot").write_text(
        f"{LIBRARY}*** Test Cases ***\nHolds\n    No Operation\nIs Killed\n    Evaluate    os.kill(os.getpid(), 9)"
    )
    path = {"PATH": f"{Path(sys.executable).parent}:{environ()['PATH']}"}
    run_module(*command, "--processes", "2", "--outputdir", "results", "suites", cwd=tmp_path, **path)
    summary = read_summary(tmp_path / "results")
    assert (summary["verdict"], summary["counts"]) == ("inconclusive", {"passed": 9, "inconclusive": 1})
    assert "<title>inconclusive" in (tmp_path / "results/run.html").read_text()


def test_pabot_with_argument_files_has_one_page_and_no_secret(tmp_path):
    write_suites(tmp_path)
    (tmp_path / "options").write_text("--variable A:1")
    options = ["--no-pabotlib", "--argumentfile1", "options", "--argumentfile2", "options", "--outputdir", "results"]
    options += ["--variable", "API_KEY:marked-secret"]
    path = {"PATH": f"{Path(sys.executable).parent}:{environ()['PATH']}"}
    assert run_module("pabot.pabot", *options, "suites/a.robot", cwd=tmp_path, **path).returncode == 0
    assert "8 passed" in Page((tmp_path / "results/run.html").read_text()).text
    assert not [path for path in (tmp_path / "results").rglob("*.*") if b"marked-secret" in path.read_bytes()]


def test_a_merge_passes_only_with_every_shard_whole(tmp_path):
    write_suites(tmp_path)
    for shard in "12":
        run_module(SAGE_TEST, "run", "--shard", f"{shard}/2", "--outputdir", shard, "suites", cwd=tmp_path)

    def merge(*shards):
        done = run_module(SAGE_TEST, "merge", *shards, cwd=tmp_path)
        return done.returncode, done.stdout + done.stderr

    assert merge("1", "2")[0] == 0
    status, text = merge("1")
    assert (status, "shard 2/2 are missing" in text) == (4, True)
    (tmp_path / "2/run.json").write_text('{"suite": ')
    assert merge("1", "2")[0] == 0
    done = run_module(SAGE_TEST, "rerun", "2", cwd=tmp_path)
    assert (done.returncode, "run.json is not a complete recording" in done.stderr) == (2, True)
