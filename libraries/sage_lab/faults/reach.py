"""Measure how much traffic gets through the cluster network between a node and another machine."""

from __future__ import annotations

import contextlib
import random
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from sage_lab.faults.agent import call_on_node
from sage_lab.faults.errors import FaultError
from sage_lab.faults.on_node import connection_probe, exchange
from sage_lab.faults.on_node.protocol import TcpProbeRequest, UdpExchangeRequest
from sage_lab.lab import Lab

CONTROLLER_NAME = "controller"
_DEFAULT_MEASUREMENT_SECONDS = 0.3
_RANDOM_PORT_RANGE = range(20000, 32000)
_PROBE_PORT_LOCK = threading.Lock()
"""A lock for exchanges on a fixed port, because only one exchange can use a port at a time."""
_PEER_GRACE_PERIOD_SECONDS = 0.6
"""The extra seconds for which the peer keeps running, so that it overlaps with a node that starts late."""


@dataclass(frozen=True)
class TrafficCounts:
    """Counts of the test packets that were sent to a node (``incoming``) and from it (``outgoing``).

    In both dictionaries, ``sent`` is counted by the sending machine. All other entries, such as ``received``, are
    counted by the receiving machine.
    """

    incoming: dict[str, int]
    outgoing: dict[str, int]

    @property
    def reachability_in_and_out(self) -> tuple[bool, bool]:
        """Return two booleans: whether any incoming packet arrived, and whether any outgoing packet arrived."""
        return self.incoming["received"] > 0, self.outgoing["received"] > 0

    def __str__(self) -> str:
        return f"{self.incoming['received']} packets came in, {self.outgoing['received']} out"


def measure_traffic(
    lab: Lab,
    node: str,
    peer: str,
    *,
    port: int = 0,
    seconds: float = _DEFAULT_MEASUREMENT_SECONDS,
    packet_bytes: int = 64,
    packets_per_burst: int = 1,
) -> TrafficCounts:
    """Exchange UDP datagrams between a node and a peer, and return the packet counts.

    ``peer`` is the name of another node, or "controller" for this machine. Both sides use ``port``, or random ports if
    ``port`` is 0. Each sends ``packets_per_burst`` datagrams of ``packet_bytes`` bytes every 10 ms. Raises FaultError
    if this machine cannot send.
    """
    node_address = (lab.node(node).cluster_address, port or random.choice(_RANDOM_PORT_RANGE))  # noqa: S311 - no secret
    peer_address = (_get_peer_address(lab, peer), port or random.choice(_RANDOM_PORT_RANGE))  # noqa: S311
    node_request: UdpExchangeRequest = {
        "local": node_address,
        "peer": peer_address,
        "token": secrets.token_hex(8),
        "size": packet_bytes,
        "burst": packets_per_burst,
        "seconds": seconds,
    }
    peer_request: UdpExchangeRequest = {
        **node_request,
        "local": peer_address,
        "peer": node_address,
        "seconds": seconds + _PEER_GRACE_PERIOD_SECONDS,
    }
    with _PROBE_PORT_LOCK if port else contextlib.nullcontext(), ThreadPoolExecutor(max_workers=1) as pool:
        node_future = pool.submit(call_on_node, lab, node, exchange.handle_request, node_request)
        if peer == CONTROLLER_NAME:
            try:
                peer_packet_counts = lab.inside(lambda: exchange.exchange_datagrams(peer_request, node_future.done))
            except OSError as error:
                raise FaultError(
                    f"{error}: nothing was sent to {node}", where=f"controller, UDP {peer_address[1]}"
                ) from error
        else:
            peer_packet_counts = call_on_node(lab, peer, exchange.handle_request, peer_request)
        node_packet_counts = node_future.result()
    return TrafficCounts(
        incoming={**node_packet_counts, "sent": peer_packet_counts["sent"]},
        outgoing={**peer_packet_counts, "sent": node_packet_counts["sent"]},
    )


def probe_tcp_in_both_directions(lab: Lab, node: str) -> dict[str, str]:
    """Try one TCP connection to the node and one from the node, and return both outcomes.

    The first goes from this machine to the node's SSH server. The second goes from the node to the SSH server of
    another node. Both use the cluster network.
    """
    other_node = next(candidate for candidate in lab.nodes if candidate.name != node)
    target_node = lab.node(node)
    request: TcpProbeRequest = {"address": other_node.cluster_address, "port": other_node.port}
    return {
        "at the node": lab.inside(
            lambda: connection_probe.probe_tcp_port(target_node.cluster_address, target_node.port)
        ),
        "from the node": call_on_node(lab, node, connection_probe.handle_request, request)["outcome"],
    }


def _get_peer_address(lab: Lab, peer: str) -> str:
    if peer == CONTROLLER_NAME:
        return lab.controller_address
    return lab.node(peer).cluster_address
