"""The one command that installs what a lab lacks."""

import shlex
import shutil
from pathlib import Path

import pytest

from sage_lab.doctor import container, packages, vm
from sage_lab.errors import MissingProgramError
from sage_lab.machine import commands, user_namespace


@pytest.mark.parametrize(
    ("group", "is_root", "command"),
    [
        ("container lab", True, "apt-get update && apt-get install --no-install-recommends openssh-client runc"),
        (
            "rootless lab",
            False,
            "sudo apt-get update && sudo apt-get install --no-install-recommends mmdebstrap openssh-client",
        ),
    ],
)
def test_each_missing_package_is_named_once(monkeypatch, tmp_path, group, is_root, command):
    missing = {"runc", "ssh", "ssh-keygen", "mmdebstrap"}
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", str(tmp_path))
    monkeypatch.delenv("SUDO_USER", raising=False)
    monkeypatch.setattr(shutil, "which", lambda program, **_: None if program in missing else program)
    monkeypatch.setattr(user_namespace, "is_real_root", lambda: is_root)
    assert packages.build_install_commands([group]) == {group: command}
    missing.clear()
    assert packages.build_install_commands([group]) == {}


@pytest.mark.parametrize(("missing", "fix"), [((), ""), (("newuidmap",), "sudo apt-get install uidmap")])
def test_before_the_first_use_it_counts_whether_the_box_can_be_built(monkeypatch, tmp_path, missing, fix):
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", str(tmp_path))
    monkeypatch.delenv("SAGE_UML_KERNEL", raising=False)
    monkeypatch.setattr(shutil, "which", lambda program, **_: None if program in missing else program)
    finding = vm._check_uml_usable_or_buildable()
    assert (finding.good, finding.fix) == (not missing, fix)


def test_no_advice_lets_apt_start_an_ssh_server(monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda program, **_: None if program in {"sshd", "runc"} else program)
    with pytest.raises(MissingProgramError) as missing:
        commands.find_program("sshd")
    for advice in (
        missing.value.fix,
        container._check_program_installed("sshd", "openssh-server").fix,
        packages.build_install_commands(["container lab"])["container lab"],
    ):
        *_, script, package = shlex.split(advice)
        assert (Path(script).name, package, advice.count(package)) == ("install-servers.sh", "openssh-server", 1)
        assert Path(script).is_file()


def test_under_sudo_each_step_of_the_command_has_sudo(monkeypatch):
    monkeypatch.setenv("SUDO_USER", "someone")
    monkeypatch.setattr(shutil, "which", lambda program, **_: None if program in {"sshd", "runc"} else program)
    steps = packages.build_install_commands(["container lab"])["container lab"].split(" && ")
    assert [step.split()[0] for step in steps] == ["sudo"] * 3
