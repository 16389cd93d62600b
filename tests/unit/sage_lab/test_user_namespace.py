"""What a rootless lab rests on: processes that stay, and what a user reads where no such lab is possible."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from sage_lab import LabError, Topology
from sage_lab.doctor import container, vm
from sage_lab.doctor.finding import Finding
from sage_lab.machine import detached, user_namespace
from sage_lab.model import Completed

STARTS = """
import sys
from pathlib import Path
from sage_lab.machine import detached
detached.start(["sh", "-c", "echo well; exec sleep infinity"], Path(sys.argv[1]), Path(sys.argv[2]))
"""
FILE = "/etc/sysctl.d/99-sage-lab.conf"
OPEN = f"echo kernel.ostype=open | sudo tee -a {FILE} && sudo sysctl -p {FILE}"
CLOSED = {"kernel.ostype": ("Linux", "open")}
"""A setting that every kernel has stands for one that refuses user namespaces."""


def test_a_detached_process_outlives_its_starter_and_is_known_by_its_file(tmp_path: Path) -> None:
    file, output = tmp_path / "process", tmp_path / "output"
    assert not detached.read_pid_if_running(file)
    subprocess.run([sys.executable, "-c", STARTS, str(file), str(output)], check=True)
    try:
        assert os.getsid(detached.read_pid_if_running(file)) != os.getsid(0)
    finally:
        assert detached.kill_process(str(file))
    assert output.read_text() in {"well\n", ""}
    assert not detached.read_pid_if_running(file)
    assert not detached.kill_process(str(file))


def test_a_process_with_threads_is_told_why_it_cannot_bring_a_user_s_lab_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_namespace, "wait_while", lambda *_: True)
    with pytest.raises(LabError, match="a process that has threads") as raised:
        user_namespace._switch_when_single_threaded(lambda: pytest.fail("it was tried"))
    assert "sage-lab exec -- PROGRAM" in raised.value.fix


def test_the_setting_that_refuses_user_namespaces_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_namespace, "wait_while", lambda *_: False)
    monkeypatch.setattr(user_namespace, "USER_NAMESPACE_SYSCTLS", CLOSED)

    def refuse() -> None:
        raise PermissionError(1, "Operation not permitted")

    with pytest.raises(LabError, match="no rootless lab is possible here: Operation not permitted") as raised:
        user_namespace._switch_when_single_threaded(refuse)
    assert raised.value.fix == OPEN


@pytest.mark.parametrize("refused", [False, True])
def test_the_doctor_tells_a_user_what_refuses_his_lab(refused: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_namespace, "USER_NAMESPACE_SYSCTLS", CLOSED)
    monkeypatch.setattr(vm, "get_tun_access_advice", lambda: "sudo chmod 666 /dev/net/tun" if refused else "")
    monkeypatch.setattr(vm.commands, "run_unchecked", lambda argv: Completed(tuple(argv), int(refused), "", "no"))
    monkeypatch.setenv("SAGE_UML_KERNEL", "linux")
    monkeypatch.setattr(vm, "check_user_mode_linux", lambda: Finding("VM lab", "User Mode Linux", True, "boots"))
    monkeypatch.setattr(
        container, "check_requirements", lambda _: [Finding("container lab", "root", False, "user 1", "sudo")]
    )
    findings = vm.check_rootless_requirements(Topology.of(1))
    assert container.can_run_lab(findings) is not refused
    fixes = [OPEN, "sudo chmod 666 /dev/net/tun"] if refused else []
    assert [finding.fix for finding in findings if not finding.good] == fixes
