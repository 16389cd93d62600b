"""Refuses a configuration that names a running cluster's head, but only one of its ``temp_dir`` and its port."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.session.sessions import HEAD_HOST_VARIABLE, RAYLET_PID_VARIABLE, list_readable_processes
from sage_cluster.on_node.system.ports import CONNECT_TIMEOUT_SECONDS, get_connection_error
from sage_cluster.on_node.system.processes import get_environ_value, get_process_uid

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec
    from sage_cluster.on_node.session.sessions import Process


class SecondClusterError(CannotError):
    """The request is for a second cluster that cannot run beside the first, or for the first with an edited file."""

    def __init__(self, message: str, *, fix: str) -> None:
        super().__init__(message)
        self.advice = fix


def check_same_port(spec: NodeSpec) -> None:
    """Raise SecondClusterError if a live cluster with another port has this node's ``temp_dir``."""
    for raylet in _list_raylets_of_head(spec):
        host, _, port = raylet.gcs_address.rpartition(":")
        is_other_port = raylet.session and port.isdecimal() and int(port) != spec["head_port"]
        if is_other_port and not get_connection_error(host.strip("[]"), int(port), CONNECT_TIMEOUT_SECONDS):
            raise SecondClusterError(
                f"a cluster on port {port} runs in {spec['temp_dir']}, and this file has the port {spec['head_port']}",
                fix="for a second cluster, give head and worker a temp_dir of their own; "
                f"to manage the running one, set head.head_port to {port}",
            )


def check_not_running_elsewhere(spec: NodeSpec) -> None:
    """Raise SecondClusterError if this node runs for the same head and port in another ``temp_dir``."""
    for raylet in _list_raylets_of_head(spec):
        is_same_node = raylet.options.get("--node-name") == spec["name"]
        if is_same_node and not raylet.session and raylet.gcs_address.endswith(f":{spec['head_port']}"):
            raise SecondClusterError(
                f"Ray runs here for this head and port in {raylet.node_temp_dir}, and this file has {spec['temp_dir']}",
                fix="to stop that cluster, set its temp_dir again; for a second cluster, choose other ports",
            )


def _list_raylets_of_head(spec: NodeSpec) -> list[Process]:
    return [
        process
        for process in list_readable_processes(spec["temp_dir"])
        if process.role == "raylet"
        and get_environ_value(process.environ, HEAD_HOST_VARIABLE) == spec.get("cluster")
        and not get_environ_value(process.environ, RAYLET_PID_VARIABLE)  # a task's own Ray inherits the variables
        and get_process_uid(process.pid) == os.geteuid()
    ]
