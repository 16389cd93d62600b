"""`sage-test try` writes a suite that says what was typed, and refuses mistakes before any lab is made."""

from __future__ import annotations

import json
import os
import shlex

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st
from robot import running
from robot.variables import Variables

from sage_harness.vocabulary.cell import escape_robot_cell
from sage_test.running import run
from sage_test.running.cli import main, try_application
from tests.support.robot_runs import run_module


@pytest.fixture
def tried(tmp_path, monkeypatch):
    """Calls the command in a project, without running its suite."""
    (tmp_path / "job.py").write_text("")
    (tmp_path / "serve.yaml").write_text("applications: [{import_path: 'job:app'}]")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SAGE_LAB", "never-up")
    monkeypatch.setenv("SAGE_LAB_RAY", "")
    monkeypatch.setattr(run, "run_suites", lambda *_: 0)
    monkeypatch.setattr(try_application, "_print_findings_and_exit", lambda *_: None)
    return lambda words: CliRunner().invoke(main, ["try", *shlex.split(words)])


@pytest.mark.slow
def test_a_command_line_becomes_a_suite_that_passes_lint(tried, tmp_path):
    words = "--working-dir . -r 'ray[data]' --fault 'Power Cut' --fault 'rolling restart' --workers 3 --save r/a.robot"
    done = tried(f"{words} -- python job.py --out=$SHARED_DIR/x 'a b' '$HOME'")
    assert done.exit_code == 0, done.output
    suite = running.TestSuite.from_file_system(tmp_path / "r/a.robot")
    rows = [test.body[0].args for test in suite.tests]
    assert rows == [("power cut", "each component", "4 s"), ("rolling restart", "all workers", "0 s")]
    command = """python job.py --out\\="$SHARED_DIR"/x 'a b' '$HOME'"""
    assert suite.resource.keywords[0].body[-1].args == (command, "working_dir=.", "requirements=ray[data]")
    assert "${WORKER COUNT}     3" in (tmp_path / "r/a.robot").read_text()
    assert run_module("robocop", "format", "--check", "--no-cache", "r", cwd=tmp_path).returncode == 0


@pytest.mark.parametrize("application", ["job.py", "serve.yaml"])
def test_a_secret_must_be_set_and_stays_out_of_the_suite(tried, tmp_path, monkeypatch, application):
    words = application + " --env 'API_KEY={{env.SHOP_KEY}}' --save saved.robot"
    monkeypatch.delenv("SHOP_KEY", raising=False)
    done = tried(words)
    assert (done.exit_code, "SHOP_KEY, which is unset" in done.output) == (2, True), done.output
    monkeypatch.setenv("SHOP_KEY", "made-up-7351")
    assert tried(words).exit_code == 0
    assert "environment='API_KEY={{env.SHOP_KEY}}'" in (tmp_path / "saved.robot").read_text()


def test_each_fault_gets_the_moment_and_the_repetitions(tried, tmp_path):
    done = tried("""job.py --fault frozen --fault 'no fault' --when "log says 'epoch 4'" --times 3 --save a.robot""")
    assert done.exit_code == 0, done.output
    cells = [test.body[0].args[3:] for test in running.TestSuite.from_file_system(tmp_path / "a.robot").tests]
    assert cells == [("when=log says 'epoch 4'", "times=3"), ()]


@pytest.mark.parametrize(("options", "may_skip"), [("", True), ("--fault 'power cut'", False)])
@pytest.mark.slow
def test_only_a_fault_that_nobody_named_may_be_skipped(tried, tmp_path, options, may_skip):
    assert tried(f"job.py {options} --save a.robot").exit_code == 0
    tags = running.TestSuite.from_file_system(tmp_path / "a.robot").tests[0].tags
    assert ("may-skip:power-cut" in tags, "may-skip:raylet-killed" in tags) == (may_skip, False)
    assert run_module("robocop", "format", "--check", "--no-cache", "a.robot", cwd=tmp_path).returncode == 0


def test_a_service_gets_promises_and_its_replicas_as_targets(tried, tmp_path):
    assert tried("serve.yaml --ask 'GET /a?b=1' --expect 42").exit_code == 0
    suite = running.TestSuite.from_file_system(tmp_path / "results/try/try.robot")
    assert len(suite.tests) == 8
    assert all(test.name.startswith("Service Survives") for test in suite.tests)
    assert suite.tests[1].body[0].args[1:4] == ("each component", "0 s", "answer at least 95 %")
    assert ("head.num_cpus", "0") in [step.args for step in suite.resource.keywords[0].body]


@pytest.mark.parametrize("options", ["", "--fault 'cpu hog' --fault frozen --target worker-1"])
def test_no_default_fault_outranks_rays_workers_or_ends_near_the_stall_limit(tried, tmp_path, options):
    assert tried(f"serve.yaml {options}").exit_code == 0
    suite = running.TestSuite.from_file_system(tmp_path / "results/try/try.robot")
    rows = {test.body[0].args[0]: test.body[0].args[2:] for test in suite.tests}
    assert "niceness=15" in rows["cpu hog"]
    assert (rows["frozen"][0], rows["frozen"][-1]) == ("8 s", "stall at most 5 s")


