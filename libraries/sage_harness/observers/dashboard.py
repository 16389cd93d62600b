"""Connect to Ray's dashboard without using the cluster's network.

The connection uses the lab's separate management network, which is called the control link.
"""

from __future__ import annotations

import socket

from sage_cluster import ConfigManager
from sage_lab import Lab
from sage_lab.model import LOOPBACK_ADDRESS

LOOPBACK_BY_WILDCARD_ADDRESS = {"0.0.0.0": LOOPBACK_ADDRESS, "::": "::1"}  # noqa: S104 - nothing is bound here


def connect_to_dashboard(lab: Lab, config: ConfigManager, timeout_seconds: float) -> socket.socket:
    """Open a socket to Ray's dashboard on the head node.

    The address is read from the configuration on every call, because a test may change it. Raises OSError, LabError or
    ConfigError on failure.
    """
    host, port = str(config.get("head.dashboard_host")), int(config.get("head.dashboard_port"))
    return lab.node("head").connect(port, host=LOOPBACK_BY_WILDCARD_ADDRESS.get(host, host), timeout=timeout_seconds)
