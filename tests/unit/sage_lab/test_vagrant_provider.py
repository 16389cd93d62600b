"""The provider of virtual machines against a replayed conversation with vagrant and virsh; no machine is made."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from sage_lab import Lab, LabError, Topology
from sage_lab.providers import free_networks
from sage_lab.providers.vagrant import libvirt, provider
from tests.support.fake_libvirt import FakeLibvirt
from tests.support.replayed import replay


def test_networks_are_free_of_routes_and_of_libvirt_s_own() -> None:
    routes = '[{"dst": "default"}, {"dst": "198.18.2.0/24"}, {"dst": "198.18.4.7"}, {"dst": "fe80::/64"}]'
    xml = "<ip address='198.18.3.1' netmask='255.255.255.0'>\n<ip address='198.18.5.1' prefix='25'>"
    assert free_networks.choose_subnets(2, xml, routes) == ["198.18.6", "198.18.7"]
    assert free_networks.choose_subnets(1, "", "[]") == ["198.18.2"]
    with pytest.raises(LabError, match=r"are free\n.*SAGE_NETWORKS"):
        free_networks.choose_subnets(1, "", '[{"dst": "198.0.0.0/8"}]')


def test_a_vpn_that_takes_all_traffic_leaves_networks_free() -> None:
    routes = '[{"dst": "0.0.0.0/1"}, {"dst": "128.0.0.0/1"}, {"dst": "198.18.2.0/24"}]'
    assert free_networks.choose_subnets(1, "", routes) == ["198.18.3"]


def test_labs_that_are_built_at_once_do_not_choose_the_same_networks(tmp_path: Path) -> None:
    for lab, text in {"t-one": '{"control": "198.18.2", "cluster": "198.18.3"}', "t-written-anew": ""}.items():
        (tmp_path / lab).mkdir()
        (tmp_path / lab / free_networks.SAVED_SETTINGS_FILE_NAME).write_text(text)
    assert free_networks.choose_subnets(2, "", "[]", labs_directory=tmp_path) == ["198.18.4", "198.18.5"]


def test_a_lab_that_does_not_come_up_is_swept_and_its_logs_are_kept(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = {"SAGE_LAB_HOME": tmp_path / "home", "SAGE_RESULTS": tmp_path / "results", "SAGE_BOX": "a-box"}
    for name, value in {**settings, "SAGE_ACCELERATION": "qemu"}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.setattr(provider, "BOOT_BATCH_SIZE", 2)
    monkeypatch.setattr(libvirt, "QEMU_LOG_DIRECTORY", tmp_path / "qemu")
    monkeypatch.setattr(
        "sage_lab.machine.user_namespace.is_real_root", lambda: True
    )  # pytest must stay in its namespaces
    libvirt.QEMU_LOG_DIRECTORY.mkdir()
    (libvirt.QEMU_LOG_DIRECTORY / "t-vm_extra.log").write_text("QEMU's own words")
    session: list[dict[str, Any]] = [
        {"words": ["up", "head"], "says": "==> head: Machine booted and ready!\n"},
        {"words": ["up", "extra"], "complains": "extra does not boot\n", "status": 1},
    ]
    session_log = replay(programs, "vagrant", session)
    host = FakeLibvirt(monkeypatch)
    host.add_machine("t-vm_db")
    make_client = provider.VagrantProvider._make_vagrant_client

    def make_machines_and_client(self):
        host.add_lab(self.project, "t-vm")  # the replayed vagrant makes none
        return make_client(self)

    monkeypatch.setattr(provider.VagrantProvider, "_make_vagrant_client", make_machines_and_client)
    with pytest.raises(LabError, match="extra does not boot") as raised:
        Lab.up(Topology.of(workers=1, spares=("extra",)), "t-vm", provider="vagrant")
    assert [call["words"] for call in session_log.calls] == [
        ["up", "head", "worker-1", "--provider=libvirt"],
        ["up", "extra", "--provider=libvirt"],
    ]
    environ = session_log.calls[0]["env"]
    assert environ["SAGE_LAB"] == "t-vm"
    assert "SAGE_NETWORKS" not in environ, "the Vagrantfile chooses them, under the host's lock"
    assert environ["VAGRANT_DOTFILE_PATH"] == str(tmp_path / "home" / "t-vm" / "vagrant")
    assert list(host.objects) == [("machine", "t-vm_db")]
    assert not (tmp_path / "home").exists()
    logs = tmp_path / "results" / "failed-up" / "t-vm"
    assert raised.value.fix.startswith(f"the full output is in {logs / 'vagrant.log'}")
    assert "Machine booted" in (logs / "vagrant.log").read_text()
    assert (logs / "qemu" / "t-vm_extra.log").read_text() == "QEMU's own words"


@pytest.mark.parametrize(
    ("driver", "slowdown", "boot", "banner"), [("kvm", 1, 60, 2), ("kvm", 15, 900, 30), ("qemu", 5, 600, 20)]
)
def test_timeouts_under_kvm_grow_with_the_slowdown(tmp_path, monkeypatch, driver, slowdown, boot, banner):
    made = {"driver": driver, "control": "198.18.2", "cluster": "198.18.3", "addresses": {}}
    (tmp_path / free_networks.SAVED_SETTINGS_FILE_NAME).write_text(json.dumps(made))
    (tmp_path / "slowdown").write_text(str(slowdown))
    deadlines = []
    monkeypatch.setattr(provider.sshd, "wait_until_reachable", lambda *_, timeout: deadlines.append(timeout))
    lab = provider.VagrantProvider("t-vm", tmp_path, Topology.of(workers=1))
    lab.wait_for_ssh(lab.machines)
    assert (deadlines, lab.get_ssh_banner_timeout()) == ([boot], banner)
