"""Measures the traffic that gets through a node's cluster link, from the controller or another node."""

from __future__ import annotations

import contextlib
import random
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from sage_lab.faults.agent import call
from sage_lab.faults.errors import FaultError
from sage_lab.faults.on_node import connection_probe, exchange
from sage_lab.faults.on_node.protocol import ExchangeOrder, ProbeOrder
from sage_lab.lab import Lab

CONTROLLER_NAME = "controller"
_SECONDS = 0.3
_PORTS = range(20000, 32000)
_PORT = threading.Lock()
"""A given port can be used by only one exchange at a time."""
_FOR_START = 0.6
"""Extra seconds for the peer to run, so that both ends overlap even if the node starts late."""


@dataclass(frozen=True)
class Reach:
    """The counts of ``exchange`` for packets ``into`` and ``out`` of the node. ``sent`` is the sender's count."""

    into: dict[str, int]
    out: dict[str, int]

    @property
    def passes(self) -> tuple[bool, bool]:
        """Whether any packet got through, as (incoming, outgoing)."""
        return self.into["received"] > 0, self.out["received"] > 0

    def __str__(self) -> str:
        return f"{self.into['received']} packets came in, {self.out['received']} out"


def reach(
    lab: Lab, node: str, witness: str, *, port: int = 0, seconds: float = _SECONDS, size: int = 64, burst: int = 1
) -> Reach:
    """Exchange datagrams between the node and ``witness``, which is another node or the controller.

    Both ends use ``port``, or random ports if it is 0. Each sends ``burst`` datagrams of ``size`` bytes every 10 ms.
    Raises FaultError if the controller cannot send.
    """
    there = (lab.node(node).cluster_address, port or random.choice(_PORTS))  # noqa: S311 - no secret
    here = (_address(lab, witness), port or random.choice(_PORTS))  # noqa: S311
    theirs: ExchangeOrder = {
        "local": there,
        "peer": here,
        "token": secrets.token_hex(8),
        "size": size,
        "burst": burst,
        "seconds": seconds,
    }
    ours: ExchangeOrder = {**theirs, "local": here, "peer": there, "seconds": seconds + _FOR_START}
    with _PORT if port else contextlib.nullcontext(), ThreadPoolExecutor(max_workers=1) as pool:
        remote = pool.submit(call, lab, node, exchange.answer, theirs)
        if witness == CONTROLLER_NAME:
            try:
                own = lab.inside(lambda: exchange.exchange(ours, remote.done))
            except OSError as error:
                raise FaultError(f"{error}: nothing was sent to {node}", where=f"controller, UDP {here[1]}") from error
        else:
            own = call(lab, witness, exchange.answer, ours)
        seen = remote.result()
    return Reach(into={**seen, "sent": own["sent"]}, out={**own, "sent": seen["sent"]})


def probe_connection(lab: Lab, node: str) -> dict[str, str]:
    """Try TCP connections to and from the node over the cluster link, and return both outcomes.

    The first goes to the node's SSH server, and the second from the node to another node's SSH server.
    """
    other = next(one for one in lab.nodes if one.name != node)
    here = lab.node(node)
    there: ProbeOrder = {"address": other.cluster_address, "port": other.port}
    return {
        "at the node": lab.inside(lambda: connection_probe.probe(here.cluster_address, here.port)),
        "from the node": call(lab, node, connection_probe.answer, there)["outcome"],
    }


def _address(lab: Lab, witness: str) -> str:
    if witness == CONTROLLER_NAME:
        return lab.controller_address
    return lab.node(witness).cluster_address
