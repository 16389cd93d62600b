"""What SAGE's own command line calls otherwise works here too, and is in no help."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from sage_cluster import ConfigManager
from sage_cluster.cli.setup_ssh import _ensure_public_key
from sage_cluster.errors import SshError
from tests.support.cluster_command import call, unreachable_cluster


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return unreachable_cluster(tmp_path)


@pytest.mark.parametrize(
    "words",
    [
        ["worker", "add", "127.0.0.3"],
        ["worker", "remove", "127.0.0.2:1"],
        ["head", "logs"],
        ["worker", "logs", "127.0.0.2"],
        ["start", "--force"],
        ["start", "--skip-ssh-check"],
        ["head", "logs", "-n", "5"],
        ["worker", "stop", "-f"],
    ],
    ids=" ".join,
)
def test_an_operation_reaches_for_the_node(words: list[str], path: Path) -> None:
    result = call("--config", path, *words)
    assert result.exit_code == 1
    assert "refused" in result.output


def test_workers_are_written_into_the_file_and_out_of_it(path: Path) -> None:
    before = path.read_text()
    assert "added" in call("--config", path, "config", "add-worker", "new:2222").stdout
    assert ("new", 2222) in ConfigManager(path).get_workers_ssh_hosts()
    assert "is there already" in call("--config", path, "config", "add-worker", "new:2222").stdout
    assert "removed" in call("--config", path, "config", "remove-worker", "new:2222").stdout
    assert path.read_text() == before


def test_the_file_is_shown(path: Path) -> None:
    assert "127.0.0.1" in call("--config", path, "config", "show").stdout
    assert "temp_dir" in call("--config", path, "worker", "config").stdout
    assert call("head", "version").stdout == call("worker", "version").stdout == call("--version").stdout


@pytest.mark.parametrize("group", [[], ["worker"], ["config"], ["head"]], ids=" ".join)
def test_no_help_shows_them(group: list[str]) -> None:
    shown = call(*group, "--help").stdout.partition("Commands:")[2]
    assert not {"add", "remove", "exec", "create", "show", "add-worker", "version"} & {
        line.split()[0] for line in shown.splitlines() if line.strip()
    }


def test_a_former_key_of_the_file_is_read_and_changed(path: Path) -> None:
    path.write_text(f"{path.read_text()}\nrecovery: {{beat: 7}}\n")
    assert ConfigManager(path).load().recovery.heartbeat_interval == 7
    ConfigManager(path).set("recovery.heartbeat_interval", 8)
    assert path.read_text().endswith("\nrecovery: {beat: 8}\n")


@pytest.mark.parametrize(
    ("line", "alternative"),
    [("start -f", "restart"), ("head start --force", "head restart"), ("start --ssh-password hunter2", "setup-ssh")],
)
def test_an_ignored_option_names_the_alternative(line, alternative, path):
    result = call("--config", path, *line.split())
    assert f"'sage-cluster {alternative}'" in result.stderr
    assert "refused" in result.output
    assert "hunter2" not in result.output


def test_a_forced_init_keeps_every_old_file(path):
    before = path.read_text()
    for flag in ("--force", "-f"):
        assert call("config", "init", flag, "-c", path).exit_code == 0
    assert Path(f"{path}.1.bak").read_text() == before
    assert ConfigManager(path).load().head.host == "localhost"


def test_setup_ssh_derives_a_missing_public_key(tmp_path):
    key, public = tmp_path / "team.pem", tmp_path / "team.pem.pub"
    subprocess.run(["ssh-keygen", "-q", "-t", "ecdsa", "-m", "PEM", "-N", "", "-f", key], check=True)
    expected = public.read_text().split()[:2]
    public.unlink()
    assert _ensure_public_key(key).read_text().split() == expected
    public.unlink()
    key.write_text("no key")
    with pytest.raises(SshError, match="ssh-keygen -y"):
        _ensure_public_key(key)


@pytest.mark.parametrize("module", ["sage_cluster.cli", "sage_lab.cli.main", "sage_test.running.cli"])
def test_off_linux_there_is_one_message(module):
    program = f"import sys; sys.platform = 'darwin'; sys.modules['resource'] = None; import {module}"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    (message,) = done.stderr.splitlines()
    assert message.startswith("Linux is required")
    assert done.returncode == 1
