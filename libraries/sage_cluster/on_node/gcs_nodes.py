"""The GCS's table of nodes, read and changed by direct calls; field numbers are those of Ray's gcs.proto.

The calls are Ray's internals and do not support TLS, so callers fall back on Ray's own client.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from sage_cluster.on_node.grpc_call import Message, call, field

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import RayRow

SERVICE = "/ray.rpc.NodeInfoGcsService"
NODE_ID, ADDRESS, STATE, RESOURCES, NAME, DEATH = 1, 2, 7, 11, 12, 29
UNEXPECTED_TERMINATION = 2


def list_nodes(address: str, port: int, timeout: float, token: str) -> list[RayRow]:
    """All nodes that the GCS knows. Raises OSError, and ValueError for a rejection or an unknown format."""
    reply = _call(address, port, "GetAllNodeInfo", b"", timeout, token)
    return [_row(node) for node in reply.messages(2)]


def unregister_node(address: str, port: int, timeout: float, token: str, *, node_id: str, reason: str) -> None:
    """Tell the GCS that a raylet has ended unexpectedly. Raises as `list_nodes` does."""
    death = field(1, UNEXPECTED_TERMINATION) + field(2, reason.encode())
    _call(address, port, "UnregisterNode", field(1, bytes.fromhex(node_id)) + field(2, death), timeout, token)


def _call(address: str, port: int, method: str, request: bytes, timeout: float, token: str) -> Message:
    reply = Message(call(address, port, f"{SERVICE}/{method}", request, timeout, token))
    status = Message(reply.raw(1))
    if status.integer(1):
        raise ValueError(f"{method} failed: {status.raw(2).decode()}")
    return reply


def _row(node: Message) -> RayRow:
    if not node.raw(NODE_ID) or not node.raw(ADDRESS):
        raise ValueError("a node has no id or no address")
    resources = {entry.raw(1).decode(): entry.double(2) for entry in node.messages(RESOURCES)}
    return {
        "node_id": node.raw(NODE_ID).hex(),
        "node_ip": node.raw(ADDRESS).decode(),
        "node_name": node.raw(NAME).decode(),
        "state": "DEAD" if node.integer(STATE) else "ALIVE",
        "state_message": Message(node.raw(DEATH)).raw(2).decode(),
        "resources": {name: amount for name, amount in resources.items() if not name.startswith("node:")},
    }
