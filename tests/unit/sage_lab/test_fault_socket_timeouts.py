"""Socket timeouts on nodes with Python 3.9, where `socket.timeout` is not a `TimeoutError`."""

import socket
from unittest.mock import Mock

import pytest

from sage_lab.faults.on_node import connection_probe, exchange


@pytest.fixture
def time_out(monkeypatch):
    legacy_timeout = type("timeout", (OSError,), {})
    monkeypatch.setattr(socket, "timeout", legacy_timeout)
    return Mock(side_effect=legacy_timeout("timed out"))


def test_a_connection_timeout_is_reported_as_no_answer(time_out, monkeypatch):
    monkeypatch.setattr(socket, "create_connection", time_out)
    assert connection_probe.probe_tcp_port("127.0.0.1", 1).startswith("was not answered")


def test_an_exchange_continues_after_timeouts(time_out):
    udp_socket, received = Mock(sendto=time_out, recv=time_out), []
    exchange._send_datagram(udp_socket, b"", ())
    exchange._receive_pending_datagrams(udp_socket, b"", received)
    assert (time_out.call_count, received) == (2, [])