@pytest.mark.parametrize(
    ("words", "cells"), [("serve.yaml", ["notice=30"]), ("serve.yaml --notice 5", ["notice=5.0"]), ("job.py", [])]
)
def test_a_services_default_notice_lets_serve_move_a_replica_before_it_stops_one(tried, tmp_path, words, cells):
    assert tried(words).exit_code == 0
    suite = running.TestSuite.from_file_system(tmp_path / "results/try/try.robot")
    assert [cell for test in suite.tests for cell in test.body[0].args if cell.startswith("notice=")] == cells


SHOP = "orders/serve.yaml --requests requests.csv --dependency 'postgresql init=orders/schema.sql'"


def test_a_dependency_and_an_upgrade_get_rows(tried, tmp_path):
    done = tried(f"{SHOP} --upgrade orders/v2.yaml")
    assert done.exit_code == 0, done.output
    rows = [test.body[0].args for test in running.TestSuite.from_file_system(tmp_path / "results/try/try.robot").tests]
    assert ("dependency killed", "dependency postgresql", "5 s", "lose no write", "show no duplicate") in rows
    assert ("power cut", "dependency postgresql", "5 s", "show no duplicate") in rows  # containers cannot show a loss
    assert (rows[-1][0], rows[-1][-1]) == ("no fault", "upgrade=orders/v2.yaml")


@pytest.mark.slow
def test_explore_saves_its_finding_as_a_suite(tried, tmp_path, monkeypatch):
    row = ["frozen", "dependency postgresql", "3 s", "lose no write"]

    def find_row(directory, *_):
        (directory / "search.json").write_text(json.dumps({"found": row}))
        return 0

    monkeypatch.setattr(run, "run_suites", find_row)
    done = CliRunner().invoke(main, shlex.split(f"explore {SHOP} --seed 0 --fault frozen --save a.robot"))
    assert done.exit_code == 0, done.output
    assert "seed=0    faults=frozen" in (tmp_path / "results/explore/try.robot").read_text()
    assert list(running.TestSuite.from_file_system(tmp_path / "a.robot").tests[0].body[0].args) == row
    assert CliRunner().invoke(main, ["check", "a.robot", "results/explore/try.robot"]).exit_code == 0


def test_explore_refuses_an_applications_options_without_one(tried):
    assert "--ask needs an APPLICATION" in CliRunner().invoke(main, ["explore", "--ask", "/"]).output


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("serve.yaml --ask /a --ask /b", "--ask is given twice"),
        ("serve.yaml --dependency 'redis port=7000 port=7001'", "'port' is given twice"),
        ("serve.yaml --dependency 'redis prot=7000'", "did you mean 'port'?"),
        ("serve.yaml --fault 'dependency killed'", "--dependency"),
        ("serve.yaml --header 'Authorization: abc'", "would appear in logs"),
        ("serve.yaml --upgrade v9.yaml", "does not exist"),
        ("jbo.py", "did you mean 'job.py'?"),
        ("job.py --fault 'power cutt'", "did you mean 'power cut'?"),
        ("job.py --should 'same outptu'", "did you mean 'same output'?"),
        ("job.py --header 'A: b'", "--header does not apply to a job"),
        ("job.py --ask /", "--ask does not apply to a job"),
        ("job.py -r absent.txt", "the requirements file 'absent.txt' does not exist"),
        ("job.py -r ray==2.9.0", "to ignore that requirement, set SAGE_LAB_RAY="),
        ("job.py --timeout soon", "invalid duration"),
        ("job.py --fault frozen --notice 3", "--notice applies to"),
        ("job.py --when soon", "unknown moment"),
        ("job.py --when 'worker-1 is starting'", "needs a cluster operation"),
        ("job.py --fault 'no fault' --when 3s", "--when does not apply"),
        ("job.py --fault 'lost for good' --times 2", "cannot be repeated; leave --times out"),
        ("serve.yaml --times 2", "--times does not apply to a service"),
        ("job.py --mount absent", "the mount 'absent' does not exist"),
        ("job.py --mount job.py:../a", "cannot be mounted there"),
        ("serve.yaml --should 'search answers within 1 s'", "is named 'search'"),
        ("job.py --save job.py", "exists already"),
    ],
)
def test_a_mistake_is_wrong_usage(tried, tmp_path, words, problem):
    done = tried(words)
    assert done.exit_code == 2
    assert problem in done.output
    assert not (tmp_path / "results").exists()


@settings(derandomize=True, max_examples=150, deadline=None)
@given(st.text(" \t\n\u00a0\\$@&%{}#.=an雷", min_size=1, max_size=8))
def test_robot_reads_a_cell_back_as_it_was_typed(text):
    suite = running.TestSuite.from_string(f"*** Test Cases ***\nA\n    Log    {escape_robot_cell(text)}\n")
    variables = Variables()
    variables["${SPACE}"] = " "
    assert variables.replace_list(suite.tests[0].body[0].args) == [text]


