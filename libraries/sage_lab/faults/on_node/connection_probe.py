"""Probes a TCP port. Runs on a node or on the controller."""

from __future__ import annotations

import socket
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import ProbeRequest

_TIMEOUT = 1.0
_IMMEDIATE_SECONDS = 0.5


def probe(address: str, port: int) -> str:
    """Connect and close. Returns the outcome as text that follows "a connection"."""
    began = time.monotonic()
    try:
        socket.create_connection((address, port), timeout=_TIMEOUT).close()
    except ConnectionRefusedError:
        took = time.monotonic() - began
        return "was refused at once" if took < _IMMEDIATE_SECONDS else f"was refused after {took:.1f} s"
    except TimeoutError:
        return f"was not answered for {_TIMEOUT:g} s"
    except OSError as error:
        return f"failed: {error}"
    return "was accepted"


def answer(request: ProbeRequest) -> dict[str, str]:
    """Run the probe from the node, and return its ``outcome``."""
    return {"outcome": probe(request["address"], request["port"])}
