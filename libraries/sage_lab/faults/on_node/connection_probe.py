"""Test whether a TCP port accepts connections.

This module is used both on lab nodes and on the machine that runs the tests.
"""

from __future__ import annotations

import socket
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import TcpProbeRequest

_CONNECT_TIMEOUT_SECONDS = 1.0
_IMMEDIATE_REFUSAL_MAX_SECONDS = 0.5


def probe_tcp_port(address: str, port: int) -> str:
    """Try to open a TCP connection, and return a phrase that describes the outcome, such as "was accepted"."""
    started_at = time.monotonic()
    try:
        socket.create_connection((address, port), timeout=_CONNECT_TIMEOUT_SECONDS).close()
    except ConnectionRefusedError:
        elapsed_seconds = time.monotonic() - started_at
        return (
            "was refused at once"
            if elapsed_seconds < _IMMEDIATE_REFUSAL_MAX_SECONDS
            else f"was refused after {elapsed_seconds:.1f} s"
        )
    except (TimeoutError, socket.timeout):  # these differ in Python 3.9
        return f"was not answered for {_CONNECT_TIMEOUT_SECONDS:g} s"
    except OSError as error:
        return f"failed: {error}"
    return "was accepted"


def handle_request(request: TcpProbeRequest) -> dict[str, str]:
    """Try to connect to the requested address and port, and return the result under the key ``outcome``."""
    return {"outcome": probe_tcp_port(request["address"], request["port"])}