@pytest.mark.parametrize(
    ("pin", "release"), [("ray[data]==2.49.1", "2.49.1"), ("ray~=2.50.0", "2.50.0"), ("ray>2", "")]
)
def test_the_lab_gets_the_ray_of_the_project(tried, tmp_path, pin, release):
    (tmp_path / "requirements.txt").write_text(pin)
    assert (tried("job.py").exit_code, os.environ["SAGE_LAB_RAY"]) == (0, release)


@pytest.mark.parametrize(
    "options", ["--should 'lose no write'", "--fault 'power cut' --target 'dependency postgresql'"]
)
def test_a_chosen_power_cut_or_promise_about_writes_is_kept(tried, tmp_path, options):
    assert tried(f"{SHOP} {options}").exit_code == 0
    assert (
        "power cut    dependency postgresql    5 s    lose no write" in (tmp_path / "results/try/try.robot").read_text()
    )


def test_a_read_by_id_promises_nothing_about_duplicates(tried, tmp_path):
    done = tried("orders/serve.yaml --ask 'POST /' --body '{{unique}}' --read-back '/orders/{{response.id}}'")
    assert done.exit_code == 0, done.output
    suite = (tmp_path / "results/try/try.robot").read_text()
    assert "lose no write" in suite
    assert "duplicate no write" not in suite


def test_large_files_need_a_mount_before_any_lab_is_made(tried, tmp_path, monkeypatch):
    monkeypatch.setattr("sage_cluster.deployment.archive.MAX_ARCHIVE_BYTES", 50_000)
    (tmp_path / "model [1].bin").write_bytes(os.urandom(60_000))
    done = tried("serve.yaml")
    assert (done.exit_code, "needs in --mount" in done.output) == (2, True)
    assert tried("serve.yaml --mount 'model [1].bin'").exit_code == 0


def test_a_doubtful_file_is_refused_before_any_lab_is_made(tried, tmp_path):
    (tmp_path / "first_pass [1]_pass.csv").touch()
    done = tried("serve.yaml")
    (line,) = [line for line in done.output.splitlines() if line.startswith("!")]
    assert done.exit_code == 2
    (tmp_path / ".rayignore").write_text(line)
    assert [tried("serve.yaml").exit_code for _ in range(2)] == [0, 0]  # the second run meets the first one's results


def test_the_faults_that_were_not_tried_are_named(tried, monkeypatch):
    summaries = []
    monkeypatch.setattr(try_application, "_print_findings_and_exit", lambda *arguments: summaries.append(arguments[2]))
    for words in ("job.py", "serve.yaml"):
        tried(words)
    assert summaries == ["lost for good", "lost for good, head lost"]


def test_the_release_of_another_lab_is_left_to_the_run(tried, monkeypatch):
    monkeypatch.setattr(try_application, "_will_build_default_lab", lambda: False)
    assert tried("job.py -r ray==2.9.0").exit_code == 0


@pytest.mark.parametrize(("project", "lock", "status"), [(">=3.99", ">=3", 2), (">=3", ">=3.99", 2), (">=3", ">=3", 0)])
def test_a_project_for_another_python_is_refused_before_a_lab_is_made(tried, tmp_path, project, lock, status):
    (tmp_path / "pyproject.toml").write_text(
        f'[project]\nname = "a"\nversion = "1"\nrequires-python = "{project}"\ndependencies = ["six"]'
    )
    (tmp_path / "uv.lock").write_text(
        f'version = 1\nrequires-python = "{lock}"\n[[package]]\nname = "six"\nversion = "1"'
    )
    done = tried("job.py")
    assert (done.exit_code, "requires Python >=3.99" in done.output) == (status, bool(status)), done.output


@pytest.mark.parametrize(("required", "releases"), [("==2.55.1", ["", "2.55.1"]), ("==2.6.3", [""])])
def test_it_starts_again_with_the_ray_that_a_dependency_requires(tried, tmp_path, monkeypatch, required, releases):
    (tmp_path / "needs_ray.py").write_text(
        "from packaging.specifiers import SpecifierSet\n"
        "from sage_apps.staging import packages\n"
        f"def install(): raise packages.make_other_release_error(SpecifierSet('{required}'), '2.61.0')"
    )
    suite, seen = running.TestSuite("Try"), []
    suite.resource.imports.library(str(tmp_path / "needs_ray.py"))
    suite.tests.create("Row").body.create_keyword("Install")

    def run_suite(directory, *_):
        seen.append(os.environ["SAGE_LAB_RAY"])
        return suite.run(outputdir=str(directory), console="none").return_code

    monkeypatch.setattr(run, "run_suites", run_suite)
    done = tried("job.py")
    assert (done.exit_code, seen) == (0, releases), done.output
