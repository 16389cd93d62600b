"""`sage-test init`."""

import subprocess
import sys
import tomllib

import yaml
from click.testing import CliRunner

from sage_test.project import project_files
from sage_test.running.cli import main


def init(directory):
    return CliRunner().invoke(main, ["init", str(directory)])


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
    assert (done.output.count("kept "), done.output.count("wrote ")) == (2, len(project_files()) - 2)


def test_a_file_in_the_way_is_named(tmp_path):
    (tmp_path / "robot").touch()
    done = init(tmp_path)
    assert done.exit_code == 1
    assert f"{tmp_path}/robot" in done.output
