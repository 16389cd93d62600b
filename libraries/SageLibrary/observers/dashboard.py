"""Connections from the controller to Ray's dashboard, over the lab's control link."""

from __future__ import annotations

import socket

from sage_cluster import ConfigManager
from sage_lab import Lab
from sage_lab.model import LOOPBACK

LOOPBACK_OF = {"0.0.0.0": LOOPBACK, "::": "::1"}  # noqa: S104 - nothing is bound here


def connect_to_dashboard(lab: Lab, config: ConfigManager, seconds: float) -> socket.socket:
    """Connect to the currently configured address, which suites may change. Raises OSError, LabError, ConfigError."""
    host, port = str(config.get("head.dashboard_host")), int(config.get("head.dashboard_port"))
    return lab.node("head").connect(port, host=LOOPBACK_OF.get(host, host), timeout=seconds)
