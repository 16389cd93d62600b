"""What a command that runs on makes of a connection that breaks under it."""

from __future__ import annotations

import socket
import threading
from types import SimpleNamespace
from typing import Any, NoReturn

import paramiko
import pytest

from sage_cluster.errors import ConnectionLostError
from sage_cluster.ssh.connection import SshConnection, SshStream, Target
from sage_cluster.ssh.transport import ClientTransport
from tests.support.waiting import wait_for


class BrokenChannel:
    """A channel of which every use raises the error."""

    def __init__(self, error: Exception) -> None:
        self._error = error
        self.in_buffer = SimpleNamespace(set_event=lambda _: None)

    def exit_status_ready(self) -> bool:
        return False

    def recv_stderr_ready(self) -> bool:
        return False

    def recv_ready(self) -> bool:
        return True

    def settimeout(self, seconds: float) -> None:
        pass

    def sendall(self, data: bytes) -> NoReturn:
        raise self._error

    def recv(self, size: int) -> NoReturn:
        raise self._error

    def close(self) -> NoReturn:
        raise self._error


@pytest.mark.parametrize("method", ["send", "read_lines", "close"])
@pytest.mark.parametrize("error", [EOFError(), paramiko.SSHException("key exchange")])
def test_what_paramiko_raises_when_a_socket_breaks_is_a_lost_connection(method: str, error: Exception) -> None:
    """paramiko's write_all raises a bare EOFError; one that escaped would hide what became of all other nodes."""
    channel: Any = BrokenChannel(error)
    transport: Any = SimpleNamespace(listeners={})
    stream = SshStream(SshConnection(Target("here"), transport, 1.0), channel, transport, 1.0)
    if method == "close":
        stream.close()  # all was said and done before
        return
    with pytest.raises(ConnectionLostError) as caught:
        stream.send("hello") if method == "send" else stream.read_lines(0.1)
    assert caught.value.where == "here"
    assert "the connection broke: " in caught.value.what
    assert not caught.value.what.removeprefix("the connection broke: ").startswith(";"), "it says why"


class Server(paramiko.ServerInterface):
    """Lets everybody in, and opens what is asked for."""

    def check_auth_none(self, username: str) -> int:
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_request(self, kind: str, chanid: int) -> int:
        return paramiko.OPEN_SUCCEEDED


def test_who_listens_hears_at_once_that_the_command_ended() -> None:
    ours, theirs = socket.socketpair()
    server, client = paramiko.Transport(theirs), ClientTransport(ours, tuple)
    server.add_server_key(paramiko.ECDSAKey.generate())
    server.start_server(threading.Event(), Server())
    client.start_client(timeout=10)
    client.auth_none("sage")
    stream = SshStream(SshConnection(Target("here"), client, 1.0), client.open_session(), client, 1.0)
    command = server.accept(10)
    heard: list[bool] = []

    def listen() -> float:
        heard.append(stream.is_readable())
        return 60.0

    stream.add_listener(listen)
    wait_for(lambda: heard, [False])  # now it waits for a minute, unless something comes
    command.shutdown_write()
    wait_for(lambda: heard[-1])
    stream.close()
    client.close()
    server.close()
