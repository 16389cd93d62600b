"""Ray's token authentication: one token, made once, on all nodes, and nowhere where others could read it."""

from __future__ import annotations

import io
import socket
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from sage_cluster import ConfigManager, HeadManager
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.ray_api.ray_view import dashboard, ray_view
from sage_cluster.on_node.session.authentication import (
    TOKEN_FILE_NAME,
    TokenError,
    client_environ,
    get_auth_environ,
    store_token,
)
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.session.stop import stop
from sage_cluster.on_node.starting.start import RayStartFailedError, start
from sage_cluster.state.auth_token import read_or_create_token, read_token
from tests.support.dashboard import row, serving, state_api
from tests.support.programs import make_program
from tests.support.ray_program import fake_ray, head_spec

TOKEN = "0123456789abcdef" * 4


def environ_of(temp_dir: Path) -> dict[str, str]:
    """What the raylet there was told of authentication."""
    words = find_session_processes(str(temp_dir))[0].environ
    return dict(word.split("=", 1) for word in words if word.startswith("RAY_AUTH_"))


def ray_with_tokens(tmp_path: Path, knows: str = "True") -> str:
    make_program(tmp_path / "bin/python", f"#!/bin/sh\necho 2.60.0 {knows}\n")
    return fake_ray(tmp_path, "raylet; gcs")


def send_token(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO(text))


