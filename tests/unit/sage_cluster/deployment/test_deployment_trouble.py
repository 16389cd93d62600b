"""Deployments that go wrong: the release before stays, nothing half-made is left, and the error says why."""

from __future__ import annotations

import errno
import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from sage_cluster.deployment import session
from sage_cluster.deployment.package import make_package
from sage_cluster.deployment.wheel import read_wheel
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, NodeError
from sage_cluster.on_node import main
from sage_cluster.on_node.deploy.channel import Channel, inject_channel
from sage_cluster.on_node.deploy.store import DeployError
from sage_cluster.ssh.connection import Target
from tests.support.nodes import Make, Node, PipePool, PipeStream
from tests.support.wheels import make_wheel


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("import nowhere_to_be_found\n", "import greeting: ModuleNotFoundError"),
        ("raise SystemExit(3)\n", "import greeting: SystemExit: 3"),
        ("def other():\n    pass\n", "entry point greeting:main: AttributeError"),
        ("import os\nos._exit(7)\n", "ended with status 7"),
        ("def main(:\n", "SyntaxError"),
    ],
)
def test_what_does_not_work_is_not_switched_to(node: Node, package: Make, source: str, message: str) -> None:
    node.deploy(package("hello"))
    before = node.files()
    with pytest.raises(NodeError, match="here: ") as caught:
        node.deploy(package("broken", source))
    assert message in str(caught.value)
    assert node.greeting() == "hello"
    assert node.files() == before, "nothing half-made is left"


def test_an_import_that_hangs_ends_at_the_deadline(node: Node, package: Make) -> None:
    with pytest.raises((NodeError, CommandTimeoutError), match="did not end within 2 s"):
        node.deploy(package("slow", "import time\ntime.sleep(60)\n"), timeout=2.0)
    assert node.store.get_current_release() == ""


def test_a_module_of_that_name_elsewhere_is_noticed(node: Node, tmp_path: Path) -> None:
    """A namespace package loses against a regular one of the same name, wherever that lies."""
    wheel = make_wheel(tmp_path, {"json/more.py": b""}, name="shadowed")
    with pytest.raises(NodeError, match="not from the release"):
        node.deploy(make_package(read_wheel(wheel), []))


@pytest.mark.parametrize("damage", ["data", "blob"])
def test_what_arrives_damaged_is_refused(node: Node, package: Make, damage: str) -> None:
    node.deploy(package("hello"))
    before = node.files()

    is_sending = False

    def spoil(data: bytes) -> bytes:
        nonlocal is_sending
        if data.startswith(b'{"blob"'):
            is_sending = True
            return json.dumps({**json.loads(data), "blob": "0" * 64}).encode() + b"\n" if damage == "blob" else data
        return data[::-1] if is_sending and damage == "data" else data

    node.pool.spoil = spoil
    more = {f"random{number}": os.urandom(300_000) for number in range(2)}  # the node gives up while they are sent
    with pytest.raises(NodeError, match="arrived damaged"):
        node.deploy(package("goodbye", **more))
    assert node.greeting() == "hello"
    assert node.files() == before
    node.pool.spoil = lambda data: data
    node.deploy(package("goodbye"))
    assert node.greeting() == "goodbye"


@pytest.mark.slow
def test_a_cut_transfer_goes_on_where_it_ended(node: Node, package: Make) -> None:
    extra = {f"random{number}": os.urandom(30_000) for number in range(6)}
    blobs = iter(range(100))

    def cut(data: bytes) -> bytes:
        if data.startswith(b'{"blob"') and next(blobs) == 4:
            raise ConnectionLostError("the cable was pulled", where="here")
        return data

    node.pool.spoil = cut
    with pytest.raises(ConnectionLostError, match=r"\d of \d+ files had been sent"):
        node.deploy(package("hello", **extra))
    assert node.pool.dropped == [node.node.target]
    assert node.store.get_current_release() == ""
    assert len(list(node.store.blobs_dir.iterdir())) == 4, "what arrived whole is kept, and no more"
    node.pool.spoil = lambda data: data
    whole = package("hello", **extra)
    answer = node.deploy(whole)
    assert answer["files_sent"] == len({file.digest for file in whole.files}) - 4
    assert node.greeting() == "hello"


