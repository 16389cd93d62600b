"""Detects traffic to a server from the socket statistics of the nodes."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

ByteCountsByClient = Mapping[str, int | None]
"""The byte count of each client socket. It is 0 for a closed socket, and None if the kernel reports no count."""


def parse_connection_byte_counts(ss_output: str, server: str, clients: Collection[str]) -> ByteCountsByClient:
    """Parse the output of ``ss -HOtina``, and return the byte count of each connection from ``clients`` to ``server``.

    ``clients`` contains IP addresses. ``server`` has the form ``address:port``.
    """
    byte_counts_by_client: dict[str, int | None] = {}
    for line in ss_output.splitlines():
        endpoints = {re.sub(r"\[::ffff:(.*)\]", r"\1", endpoint) for endpoint in line.split()[3:5]}
        for client in endpoints - {server} if server in endpoints else ():
            if client.rpartition(":")[0] in clients:
                lacks_byte_counts = line.startswith("ESTAB") and "segs_" not in line
                byte_counts = re.findall(r"bytes_(?:sent|received):(\d+)", line)
                byte_counts_by_client[client] = None if lacks_byte_counts else sum(map(int, byte_counts))
    return byte_counts_by_client


def has_traffic(old_sample: ByteCountsByClient, new_sample: ByteCountsByClient) -> bool:
    """Return whether any client connected or exchanged data between two samples. Idle connections do not count."""
    return any(
        client not in old_sample or byte_count is None or byte_count > (old_sample[client] or 0)
        for client, byte_count in new_sample.items()
    )
