"""Keeps other users of this machine away from a server on loopback."""

from __future__ import annotations

import os
import socket
import socketserver
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

SOCKET_TABLE = Path("/proc/thread-self/net/tcp")
REFUSAL = b"HTTP/1.0 403 Forbidden\r\n\r\nOnly the user who runs 'sage-lab watch' may connect, over IPv4.\n"


class OwnUserServer(socketserver.TCPServer):
    """A server that admits only its own user, the user who started it with sudo, and root.

    A lab's dashboard has no token, and whoever reaches it can run code beside an application's files and secrets.
    """

    def verify_request(self, request: Any, client_address: Any) -> bool:  # noqa: ANN401 - as in socketserver
        own_uids = {"0", str(os.getuid()), os.environ.get("SUDO_UID", "0")}
        if _find_socket_owner(client_address, request.getsockname()) in own_uids:
            return True
        with suppress(OSError):
            request.sendall(REFUSAL)
        return False


def _find_socket_owner(local: tuple[str, int], remote: tuple[str, int]) -> str | None:
    """Return the uid that has a socket between these addresses open, or None."""
    ends = [f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X}" for host, port in (local, remote)]
    rows = map(str.split, SOCKET_TABLE.read_text(encoding="ascii").splitlines())
    # A socket that its process has closed has no inode, and is listed as root's.
    return next((row[7] for row in rows if row[1:3] == ends and row[9] != "0"), None)
