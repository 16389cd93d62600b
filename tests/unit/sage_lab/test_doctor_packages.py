"""The one command that installs what a lab lacks."""

import shutil

import pytest

from sage_lab.doctor import packages, vm
from sage_lab.machine import user_namespace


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
