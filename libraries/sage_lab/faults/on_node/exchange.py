"""Measure packet delivery between two machines by exchanging UDP datagrams.

Both machines run this module. Each is either a lab node or the machine that runs the tests.
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import UdpExchangeRequest

_DATAGRAM_HEADER = struct.Struct("!16sI")
_SEND_INTERVAL_SECONDS = 0.01
_RECEIVE_TIMEOUT_SECONDS = 0.002


def exchange_datagrams(request: UdpExchangeRequest, should_stop: Callable[[], bool]) -> dict[str, int]:
    """Send numbered datagrams to a peer and receive datagrams from it, until ``should_stop`` returns true.

    Returns the counts ``sent``, ``received``, ``missing``, ``duplicates`` and ``disordered``. ``received`` does not
    include duplicates. ``missing`` counts only the lost datagrams between the lowest and highest sequence number
    received. ``disordered`` counts the datagrams that arrived out of order.

    Raises OSError if the local port is in use.
    """
    local_address, peer_address = (
        tuple(address) for address in (request["local"], request["peer"])
    )  # JSON turns tuples into lists
    token = request["token"].encode().ljust(16)[:16]
    received_sequence_numbers: list[int] = []
    num_packets_sent, next_send_at = 0, time.monotonic()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp_socket:
        udp_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        udp_socket.bind(local_address)
        udp_socket.settimeout(_RECEIVE_TIMEOUT_SECONDS)
        while not should_stop():
            if time.monotonic() >= next_send_at:
                next_send_at += _SEND_INTERVAL_SECONDS
                for _ in range(request["burst"]):
                    num_packets_sent += 1
                    _send_datagram(
                        udp_socket,
                        _DATAGRAM_HEADER.pack(token, num_packets_sent).ljust(request["size"], b"\0"),
                        peer_address,
                    )
            _receive_pending_datagrams(udp_socket, token, received_sequence_numbers)
        return {"sent": num_packets_sent, **count_packets(received_sequence_numbers)}


def count_packets(sequence_numbers: Sequence[int]) -> dict[str, int]:
    """Count the received, missing, duplicate and out-of-order sequence numbers."""
    unique_sequence_numbers = set(sequence_numbers)
    num_expected_packets = (
        max(unique_sequence_numbers) - min(unique_sequence_numbers) + 1 if unique_sequence_numbers else 0
    )
    out_of_order_count = sum(
        1 for previous_number, number in zip(sequence_numbers, sequence_numbers[1:]) if number < previous_number
    )
    return {
        "received": len(unique_sequence_numbers),
        "missing": num_expected_packets - len(unique_sequence_numbers),
        "duplicates": len(sequence_numbers) - len(unique_sequence_numbers),
        "disordered": out_of_order_count,
    }


def handle_request(request: UdpExchangeRequest) -> dict[str, int]:
    """Exchange datagrams with a peer for the requested number of seconds, and return the packet counts."""
    deadline = time.monotonic() + request["seconds"]
    return exchange_datagrams(request, lambda: time.monotonic() >= deadline)


def _send_datagram(udp_socket: socket.socket, datagram: bytes, peer_address: tuple[object, ...]) -> None:
    try:
        udp_socket.sendto(datagram, peer_address)
    except (PermissionError, ConnectionError, BlockingIOError, socket.timeout):
        return  # expected on a faulty link
    except OSError as error:
        if error.errno not in _UNREACHABLE_ERRNOS:
            raise


def _receive_pending_datagrams(udp_socket: socket.socket, token: bytes, sequence_numbers: list[int]) -> None:
    try:
        while True:
            datagram = udp_socket.recv(65535)
            if datagram[:16] == token:
                sequence_numbers.append(_DATAGRAM_HEADER.unpack(datagram[: _DATAGRAM_HEADER.size])[1])
    except (socket.timeout, ConnectionError):  # not yet a TimeoutError in Python 3.9
        return


_UNREACHABLE_ERRNOS = {100, 101, 105, 113}
"""The errors that sending over a broken link can cause: ENETDOWN, ENETUNREACH, ENOBUFS and EHOSTUNREACH."""
