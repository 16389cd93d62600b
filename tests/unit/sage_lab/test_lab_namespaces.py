"""What a process sees that enters a lab, and what is mounted on a node, without a lab."""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from sage_lab import LabError, Topology
from sage_lab.machine import commands, kernel, namespaces
from sage_lab.model import Completed
from sage_lab.providers.container.provider import ContainerProvider

READ_ONLY = "36 35 0:42 / /tmp/ray ro,nosuid - tmpfs tmpfs rw\n"


def test_labs_on_a_disk_of_their_own_are_still_seen_by_who_enters_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its configuration and its keys lie there; the disks of the nodes are dropped."""
    disk = tmp_path / "t-lab" / "layers" / "head"
    disk.mkdir(parents=True)
    dropped: list[Path] = []
    monkeypatch.setattr(namespaces, "require_root", lambda *_: None)
    monkeypatch.setattr(namespaces, "_get_host_namespaces", lambda: namespaces.NamespaceDescriptors(0, 0))
    monkeypatch.setattr(namespaces, "_is_in_lab_mount_namespace", lambda _: False)
    monkeypatch.setattr(namespaces._SavedNamespaces, "host", None)
    monkeypatch.setattr(kernel, "unshare", lambda _: None)
    monkeypatch.setattr(kernel, "mount", lambda *_, **__: None)
    monkeypatch.setattr(kernel, "list_mount_points", lambda: [Path("/"), tmp_path, disk])
    monkeypatch.setattr(kernel, "umount", lambda point, _: dropped.append(point))
    namespaces.enter_lab_namespaces(
        None, tmp_path / "t-lab" / namespaces.CONTROLLER_HOSTS_FILE_NAME, labs_directory=tmp_path
    )
    assert dropped == [disk]


def test_a_read_only_directory_is_found_again_however_it_was_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else it stays read-only: the kernel names the mount /tmp/ray."""
    asked: list[str] = []

    def run(argv: Sequence[str]) -> Completed:
        asked.append(" ".join(argv[argv.index("--") + 1 :]))
        return Completed(tuple(argv), 0, "/tmp/ray\n", "")

    provider = ContainerProvider("t-lab", tmp_path, Topology.of())
    monkeypatch.setattr(provider.runtime, "get_state_and_pid", lambda _: ("running", os.getpid()))
    monkeypatch.setattr(commands, "run", run)
    monkeypatch.setattr(Path, "read_text", lambda *_, **__: READ_ONLY)
    provider.machines[0].write_protect("/tmp/ray/", protect=False)
    assert asked == ["realpath -- /tmp/ray/", "umount --lazy /tmp/ray"]


def test_an_orphan_that_cannot_open_the_namespaces_of_init_is_told_what_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    def denied(process: str) -> namespaces.NamespaceDescriptors:
        raise PermissionError(errno.EACCES, "Permission denied", f"/proc/{process}/ns/mnt")

    monkeypatch.setattr(namespaces._SavedNamespaces, "host", None)
    monkeypatch.setattr(namespaces, "_is_in_lab_mount_namespace", lambda process: process == "thread-self")
    monkeypatch.setattr(namespaces, "_open_namespaces", denied)
    monkeypatch.setattr(namespaces.user_namespace, "is_real_root", lambda: True)
    monkeypatch.setattr(namespaces.detached, "read_pid_if_running", lambda _: None)
    monkeypatch.setattr(os, "getppid", lambda: 1)
    with pytest.raises(LabError, match=r"/proc/1/ns/mnt: .*Permission denied") as caught:
        namespaces.call_on_host(os.getpid)
    assert "sage-lab exec" in caught.value.fix