def test_ray_runs_with_the_token_that_came_and_with_no_other(
    tmp_path: Path, temp_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RAY_AUTH_TOKEN", "of somebody else")
    spec = head_spec(temp_dir, ray_with_tokens(tmp_path), token_authentication=True)
    send_token(monkeypatch, f"{TOKEN}\n")
    assert not start(spec)["already_running"]
    file = temp_dir / TOKEN_FILE_NAME
    assert (file.read_text(), stat.S_IMODE(file.stat().st_mode)) == (TOKEN, 0o600)
    assert environ_of(temp_dir) == {
        "RAY_AUTH_MODE": "token",
        "RAY_AUTH_TOKEN": "",
        "RAY_AUTH_TOKEN_PATH": str(file.readlink()),
    }
    send_token(monkeypatch, TOKEN)
    assert start(spec)["already_running"]
    send_token(monkeypatch, TOKEN[::-1])
    with pytest.raises(TokenError, match=r"remove this controller's token file, .* restart the cluster"):
        start(spec)
    with pytest.raises(TokenError, match="restart the cluster"):
        start({**spec, "token_authentication": False})
    stop({**spec, "grace": 1.0})
    assert not file.exists()


def test_a_start_that_fails_leaves_no_token(
    tmp_path: Path, temp_dir: Path, monkeypatch: pytest.MonkeyPatch, head: socket.socket
) -> None:
    spec = head_spec(temp_dir, ray_with_tokens(tmp_path), token_authentication=True)
    send_token(monkeypatch, TOKEN)
    with pytest.raises(StartError, match="is taken by"):
        start({**spec, "head_port": head.getsockname()[1]})
    assert not (temp_dir / TOKEN_FILE_NAME).exists()
    fake_ray(tmp_path, "exit 1")
    send_token(monkeypatch, TOKEN)
    with pytest.raises(RayStartFailedError):
        start(spec)
    assert not (temp_dir / TOKEN_FILE_NAME).exists()


def test_without_a_token_ray_requires_none(tmp_path: Path, temp_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Or a head takes the one that `ray.init()` left in the user's home, and no worker can join."""
    monkeypatch.delenv("RAY_AUTH_MODE", raising=False)
    spec = head_spec(temp_dir, ray_with_tokens(tmp_path))
    start(spec)
    assert environ_of(temp_dir) == {"RAY_AUTH_MODE": "disabled"}
    send_token(monkeypatch, TOKEN)
    with pytest.raises(TokenError, match="restart the cluster"):
        start({**spec, "token_authentication": True})


@pytest.mark.parametrize(
    ("knows", "sent", "mode", "words"),
    [
        ("False", TOKEN, "", "which Ray 2.60.0 has not; install Ray 2.52 or newer"),
        ("True", "", "", "a login script here reads standard input"),
        ("True", None, "token", "restart --auth"),
    ],
)
def test_what_cannot_be_is_refused_before_anything_is_done(
    tmp_path: Path,
    temp_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
    knows: str,
    sent: str | None,
    mode: str,
    words: str,
) -> None:
    monkeypatch.setenv("RAY_AUTH_MODE", mode)
    send_token(monkeypatch, sent or "")
    with pytest.raises(TokenError, match=words):
        start(head_spec(temp_dir, ray_with_tokens(tmp_path, knows), token_authentication=sent is not None))
    assert not temp_dir.exists()


def test_questions_present_the_token_of_the_ray_that_runs(tmp_path: Path) -> None:
    reply = {"/api/version": (200, b'{"ray_version": "2", "session_name": "s"}')}
    with serving(lambda path: reply.get(path, state_api(row("a")))) as server:
        spec = head_spec(tmp_path, "", dashboard=True, dashboard_host="127.0.0.1", dashboard_port=server.port)
        query = {**spec, "address": "127.0.0.1", "await_alive": [], "reach": [], "timeout": 0.0}
        for token in ("", TOKEN):
            if token:
                (tmp_path / TOKEN_FILE_NAME).write_text(token)
            assert ray_view(query)["nodes"] == [row("a")]
            assert dashboard(query)["ray_version"] == "2"
    assert server.authorizations == [None, None, f"Bearer {TOKEN}", f"Bearer {TOKEN}"]
    assert get_auth_environ(str(tmp_path))["RAY_AUTH_TOKEN_PATH"] == str(tmp_path / TOKEN_FILE_NAME)


def test_the_token_is_made_once_whoever_starts_first(tmp_path: Path) -> None:
    path = tmp_path / "new" / "token"
    assert read_token(path) == ""
    with ThreadPoolExecutor(8) as executor:
        tokens = set(executor.map(lambda _: read_or_create_token(path), range(8)))
    assert tokens == {read_token(path)}
    assert len(read_token(path)) >= 64
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("text", "mode", "words"),
    [
        (TOKEN, 0o644, r"other users can read this authentication token \(mode 644\)"),
        ("two words of a text", 0o600, "this is not an authentication token"),
        (f"{TOKEN}\r\nX-Header: 1", 0o600, "this is not an authentication token"),
        ("short", 0o600, "this is not an authentication token"),
    ],
)
def test_a_file_that_is_no_secret_is_refused_and_kept(tmp_path: Path, text: str, mode: int, words: str) -> None:
    path = tmp_path / "token"
    path.write_text(text)
    path.chmod(mode)
    with pytest.raises(ConfigError, match=words):
        read_or_create_token(path)
    assert path.read_text().splitlines() == text.splitlines()


def test_a_driver_on_the_head_finds_the_token_after_temp_dir_was_emptied(tmp_path):
    store_token(str(tmp_path), TOKEN)
    (tmp_path / TOKEN_FILE_NAME).unlink()
    path = client_environ({"temp_dir": str(tmp_path)})["variables"]["RAY_AUTH_TOKEN_PATH"]
    assert Path(path).read_text() == TOKEN
    store_token(str(tmp_path), "")
    assert not Path(path).parent.exists()
    with pytest.raises(TokenError, match="the head was stopped"):
        client_environ({"temp_dir": str(tmp_path)})


def test_programs_of_a_cluster_without_a_token_know_it(tmp_path: Path) -> None:
    (tmp_path / "config.yaml").write_text("head: {host: head}\ncluster: {auth: false}\n")
    assert HeadManager(ConfigManager(tmp_path / "config.yaml")).client_environ() == {"RAY_AUTH_MODE": "disabled"}


@pytest.mark.parametrize(
    ("environ", "ray", "is_accepted"),
    [
        ({"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": TOKEN}, "2.60.0", True),
        ({"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN_PATH": "{home}/.ray/auth_token"}, "2.60.0", True),
        ({"RAY_AUTH_MODE": "token", "HOME": "{home}"}, "2.60.0", True),
        ({"HOME": "{home}"}, "2.61.0", True),
        ({"HOME": "{home}"}, "2.60.0", False),
        ({"RAY_AUTH_MODE": "disabled", "HOME": "{home}"}, "2.61.0", False),
        ({"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": "x" * 16, "HOME": "{home}"}, "2.61.0", False),
        ({"RAY_AUTH_MODE": "token", "HOME": "{home}/without"}, "2.61.0", False),
    ],
)
def test_a_raylet_started_by_hand_is_accepted_only_with_the_clusters_token(
    tmp_path, temp_dir, monkeypatch, environ, ray, is_accepted
):
    (tmp_path / ".ray").mkdir()
    (tmp_path / ".ray/auth_token").write_text(f"{TOKEN}\n")
    spec = head_spec(temp_dir, ray_with_tokens(tmp_path))
    with monkeypatch.context() as by_hand:
        given = {name: value.format(home=tmp_path) for name, value in environ.items()}
        by_hand.setattr("sage_cluster.on_node.starting.start.get_auth_environ", lambda _: given)
        start(spec)
    monkeypatch.setattr("sage_cluster.on_node.starting.versions.query_ray_versions", lambda _: {"ray": ray})
    send_token(monkeypatch, f"{TOKEN}\n")
    if is_accepted:
        assert start({**spec, "token_authentication": True})["already_running"]
        assert (temp_dir / TOKEN_FILE_NAME).read_text() == TOKEN, "later queries on the node need it"
    else:
        with pytest.raises(TokenError, match="another authentication"):
            start({**spec, "token_authentication": True})
        assert not (temp_dir / TOKEN_FILE_NAME).exists()
