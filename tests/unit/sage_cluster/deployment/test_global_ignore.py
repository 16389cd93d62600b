"""What a user's global ignore file keeps out of git stays out of an upload."""

import subprocess

import pytest

from sage_cluster.deployment.ignore_files import read_inherited_git_rules


@pytest.mark.parametrize("name", ["git/ignore", "my-ignore"])
def test_only_what_the_global_file_lists_is_ignored(tmp_path, monkeypatch, name):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "config"))
    (tmp_path / "git").mkdir()
    (tmp_path / name).write_text("*.private\n")
    (tmp_path / "config").write_text(f"[core]\nexcludesFile = {tmp_path / name}\n" if name == "my-ignore" else "")
    subprocess.run(["git", "init", "--quiet", str(root := tmp_path / "project")], check=True)
    rules = read_inherited_git_rules(root)
    assert rules.is_ignored(root / "notes.private", is_directory=False)
    assert not rules.is_ignored(root / "job.py", is_directory=False)
