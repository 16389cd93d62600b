"""Warnings about Ray's dashboard on machines from an inventory file.

A warning is given if the dashboard is open to the whole network, or if the lab cannot connect to it.
"""

from __future__ import annotations

import ipaddress
import shlex
import socket
from contextlib import suppress
from pathlib import Path

from sage_lab.errors import LabError, UnsupportedError, YamlFileError
from sage_lab.model import LOOPBACK_ADDRESS, LabNode
from sage_lab.providers.ssh_access import MachineSshClient
from sage_lab.yaml_file import read_yaml

DASHBOARD_PORT = 8265
_PORT_PROBE_TIMEOUT_SECONDS = 1.0
_DASHBOARD_RISK_TEXT = "anyone who reaches it can run code as the cluster's user"


def collect_config_warnings(config_path: Path) -> list[str]:
    """Return a warning if the configuration exposes Ray's dashboard to the network without authentication."""
    try:
        _, config = read_yaml(config_path)
    except (OSError, YamlFileError):
        return []  # the managers report a broken file and refuse to start
    head_section, cluster_section = (
        section if isinstance(section := config.get(key), dict) else {} for key in ("head", "cluster")
    )
    dashboard_host = str(head_section.get("dashboard_host") or LOOPBACK_ADDRESS)
    has_token = cluster_section.get("auth") is not False or cluster_section.get("auth_token_path")
    if _is_loopback(dashboard_host) or head_section.get("dashboard") is False or has_token:
        return []
    command = _format_sage_cluster_command(config_path)
    return [
        f"Ray's dashboard is configured to listen on {dashboard_host} without authentication: "
        f"{_DASHBOARD_RISK_TEXT}. To close it: "
        f"{command} config set head.dashboard_host {LOOPBACK_ADDRESS}; then, if the cluster runs: {command} restart"
    ]


def collect_head_warnings(head: LabNode, connection: MachineSshClient, config_path: Path) -> list[str]:
    """Return warnings about access to Ray's dashboard on the head node.

    Warns if the head's SSH server forbids port forwarding, which the lab needs to reach the dashboard. Also warns if
    the dashboard port is open to the network, for example because an earlier cluster is still running.
    """
    warnings = []
    try:
        connection.open_tunnel(LOOPBACK_ADDRESS, DASHBOARD_PORT).close()
    except UnsupportedError as error:
        warnings.append(f"{head.name}: {error.what}, so the lab cannot query Ray's dashboard; {error.fix}")
    except (OSError, LabError):
        pass  # nothing listens before Ray starts
    if not _is_loopback(head.cluster_address):
        with (
            suppress(OSError),
            socket.create_connection((head.cluster_address, DASHBOARD_PORT), _PORT_PROBE_TIMEOUT_SECONDS),
        ):
            warnings.append(
                f"port {DASHBOARD_PORT} of {head.name} is open to the network. If it is the dashboard of an earlier "
                f"cluster, {_DASHBOARD_RISK_TEXT}. To close it: {_format_sage_cluster_command(config_path)} stop"
            )
    return warnings


def _format_sage_cluster_command(config_path: Path) -> str:
    return f"sage-cluster --config {shlex.quote(str(config_path))}"


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
