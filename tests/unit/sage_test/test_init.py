"""`sage-test init`."""

import subprocess
import sys
import tomllib

import pytest
import yaml
from click.testing import CliRunner

from sage_test.project import render_project_files
from sage_test.running.cli import main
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


def test_nothing_is_overwritten_also_not_through_a_link(tmp_path):
    (tmp_path / ".gitignore").write_text("mine\n")
    (tmp_path / "Vagrantfile").symlink_to(tmp_path / "elsewhere")
    done = init(tmp_path)
    assert done.exit_code == 0
    assert (tmp_path / ".gitignore").read_text() == "mine\n"
    assert not (tmp_path / "elsewhere").exists()
    assert (done.output.count("kept "), done.output.count("wrote ")) == (2, len(render_project_files()) - 2)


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
    installed = output.splitlines()[-1].split()
    assert "tini" in installed
    assert ("runc" in installed) is not has_runc
