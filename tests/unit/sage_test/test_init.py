"""`sage-test init`."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from sage_test.project import WORKBOOK_PATH, render_project_files
from sage_test.running.cli import main
from SageLibrary.sign_off_lists import read_known_failures
from tests.support.programs import make_program


def init(directory):
    return CliRunner().invoke(main, ["init", str(directory)])


@pytest.mark.slow
def test_the_suites_of_a_new_project_use_known_keywords(tmp_path):
    assert init(tmp_path / "new").exit_code == 0
    check = [sys.executable, "-m", "sage_test.running.cli", "check", "robot"]
    done = subprocess.run(check, cwd=tmp_path / "new", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert not list(tmp_path.rglob("*.resource"))
    assert tomllib.loads((tmp_path / "new/robot.toml").read_text())["paths"] == ["robot"]
    assert yaml.safe_load((tmp_path / "new/.github/workflows/cluster.yml").read_text())["jobs"]


def test_the_workflow_skips_forks_and_leaves_a_runner_clean(tmp_path):
    init(tmp_path)
    job = yaml.safe_load((tmp_path / ".github/workflows/cluster.yml").read_text())["jobs"]["suites"]
    assert "head.repo.full_name == github.repository" in job["if"]
    assert "github.ref" in job["concurrency"]["group"], "GitHub cancels a waiting job of the same group"
    assert [step.get("if") for step in job["steps"] if "sage-lab sweep" in step.get("run", "")] == [None, "always()"]
    assert "secrets.SAGE_CLUSTER_LAB" in str(job["steps"])


def test_a_checkout_of_sage_gets_a_job_for_its_own_managers(tmp_path):
    (tmp_path / "packages/sage-cli/src/sage/cli").mkdir(parents=True)
    assert "SAGE_SOURCE=. " in init(tmp_path).output
    job = yaml.safe_load((tmp_path / ".github/workflows/cluster.yml").read_text())["jobs"]["suites"]
    (command,) = [step["run"] for step in job["steps"] if "sage-test run" in step.get("run", "")]
    assert command.startswith("sudo SAGE_SOURCE=. ")
    assert "--managers sage --known-failures sage " in command
    assert read_known_failures(str(tmp_path / "resources/known-failures/sage.csv"))
    assert not (tmp_path / "robot").exists()


def test_nothing_is_overwritten_also_not_through_a_link(tmp_path):
    (tmp_path / ".gitignore").write_text("mine\n")
    (tmp_path / "Vagrantfile").symlink_to(tmp_path / "elsewhere")
    done = init(tmp_path)
    assert done.exit_code == 0
    assert (tmp_path / ".gitignore").read_text() == "mine\n/results/\n"
    assert not (tmp_path / "elsewhere").exists()
    assert (done.output.count("kept "), done.output.count("wrote ")) == (
        1,
        len([*render_project_files(), WORKBOOK_PATH]) - 2,
    )


def test_a_file_in_the_way_is_named(tmp_path):
    (tmp_path / "robot").touch()
    done = init(tmp_path)
    assert done.exit_code == 1
    assert f"{tmp_path}/robot" in done.output


@pytest.mark.parametrize("has_runc", [False, True])
def test_the_workflow_installs_runc_only_where_docker_has_not_brought_it(tmp_path, has_runc):
    init(tmp_path / "new")
    workflow = yaml.safe_load((tmp_path / "new/.github/workflows/cluster.yml").read_text())
    (script,) = (step["run"] for step in workflow["jobs"]["suites"]["steps"] if step.get("name") == "Install")
    for name in ("python3", ".venv/bin/pip", *(["runc"] if has_runc else [])):
        make_program(tmp_path / name)
    make_program(tmp_path / "sudo", '#!/bin/sh\necho "$@"\n')
    environment = {"PATH": str(tmp_path), "SOURCE": "a.whl"}
    output = subprocess.check_output(["/bin/bash", "-ec", script], cwd=tmp_path, env=environment, text=True)
    (installed,) = (line.split() for line in output.splitlines() if line.startswith("apt-get install"))
    assert "openssh-server" not in installed
    assert "tini" in installed
    assert ("runc" in installed) is not has_runc


@pytest.mark.parametrize(
    ("before", "after"), [(b"a", b"a\n/results/\n"), (b"a\r\n", b"a\r\n/results/\r\n"), (b"results\n", b"results\n")]
)
def test_the_results_are_ignored_once(tmp_path, before, after):
    (tmp_path / ".gitignore").write_bytes(before)
    assert [init(tmp_path).exit_code, init(tmp_path).exit_code] == [0, 0]
    assert (tmp_path / ".gitignore").read_bytes() == after


def test_a_project_with_an_application_gets_its_suite_and_workflow(tmp_path, monkeypatch):
    monkeypatch.delenv("SAGE_LAB_RAY", raising=False)
    (tmp_path / "job.py").write_text("import ray\nray.init()")
    (tmp_path / "shop.py").write_text("from ray import serve\napp = Shop.bind()")
    (tmp_path / "serve.yaml").write_text("applications: [{import_path: 'shop:app', route_prefix: /price}]")
    (tmp_path / "requirements.txt").write_text("ray==2.55.1")
    done = init(tmp_path)
    assert "also found: shop.py, job.py" in done.output
    suite = (tmp_path / "robot/application.robot").read_text()
    assert all(text in suite for text in ("Serve Application    serve.yaml", "ask=GET /price", "=requirements.txt"))
    steps = yaml.safe_load((tmp_path / ".github/workflows/cluster.yml").read_text())["jobs"]["suites"]["steps"]
    commands = " ".join(step.get("run", "") for step in steps)
    assert all(text in commands for text in ("SAGE_LAB_RAY=2.55.1 ", "run robot/application.robot", "_STEP_SUMMARY"))


def test_a_library_an_environment_and_tests_are_no_applications(tmp_path):
    for name in ("env/lib/a.py", "tests/a.py", "test_a.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("import ray\nray.init()")
    (tmp_path / "env/pyvenv.cfg").touch()
    (tmp_path / "tasks.py").write_text("import ray")
    assert init(tmp_path).exit_code == 0
    assert not (tmp_path / "robot/application.robot").exists()


def test_a_named_application_must_exist(tmp_path):
    done = CliRunner().invoke(main, ["init", str(tmp_path), "--application", "absent.py"])
    assert (done.exit_code, list(tmp_path.iterdir())) == (2, [])


@pytest.mark.slow
@pytest.mark.parametrize("application", ["", "import ray\nray.init()", "from ray import serve\napp = Shop.bind()"])
def test_a_new_project_passes_the_style_check_which_has_our_rules(tmp_path, application):
    (tmp_path / "app.py").write_text(application)
    init(tmp_path)
    check = [Path(sys.executable).with_name("robocop"), "check", "robot"]
    done = subprocess.run(check, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    (tmp_path / "robot/own.robot").write_text("*** Test Cases ***\nOwn\n    Inject Fault    power cut    worker-1\n")
    assert "LAB04" in subprocess.run(check, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
