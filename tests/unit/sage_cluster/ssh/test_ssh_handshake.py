"""Servers that fail in the midst of a login."""

from __future__ import annotations

import socket
import threading
from contextlib import ExitStack
from pathlib import Path

import paramiko
import pytest

from sage_cli.waiting import Deadline
from sage_cluster.config.schema import Config, SshConfig
from sage_cluster.errors import ConnectionLostError, UnknownHostError
from sage_cluster.ssh import handshake
from sage_cluster.ssh.client_config import SshRoute
from sage_cluster.ssh.connection import Target
from sage_cluster.ssh.handshake import open_connection


@pytest.mark.slow
def test_a_handshake_that_does_not_end_in_time_says_so(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        ended = threading.Event()

        def greet() -> None:
            connection, _ = server.accept()
            with connection:
                connection.sendall(b"SSH-2.0-overloaded\r\n")
                ended.wait(30)

        thread = threading.Thread(target=greet)
        thread.start()
        settings = SshConfig(connect_timeout=3, known_hosts=str(tmp_path / "known_hosts"))
        try:
            with pytest.raises(ConnectionLostError, match=r"handshake did not end within 3 s") as caught:
                open_connection(Target("127.0.0.1", server.getsockname()[1]), settings)
        finally:
            ended.set()
            thread.join()
    assert "ssh.connect_timeout" in caught.value.fix


def test_an_sshd_that_shuts_this_machine_out_says_why(tmp_path: Path) -> None:
    """Since OpenSSH 9.8, after failed logins."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def refuse() -> None:
            connection, _ = server.accept()
            with connection:
                connection.sendall(b"Not allowed at this time\r\n")

        thread = threading.Thread(target=refuse)
        thread.start()
        with pytest.raises(ConnectionLostError, match="temporarily refuses logins from this machine") as caught:
            open_connection(Target("127.0.0.1", server.getsockname()[1]), SshConfig())
        thread.join()
    assert "PerSourcePenalties" in caught.value.fix


class _HangsUp(paramiko.ServerInterface):
    """An sshd whose time for a login is over: it closes when it is asked to let somebody in."""

    def __init__(self, transport: paramiko.Transport) -> None:
        self._transport = transport

    def get_allowed_auths(self, username: str) -> str:
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        self._transport.close()
        return paramiko.AUTH_FAILED


def test_a_connection_that_ends_during_the_login_is_no_refused_key(tmp_path: Path) -> None:
    key = paramiko.RSAKey.generate(2048)
    key.write_private_key_file(str(tmp_path / "key"))
    with socket.create_server(("127.0.0.1", 0)) as server:
        kept: list[paramiko.Transport] = []

        def serve() -> None:
            transport = paramiko.Transport(server.accept()[0])
            kept.append(transport)
            transport.add_server_key(paramiko.RSAKey.generate(2048))
            transport.start_server(event=threading.Event(), server=_HangsUp(transport))

        thread = threading.Thread(target=serve)
        thread.start()
        settings = SshConfig(
            user="sage",
            key_path=str(tmp_path / "key"),
            known_hosts=str(tmp_path / "known_hosts"),
            host_keys="accept-new",
            connect_timeout=20,
        )
        with pytest.raises(ConnectionLostError, match="ended the connection during the login of user 'sage'"):
            open_connection(Target("127.0.0.1", server.getsockname()[1]), settings)
        thread.join()
    kept[0].close()


@pytest.mark.parametrize("host", ["a..b", "x" * 64, "worker-1..example.org"])
def test_a_misspelt_host_is_named(tmp_path: Path, host: str) -> None:
    """Not as a codec's failure; and it is that node's error alone, as the file may say it."""
    with pytest.raises(UnknownHostError, match="this is not a valid host name: each part between the dots") as caught:
        open_connection(Target(host), SshConfig(known_hosts=str(tmp_path / "known")))
    assert str(caught.value).startswith(f"{host}: ")
    assert Config.model_validate({"workers_ssh_hosts": [host, "good"]}).workers[0].host == host


def test_a_silent_address_leaves_time_for_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    """As one of IPv6 behind a firewall that drops packets."""
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as silent,
        socket.create_server(("127.0.0.1", 0)) as server,
        ExitStack() as queue,
    ):
        for _ in range(4):  # which fill its queue: it answers nobody any more
            waiting = queue.enter_context(socket.socket())
            waiting.setblocking(False)
            waiting.connect_ex(silent.getsockname())
        tcp = (socket.AF_INET, socket.SOCK_STREAM, 0, "")
        monkeypatch.setattr(
            handshake, "_resolve_host", lambda *_: [(*tcp, one.getsockname()) for one in (silent, server)]
        )
        with handshake._connect_tcp(Target("a"), SshRoute("a", 22, "", ()), Deadline(2.0)) as sock:
            assert sock.getpeername() == server.getsockname()


def test_behind_a_proxy_a_line_may_come_before_the_banner() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(b"Welcome\r\n")
        threading.Timer(0.2, theirs.sendall, [b"SSH-2.0-x\r\n"]).start()
        handshake._await_banner(Target("a"), ours, 10.0)
        assert ours.recv(100).endswith(b"SSH-2.0-x\r\n"), "it is left unread"


def test_behind_a_proxy_a_connection_that_ends_before_the_banner_is_noticed() -> None:
    ours, theirs = socket.socketpair()
    with ours:
        theirs.sendall(b"Welcome\r\n")
        theirs.close()
        with pytest.raises(ConnectionLostError, match="closed the connection before its banner; it says 'Welcome"):
            handshake._await_banner(Target("a"), ours, 10.0)
