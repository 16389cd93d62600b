"""The check of an inventory's machines, when there are many and they do not answer."""

from __future__ import annotations

import logging
import socket
from pathlib import Path

import paramiko
import pytest

from sage_lab import Inventory, MachineError
from sage_lab.inventory import InventoryMachine
from sage_lab.providers import sshd
from sage_lab.providers.known_hosts import look_up_host_keys
from sage_lab.providers.ssh_access import MachineSshClient, SshLoginSettings
from sage_lab.providers.static.check import check_machines
from sage_lab.providers.static.provider import StaticProvider
from tests.support.hostile_ssh import HOST_KEY_PATH

KEY = f"{HOST_KEY_PATH.get_name()} {HOST_KEY_PATH.get_base64()}"


def test_silent_machines_cost_one_reading_and_a_line_each(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    readings: list[str] = []
    read = Path.read_bytes
    monkeypatch.setattr(Path, "read_bytes", lambda path: readings.append(str(path)) or read(path))
    monkeypatch.setattr(logging.root, "handlers", [])  # as in a command, where Python prints what no handler takes
    known, key = tmp_path / "known_hosts", str(tmp_path / "key")
    HOST_KEY_PATH.write_private_key_file(key)
    with socket.create_server(("127.0.0.1", 0), backlog=64) as server:
        port = server.getsockname()[1]
        known.write_text(f"[127.0.0.1]:{port} {KEY}\n")
        machines = tuple(InventoryMachine(f"m{number}", "worker", "127.0.0.1", "me", key, port) for number in range(20))
        connections = {
            one.name: MachineSshClient(SshLoginSettings(one.name, one.host, port, "me", key, str(known), timeout=0.3))
            for one in machines
        }
        with pytest.raises(MachineError) as caught:
            check_machines(Inventory("machines.yaml", machines, str(known)), connections)
    assert readings == [str(known)]
    lines = caught.value.what.splitlines()[1:]
    assert len(lines) == len(machines)
    assert all("does not answer over SSH" in line for line in lines)
    assert "Traceback" not in capsys.readouterr().err


def test_a_key_that_is_added_later_is_found_also_under_a_hashed_name(tmp_path: Path) -> None:
    known = tmp_path / "known_hosts"
    known.write_text(f"a {KEY}\n")
    assert look_up_host_keys(known, "b") == {}
    known.write_text(f"a {KEY}\n{paramiko.HostKeys.hash_host('b')} {KEY}\n")
    assert look_up_host_keys(known, "b") == {HOST_KEY_PATH.get_name(): HOST_KEY_PATH}


@pytest.mark.parametrize(
    ("lines", "is_known"),
    [
        (f"node* {KEY}", True),
        (f"node?,!node1 {KEY}", False),
        (f"NODE1   {KEY} a comment", True),
        (f"@cert-authority * {KEY}\nnode1 {KEY}", True),
        (f"@cert-authority * {KEY}", False),
        (f"node1 {KEY}\n@revoked * {KEY}", False),
        (f"node1 ssh-rsa A\nnode1 {KEY}", True),
    ],
    ids=["wildcard", "negated", "loose", "beside an authority", "only an authority", "revoked", "beside a cut line"],
)
def test_known_hosts_has_the_syntax_of_openssh(tmp_path, lines, is_known):
    (tmp_path / "known_hosts").write_text(lines)
    keys = look_up_host_keys(tmp_path / "known_hosts", "node1")
    assert list(keys.values()) == ([HOST_KEY_PATH] if is_known else [])


def test_a_slow_machine_has_longer_to_report_its_health(tmp_path, monkeypatch):
    listed = InventoryMachine("head", "head", "127.0.0.1", "me", "key")
    (head,) = StaticProvider("t-slow", tmp_path, Inventory("machines.yaml", (listed,), "known_hosts")).machines
    timeouts = []
    monkeypatch.setattr(sshd, "is_reachable", lambda *_, timeout=None: timeouts.append(timeout))
    monkeypatch.setattr(
        MachineSshClient, "read_memory_and_disk_usage", lambda _, timeout=None: timeouts.append(timeout) or {}
    )
    (tmp_path / "slowdown").write_text("3.0\n")
    head.health()
    assert timeouts == [6, 30]
