"""Look up the interpreter, environment variables and GCS address needed to run a Ray driver on the head node."""

from __future__ import annotations

from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.nodes.spec import get_head_node
from sage_harness.context import Context
from sage_harness.waiting import scale_seconds

NO_AUTH_ENVIRON = {"RAY_AUTH_MODE": "disabled"}
"""The environment that disables token authentication. Since Ray 2.61, authentication is on by default."""


def get_driver_python_path(context: Context) -> str:
    """Return the path of the Python interpreter that runs Ray on the head node."""
    if context.cluster.config.get("cluster.ray_version"):
        python = get_head_node(SharedConfig(context.cluster.config).load()).spec["python_path"]
        return python.replace("~/", "/home/sage/", 1)
    return str(context.cluster.config.get("head.python_path"))


def get_driver_environ(context: Context) -> dict[str, str]:
    """Return the environment variables for running a Ray driver.

    The variables hold the authentication settings and the lab's slowdown factor, by which timeouts are multiplied.
    Authentication is disabled if the cluster has no token.
    """
    auth_token_path = context.cluster.config.get("cluster.auth_token_path")
    auth_environ = context.cluster.head.client_environ() if auth_token_path else NO_AUTH_ENVIRON
    return {**auth_environ, "SAGE_SLOWDOWN": f"{scale_seconds(1):g}"}


def get_gcs_address(context: Context) -> str:
    """Return the ``host:port`` address of the GCS on the head node."""
    return f"{context.lab.node('head').cluster_address}:{context.cluster.config.get('head.head_port')}"
