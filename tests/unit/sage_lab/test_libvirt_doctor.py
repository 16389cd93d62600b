"""`doctor` knows libvirt's modular daemons, and the firewalls that its nftables backend cannot open."""

import socket

import pytest

from sage_lab.doctor import vm
from tests.support.replayed import virsh


def test_the_socket_of_the_modular_daemons_is_enough(programs, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(vm, "LIBVIRT_SOCKET", "libvirt-sock")
    monkeypatch.setattr(vm, "MODULAR_LIBVIRT_SOCKET", "virtqemud-sock")
    virsh(programs, ("uri", "qemu:///system"))
    assert not vm.check_libvirtd().good
    with socket.create_server("virtqemud-sock", family=socket.AF_UNIX):
        assert vm.check_libvirtd().found == "virtqemud-sock answers"


@pytest.mark.parametrize(
    ("config", "ufw", "filters_bridges", "culprit"),
    [
        ('#firewall_backend = "nftables"', "yes", "0", "ufw"),
        ('#firewall_backend = "iptables"\nfirewall_backend = "nftables"', "no", "1", "Docker"),
        ('#firewall_backend = "nftables"\nfirewall_backend = "iptables"', "yes", "1", ""),
        ('firewall_backend = "nftables"', "no", "0", ""),
        ("", "yes", "1", ""),
    ],
)
def test_nftables_conflicts_with_ufw_and_docker(tmp_path, monkeypatch, config, ufw, filters_bridges, culprit):
    files = {"LIBVIRT_NETWORK_CONFIG": config, "UFW_CONFIG": f"ENABLED={ufw}", "BRIDGE_FILTER_SETTING": filters_bridges}
    for name, text in {**files, "DOCKER_BRIDGE": ""}.items():
        (tmp_path / name).write_text(f"{text}\n")
        monkeypatch.setattr(vm, name, tmp_path / name)
    findings = vm.find_firewall_conflicts()
    assert [culprit in one.found and '"iptables"' in one.fix for one in findings] == ([True] if culprit else [])