def test_a_half_made_release_of_a_killed_deployment_is_removed(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    half = node.store.releases_dir / "0002-half/site"
    half.mkdir(parents=True)
    half_blob = node.store.blobs_dir / f".{'0' * 64}"
    half_blob.write_bytes(b"x")
    node.deploy(package("goodbye"))
    assert not half.exists()
    assert not half_blob.exists()
    assert node.greeting() == "goodbye"


@pytest.mark.parametrize(
    "stray", ["notes.txt", "1", "12-x", "2024-notes", ".nfs0000000012", "lost+found/x", "0000", "0009-x"]
)
def test_what_is_no_release_breaks_no_deployment_and_stays(node: Node, package: Make, stray: str) -> None:
    node.deploy(package("hello"))
    for place in (node.store.releases_dir, node.store.blobs_dir):
        (place / stray).parent.mkdir(exist_ok=True)
        (place / stray).write_text("somebody's")
    (node.store.blobs_dir / "a directory").mkdir()
    node.deploy(package("goodbye"), keep=1)
    assert node.greeting() == "goodbye"
    node.deploy(package("hello"), keep=2)
    node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "goodbye"
    for place in (node.store.releases_dir, node.store.blobs_dir):
        assert (place / stray).read_text() == "somebody's"


def test_a_disk_without_room_is_refused_before_anything_is_sent(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    space = os.statvfs(node.home)
    with pytest.raises(DeployError, match="too full"):
        node.store.check_disk_space(space.f_bavail * space.f_frsize)


def test_errors_of_the_system_are_reported_in_words(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Channel, "receive", lambda _: {"begin": True})

    def full(_spec: dict[str, Any], _talk: object) -> dict[str, Any]:
        raise OSError(errno.ENOSPC, "No space left on device", "/x")

    answer = main.handle_request(inject_channel(full), {"message_frame": "", "temp_dir": ""})
    assert "the disk is full (/x)" in answer["problem"]


def test_a_home_that_cannot_be_written_is_named(node: Node, package: Make) -> None:
    node.home.write_text("a file where a directory should be")
    with pytest.raises(NodeError, match=str(node.home)):
        node.deploy(package("hello"))


@pytest.mark.parametrize("path", ["../evil", "/etc/evil", "manifest.json", "./manifest.json", "signatures.json", ""])
def test_a_manifest_cannot_write_outside_of_its_release(node: Node, package: Make, path: str) -> None:
    hello = package("hello")
    evil = replace(hello, files=(replace(hello.files[0], path=path), *hello.files[1:]))
    with pytest.raises(NodeError, match="outside of the release"):
        node.deploy(evil)
    assert node.store.list_installed_releases() == []


def test_a_node_that_is_lost_during_a_rollback_keeps_its_release(
    node: Node, package: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the next try would take it back by one release more."""
    for word in ("one", "two"):
        node.deploy(package(word))

    def lose(_: session.NodeSession[Any]) -> bool:
        raise ConnectionLostError("the connection broke")

    monkeypatch.setattr(session.NodeSession, "wait_until_ready_to_activate", lose)
    with pytest.raises(ConnectionLostError):
        node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "two"


@pytest.mark.slow
def test_a_silent_node_is_given_up(node: Node, package: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "HEARTBEAT_TIMEOUT_SECONDS", 0.3)
    monkeypatch.setattr(session, "build_command_line", lambda *_: ["sh", "-c", "cat > /dev/null; exit"])
    with pytest.raises(ConnectionLostError, match="no heartbeat"):
        node.deploy(package("hello"))


@pytest.mark.parametrize(
    "message",
    ["{ welcome }", '{"lacking": 1}', '{"heartbeat": {"x": 1}}', "no line end", "sage-cluster-answer:[]"],
)
def test_what_a_login_script_prints_does_no_harm(
    node: Node, package: Make, monkeypatch: pytest.MonkeyPatch, message: str
) -> None:
    genuine = PipePool.start_stream

    def after_a_script(pool: PipePool, target: Target, words: list[str], greeting: str) -> PipeStream:
        return genuine(pool, target, ["sh", "-c", 'printf %s "$0"; exec "$@"', message, *words], greeting)

    monkeypatch.setattr(PipePool, "start_stream", after_a_script)
    node.deploy(package("hello"))
    assert node.greeting() == "hello"


@pytest.mark.parametrize(
    "message", ["{}", "[]", "null", "[" * 100_000, '{"lacking": [1]}', '{"lacking": {"a": 1}}', "{"]
)
def test_a_message_that_is_none_is_that_nodes_error(
    node: Node, package: Make, monkeypatch: pytest.MonkeyPatch, message: str
) -> None:
    monkeypatch.setattr(session, "find_answer", lambda line, nonce: message)
    with pytest.raises(NodeError, match="here: the node's answer is invalid"):
        node.deploy(package("hello"))
