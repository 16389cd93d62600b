"""Asks the GCS for its node table over a connected socket, without importing Ray here or on a node.

The messages are Ray's own, so this check shares no code with the managers. gRPC's own client is of no use: it takes no
socket, and its threads stay in the network of the first lab.
"""

from __future__ import annotations

import socket
import sys
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Any

from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded, StreamReset
from h2.exceptions import H2Error

from sage_results.recording.recording import ALIVE, DEAD

_METHOD = "/ray.rpc.NodeInfoGcsService/GetAllNodeInfo"
_MESSAGE_HEADER_BYTES = 5
"""The length of gRPC's prefix. As zeros, it is a whole empty request."""
_RECEIVE_BYTES = 65536
_MESSAGES_PACKAGE = "_ray_messages"


def fetch_nodes_from_gcs(connection: socket.socket, token: str) -> list[dict[str, Any]]:
    """Return all nodes, with the keys of the dashboard's state API. Raises OSError."""
    try:
        body = _call(connection, token)
    except H2Error as error:
        raise ConnectionError(f"the GCS does not speak plain gRPC: {error}") from error
    return [
        {
            "node_id": node.node_id.hex(),
            "node_ip": node.node_manager_address,
            "state": DEAD if node.state else ALIVE,
            "end_time_ms": node.end_time_ms,
        }
        for node in _import_messages().GetAllNodeInfoReply.FromString(body).node_info_list
    ]


def _call(connection: socket.socket, token: str) -> bytes:
    headers = {":method": "POST", ":scheme": "http", ":path": _METHOD, ":authority": "head", "te": "trailers"}
    headers |= {"content-type": "application/grpc", **({"authorization": f"Bearer {token}"} if token else {})}
    http, body = H2Connection(), bytearray()
    http.initiate_connection()
    http.send_headers(1, list(headers.items()))
    http.send_data(1, bytes(_MESSAGE_HEADER_BYTES), end_stream=True)
    while True:
        connection.sendall(http.data_to_send())
        if not (received := connection.recv(_RECEIVE_BYTES)):
            raise ConnectionError("the GCS closed the connection")
        for event in http.receive_data(received):
            if isinstance(event, DataReceived):
                body += event.data
                http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, StreamEnded | StreamReset):
                if isinstance(event, StreamReset) or not body:
                    raise ConnectionError("the GCS rejected the query; does it have another token?")
                return bytes(body[_MESSAGE_HEADER_BYTES:])


@cache
def _import_messages() -> ModuleType:
    """Import Ray's generated modules as a package of their own, which spares the import of Ray."""
    if not (ray := find_spec("ray")) or not ray.origin:
        raise OSError("Ray is not installed on the controller")
    package = sys.modules[_MESSAGES_PACKAGE] = ModuleType(_MESSAGES_PACKAGE)
    package.__path__ = [str(Path(ray.origin).parent / "core/generated")]
    return import_module(f"{_MESSAGES_PACKAGE}.gcs_service_pb2")
