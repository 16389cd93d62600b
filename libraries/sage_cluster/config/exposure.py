"""Chooses the path of the authentication token, and warns about clusters that run without a token."""

from __future__ import annotations

import hashlib
import os
import shlex
from pathlib import Path

from sage_cluster.config.schema import Config
from sage_cluster.on_node.starting.ray_arguments import (
    AGENT_LISTEN_PORT_OPTION,
    DEFAULT_PORT_BY_OPTION,
    RAY_CLIENT_PORT_OPTION,
    get_port_option,
)

TOKENS_DIRECTORY = "~/.sage/tokens"


def get_default_token_path(config_path: Path) -> str:
    """Return the file for the token of a configuration that names none.

    The home directory keeps the token out of the project's repository. Each configuration has its own file, because
    the heads of different clusters can have the same name.
    """
    name = hashlib.sha256(os.fsencode(os.path.realpath(config_path))).hexdigest()[:12]
    return os.path.expanduser(f"{TOKENS_DIRECTORY}/{name}")  # noqa: PTH111 - as for the paths in the file


def format_open_ports_warning(config: Config, config_path: Path) -> str:
    """Return a warning that lists Ray's unauthenticated ports and explains how to protect them."""
    head = config.head
    client_port = get_port_option(
        head.ray_args,
        RAY_CLIENT_PORT_OPTION,
        head.ray_client_server_port or DEFAULT_PORT_BY_OPTION[RAY_CLIENT_PORT_OPTION],
    )
    ports = [f"{head.head_port} (GCS)", f"{client_port} (Ray Client)"]
    ports += [f"{head.dashboard_port} (dashboard, on {head.dashboard_host})"] if head.dashboard else []
    agent_port = get_port_option(
        head.ray_args, AGENT_LISTEN_PORT_OPTION, DEFAULT_PORT_BY_OPTION[AGENT_LISTEN_PORT_OPTION]
    )
    fix = (
        "install Ray 2.52 or newer, which has tokens, and restart"
        if config.cluster.auth_token_path
        else f"close them: sage-cluster --config {shlex.quote(str(config_path))} restart --auth"
    )
    return (
        f"Ray requires no token, so anyone who reaches its ports can run code as the cluster's user: "
        f"{', '.join(ports)} on the head, and on every node {agent_port} (agent), the raylet's and the workers'; {fix}"
    )
