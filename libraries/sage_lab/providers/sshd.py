"""Connects to a node's SSH server from inside the lab's network, to check whether the server answers."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import NodeNotReadyError
from sage_lab.model import LabNode

LabNetworkRunner = Callable[[Callable[[], Any]], Any]
"""A function that runs a callback inside the lab's network and returns the callback's result."""
SSH_PORT = 22


def read_banner(address: str, timeout: float, port: int = SSH_PORT) -> str:
    """Return an SSH server's banner. Raises OSError if none arrives within ``timeout`` seconds."""
    with socket.create_connection((address, port), timeout=timeout) as connection:
        banner = connection.recv(255).decode(errors="replace").strip()
    if not banner.startswith("SSH-"):
        raise OSError(f"it sent {banner!r}, which is not SSH")
    return banner


def is_reachable(call_in_lab_network: LabNetworkRunner, node: LabNode, *, timeout: float = 2.0) -> bool:
    """Return whether the SSH server at the node's control address sends its banner within ``timeout`` seconds."""
    try:
        return bool(call_in_lab_network(lambda: read_banner(node.control_address, timeout, node.port)))
    except OSError:
        return False


def wait_until_reachable(
    call_in_lab_network: LabNetworkRunner, nodes: Sequence[LabNode], *, timeout: float = 30.0
) -> None:
    """Wait until every node sends its SSH banner.

    After ``timeout`` seconds, raises NodeNotReadyError with the last connection error.
    """
    shared_deadline = Deadline(timeout)
    cancel_event = threading.Event()

    def try_read_banner(node: LabNode) -> OSError | None:
        if cancel_event.is_set():
            return None
        try:
            read_banner(node.control_address, max(0.1, shared_deadline.remaining_seconds()), node.port)
        except OSError as error:
            return error
        return None

    def wait_for_node(node: LabNode) -> None:
        if error := wait_while(lambda: try_read_banner(node), shared_deadline):
            raise NodeNotReadyError(
                f"no SSH over the control link after {timeout:g} s: {error}",
                where=f"{node.name}, {node.control_address}:{node.port}",
                fix="the log of the node's console has details",
            ) from error

    def wait_for_all_nodes() -> None:
        with ThreadPoolExecutor(max_workers=max(1, len(nodes))) as pool:
            list(pool.map(wait_for_node, nodes))

    try:
        call_in_lab_network(wait_for_all_nodes)
    finally:
        cancel_event.set()  # after Ctrl-C, the probing threads would keep the process alive until the deadline
