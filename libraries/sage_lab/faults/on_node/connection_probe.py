"""Probes a TCP port. Runs on a node or on the controller."""

from __future__ import annotations

import socket
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import ProbeOrder

_PATIENCE = 1.0
_AT_ONCE = 0.5


def probe(address: str, port: int) -> str:
    """Connect and close. Returns the outcome as text that follows "a connection"."""
    began = time.monotonic()
    try:
        socket.create_connection((address, port), timeout=_PATIENCE).close()
    except ConnectionRefusedError:
        took = time.monotonic() - began
        return "was refused at once" if took < _AT_ONCE else f"was refused after {took:.1f} s"
    except TimeoutError:
        return f"was not answered for {_PATIENCE:g} s"
    except OSError as error:
        return f"failed: {error}"
    return "was accepted"


def answer(order: ProbeOrder) -> dict[str, str]:
    """Run the probe from the node, and return its ``outcome``."""
    return {"outcome": probe(order["address"], order["port"])}
