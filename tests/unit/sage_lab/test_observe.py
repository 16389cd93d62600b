"""What on a node is no residue of a fault: systemd's own processes, the disk that Ray takes."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from sage_lab.faults import Kind, catalogue
from sage_lab.faults.means import OnNodeInjector
from sage_lab.faults.on_node import observe, ssh_faults, sshd
from sage_lab.faults.on_node.observe import (
    DIRECTORIES_CHECKED_FOR_LEFTOVERS,
    FILES_CHECKED_FOR_CHANGES,
    is_system_process,
    measure_deleted_file_bytes,
    measure_directory_bytes,
)


@pytest.mark.parametrize(
    "line",
    [
        "0::/system.slice/systemd-udevd.service/udev",
        "0::/system.slice/systemd-hostnamed.service",
        "0::/system.slice/cron.service",
        "0::/init.scope",
        "0::/system.slice/system-getty.slice/getty@tty1.service",
        "1:name=systemd:/system.slice/systemd-fsckd.service",
    ],
)
def test_what_systemd_runs_is_the_system_s(line: str) -> None:
    assert is_system_process(["5:cpu:/", line], ["/usr/bin/sh"])


def test_what_cron_runs_without_systemd_is_the_system_s() -> None:
    assert is_system_process(["0::/"], ["/usr/bin/find", "/usr/bin/dash", "/usr/sbin/cron", "/usr/bin/tini"])


@pytest.mark.parametrize(
    "line",
    [
        "0::/system.slice/ssh.service",
        "0::/system.slice/sshd.service",
        "0::/system.slice/system-sshd.slice/sshd@0.service",
        "0::/system.slice/docker-0123.scope",
        "0::/user.slice/user-2000.slice/session-4.scope",
        "0::/user.slice/user-0.slice/user@0.service/app.slice/systemd-left.service",
        "0::/",
    ],
)
def test_what_others_run_is_not(line: str) -> None:
    assert not is_system_process([line], ["/usr/bin/sleep", "/usr/bin/tini"])


@pytest.mark.parametrize("name", ["sshd-session", "sshd-auth", "session-by-any-other-name"])
def test_the_processes_of_a_session_are_known_by_where_their_program_lies(tmp_path: Path, name: str) -> None:
    """Since OpenSSH 9.8 they are not called sshd; what a session runs is none of them, whatever it is called."""
    of_openssh, elsewhere = tmp_path / "openssh", tmp_path / "bin"
    for directory in (of_openssh, elsewhere):
        directory.mkdir()
        shutil.copy("/bin/sh", directory / name)  # not sleep: uutils picks the utility by its name
    (of_openssh / "sftp-server").touch()
    with (
        subprocess.Popen([of_openssh / name], stdin=subprocess.PIPE) as session,
        subprocess.Popen([elsewhere / name], stdin=subprocess.PIPE) as command,
    ):
        try:
            own = {process.pid for process in (session, command) if sshd.is_server_process(process.pid)}
        finally:
            session.kill()
            command.kill()
    assert session.pid in own
    assert command.pid not in own


def test_a_login_that_begins_during_the_search_is_no_residue(tmp_path, monkeypatch):
    shutil.copy("/bin/sh", tmp_path / "sshd-session")
    (tmp_path / "sftp-server").touch()
    logins = []

    def iter_pids():
        logins.append(subprocess.Popen([tmp_path / "sshd-session"], stdin=subprocess.PIPE))
        return [logins[-1].pid]

    monkeypatch.setattr(observe.processes, "CLUSTER_USER", "nobody")
    monkeypatch.setattr(observe.processes, "iter_pids", iter_pids)
    monkeypatch.setattr(observe, "is_system_process", lambda *_: False)
    try:
        assert observe._find_unexpected_processes() == {}
    finally:
        for login in logins:
            login.communicate()


def test_the_older_session_s_program_is_the_server_itself() -> None:
    assert sshd.is_sshd_executable(os.path.realpath("/usr/sbin/sshd"))
    for program in ("", "/"):  # of a kernel thread, and of a process whose root is another one
        assert not sshd.is_sshd_executable(program)


def test_what_files_take_on_the_same_disk_is_counted(tmp_path: Path) -> None:
    (tmp_path / "session/logs").mkdir(parents=True)
    (tmp_path / "session/logs/raylet.out").write_bytes(b"x" * 1_000_000)
    (tmp_path / "session/gone").symlink_to("nowhere")
    assert 1_000_000 <= measure_directory_bytes(str(tmp_path), str(tmp_path)) < 1_100_000
    assert measure_directory_bytes(str(tmp_path / "none"), str(tmp_path)) == 0
    assert measure_directory_bytes("/proc/self", str(tmp_path)) == 0


def test_a_deleted_file_that_is_held_open_takes_room_once(tmp_path: Path) -> None:
    kept, deleted = tmp_path / "kept", tmp_path / "deleted"
    with kept.open("wb") as one, deleted.open("wb") as other, deleted.open("rb"):
        for file in (one, other):
            file.write(b"x" * 1_000_000)
            file.flush()
        before = measure_deleted_file_bytes([os.getpid()], str(tmp_path))
        deleted.unlink()
        assert 1_000_000 <= measure_deleted_file_bytes([os.getpid(), 2**22 + 1], str(tmp_path)) - before < 1_100_000


def changed(kind: Kind, key: str) -> list[str]:
    """What the row of a fault says as its ``path``, or its ``directory``."""
    row = {**kind.means.static_parameters} if isinstance(kind.means, OnNodeInjector) else {}
    row |= {option.name: option.default for option in kind.options}
    return [row[key]] if key in row else []


def test_what_a_fault_may_leave_is_looked_for_where_it_would_be() -> None:
    """The node is told no row of the catalogue: it has places of its own, which have to follow."""
    paths = [str(ssh_faults.HOST_KEY_PATH), *(path for kind in catalogue() for path in changed(kind, "path"))]
    directories = [
        str(ssh_faults.SSHD_CONFIG_DIRECTORY),
        *(path for kind in catalogue() for path in changed(kind, "directory")),
    ]
    assert {*directories, *(str(Path(path).parent) for path in paths)} <= {*DIRECTORIES_CHECKED_FOR_LEFTOVERS}
    assert not [path for path in paths if not any(file.startswith(path) for file in FILES_CHECKED_FOR_CHANGES)]
