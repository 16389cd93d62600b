"""Login scripts that take over, a new host name, a home without locks, and a limit that only a log shows."""

import errno
import fcntl
import os
from types import SimpleNamespace

import pytest

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.starting.limit_watch import LimitWatch, find_limit_error
from sage_cluster.on_node.system import environment
from sage_cluster.on_node.system.file_lock import lock_exclusively
from sage_cluster.on_node.system.login_shell import EnvironmentNotFoundError, login_environ
from sage_cluster.ssh.connection import CommandResult
from sage_cluster.ssh.proof import quote_output


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SHELL", "/bin/bash")
    login_environ.cache_clear()
    yield tmp_path
    login_environ.cache_clear()


@pytest.mark.parametrize("profile", ["exec sh", "exit", "echo open terminal failed >&2; exec false"])
def test_a_profile_that_takes_over_is_blamed(home, profile):
    (home / ".bash_profile").write_text(profile)
    with pytest.raises(EnvironmentNotFoundError, match="a login script kept setup_commands from running"):
        login_environ(("export A=1",))
    assert login_environ(()) == {}


def test_the_advised_profile_works_and_a_setup_command_is_blamed_for_its_own_exit(home):
    (home / ".bash_profile").write_text("case $- in *i*) exec sh;; esac")
    assert login_environ(("export A=1",))["A"] == "1"
    with pytest.raises(EnvironmentNotFoundError, match="a command of setup_commands failed: it ended"):
        login_environ(("exit 0", "export A=1"))


def test_a_bashrc_sets_only_what_precedes_its_guard(home):
    (home / ".bashrc").write_text("export A=1\ncase $- in *i*) ;; *) return;; esac\nexport SKIPPED=1\n")
    environ = login_environ(("source ~/.bashrc",))
    assert (environ["A"], "SKIPPED" in environ) == ("1", False)


def test_a_head_without_ray_is_told_its_own_keys(home, monkeypatch):
    monkeypatch.setattr(environment.shutil, "which", lambda *_, **__: None)
    with pytest.raises(EnvironmentNotFoundError, match=r"head\.conda_env.*'remote' apply only to workers"):
        environment.find_environment("", "", "", role="head")


def test_a_shell_that_read_the_request_is_not_quoted():
    assert "a-token" not in quote_output(CommandResult(127, "", "sh: request:9: not found\nsh: a-token: not found", 0))
    assert quote_output(CommandResult(1, "", "no such disk", 0)) == "no such disk"


@pytest.fixture
def become(tmp_path, monkeypatch):
    """Return a function that gives this process a host name and a network card."""
    (tmp_path / "net/eth0/device").mkdir(parents=True)
    monkeypatch.setattr(state_files, "LINKS_DIRECTORY", str(tmp_path / "net"))
    monkeypatch.setattr(state_files, "STATE_ROOT", str(tmp_path / "state"))

    def change(name, address):
        (tmp_path / "net/eth0/address").write_text(address)
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(nodename=name))
        state_files._identify_machine.cache_clear()

    yield change
    state_files._identify_machine.cache_clear()


def test_a_renamed_machine_keeps_its_state_and_its_clone_gets_none(become, tmp_path):
    spec = {"temp_dir": str(tmp_path / "ray"), "cluster": "head"}
    become("first", "02:01")
    path = state_files.write_state_file(spec["temp_dir"], "token", "secret")
    cluster_files.write_json(spec, "work", {"job": 1})
    (tmp_path / "net/docker0").mkdir()
    (tmp_path / "net/docker0/address").write_text("02:99")
    become("second", "02:01")
    assert state_files.find_state_path(spec["temp_dir"], "token") == path
    assert cluster_files.read_json(spec, "work") == {"job": 1}
    become("clone", "02:02")
    assert (state_files.find_state_path(spec["temp_dir"], "token"), cluster_files.read_json(spec, "work")) == ("", {})
    become("first", "02:03")  # a new card
    assert state_files.find_state_path(spec["temp_dir"], "token") == path


def test_containers_with_one_address_and_one_home_keep_apart(become, tmp_path):
    (tmp_path / "net/eth0/device").rmdir()
    become("first", "02:42:ac:11:00:02")  # Docker gives it to the first container of each host
    state_files.write_state_file(str(tmp_path / "ray"), "token", "secret")
    become("second", "02:42:ac:11:00:02")
    assert state_files.find_state_path(str(tmp_path / "ray"), "token") == ""


def test_a_file_system_without_locks_is_named(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", refuse)
    with (tmp_path / "lock").open("w") as file, pytest.raises(OSError, match=f"{tmp_path}/lock cannot be locked.*NFS"):
        lock_exclusively(file)


@pytest.mark.parametrize(("line", "is_limit"), [("RuntimeError: can't start new thread", True), ("slow", False)])
def test_a_start_is_given_up_only_after_a_log_has_shown_a_limit(tmp_path, line, is_limit):
    (logs := tmp_path / "session_2027-01-01_00-00-00_1_1/logs").mkdir(parents=True)
    (logs / "dashboard_JobHead.err").write_text(f"Traceback\n{line}\n")
    watch = LimitWatch(str(tmp_path), timeout=0)
    assert [watch.is_stuck(), watch.is_stuck()] == [False, is_limit]
    assert find_limit_error(str(tmp_path)) == f"dashboard_JobHead.err: {line}" * is_limit
