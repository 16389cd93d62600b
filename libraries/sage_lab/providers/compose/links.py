"""Control the two network links of a Compose node. Each link is a veth pair between the node and the host."""

from __future__ import annotations

import json
from typing import Any

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabError
from sage_lab.machine import commands

_INTERFACE_NAMES = ("control0", "cluster0")
_LINK_CHANGE_TIMEOUT_SECONDS = 5.0


def disable_interfaces(container_pid: int) -> None:
    """Take a node's network interfaces down, so that no packets reach its peers when the node is killed."""
    for interface_name in _INTERFACE_NAMES:
        commands.run([*_build_nsenter_prefix(container_pid), "ip", "link", "set", "dev", interface_name, "down"])


def is_cluster_link_connected(container_pid: int) -> bool:
    return "LOWER_UP" in _get_cluster_interface(container_pid)["flags"]


def set_cluster_link_state(container_pid: int, *, plugged_in: bool) -> None:
    """Connect a node to the cluster network or disconnect it, and wait until the node sees the change.

    This sets the host end of the node's veth pair up or down. Raises LabError if that end is not in the current network
    namespace, or if the link state does not change.
    """
    host_link_name_by_index = {link["ifindex"]: link["ifname"] for link in _list_interfaces([])}
    host_link_index = _get_cluster_interface(container_pid)["link_index"]
    if host_link_index not in host_link_name_by_index:
        raise LabError(
            "the host end of its cluster link is not in this network namespace",
            where=f"process {container_pid}",
            fix="use the engine from the network namespace that it runs in",
        )
    commands.run(["ip", "link", "set", "dev", host_link_name_by_index[host_link_index], "up" if plugged_in else "down"])
    if wait_while(
        lambda: is_cluster_link_connected(container_pid) != plugged_in, Deadline(_LINK_CHANGE_TIMEOUT_SECONDS)
    ):
        raise LabError(
            f"the link does not change within {_LINK_CHANGE_TIMEOUT_SECONDS:g} s: "
            f"{_get_cluster_interface(container_pid)}",
            where=f"process {container_pid}, link {host_link_name_by_index[host_link_index]}",
            fix=f"check it on this machine: ip link show {host_link_name_by_index[host_link_index]}",
        )


def _get_cluster_interface(container_pid: int) -> dict[str, Any]:
    for link in _list_interfaces(_build_nsenter_prefix(container_pid)):
        if link["ifname"] == "cluster0":
            return link
    raise LabError("the node has no link cluster0 yet", where=f"process {container_pid}", fix="wait until it is ready")


def _list_interfaces(command_prefix: list[str]) -> list[dict[str, Any]]:
    links: list[dict[str, Any]] = json.loads(commands.run([*command_prefix, "ip", "-json", "link", "show"]).stdout)
    return links


def _build_nsenter_prefix(container_pid: int) -> list[str]:
    return ["nsenter", f"--net=/proc/{container_pid}/ns/net", "--"]
