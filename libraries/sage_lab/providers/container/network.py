"""Create the isolated network of a container lab.

The lab has a network namespace, named after the lab, with a control bridge and a cluster bridge. Each node has a
namespace named ``<lab>.<node>`` with the interfaces ``control0`` and ``cluster0``. These connect to the bridge ports
``control-<n>`` and ``cluster-<n>``, where n is the last octet of the node's address. The network has no default route,
uplink or IPv6.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabError, LabNameError
from sage_lab.ledger import Ledger, register_undo_handler
from sage_lab.machine import commands, kernel, lock
from sage_lab.machine.mounts import unmount
from sage_lab.machine.namespaces import NETNS_DIRECTORY, call_in_network_namespace
from sage_lab.model import CLUSTER_NETWORK_PREFIX, CONTROL_NETWORK_PREFIX, CONTROLLER_LAST_OCTET, LabNode

PREFIX_BY_NETWORK_NAME = {"control": CONTROL_NETWORK_PREFIX, "cluster": CLUSTER_NETWORK_PREFIX}
NETNS_MOUNT_MARKER_FILE = Path("/run/sage-lab.netns")
"""A marker file that exists if /run/netns was mounted for a lab rather than by another program."""
_LINK_UP_TIMEOUT_SECONDS = 10.0
_ENABLE_LOOPBACK_COMMANDS = ["link set dev lo up"]


class Network:
    """The network of one lab."""

    def __init__(self, lab: str, ledger: Ledger) -> None:
        self.lab_name = lab
        self._ledger = ledger

    @property
    def bridge_namespace_path(self) -> Path:
        """The path of the network namespace that contains the lab's bridges.

        Local processes enter this namespace to reach the nodes.
        """
        return NETNS_DIRECTORY / self.lab_name

    def get_node_namespace_name(self, node: LabNode) -> str:
        return f"{self.lab_name}.{node.name}"

    def get_node_namespace_path(self, node: LabNode) -> Path:
        return NETNS_DIRECTORY / self.get_node_namespace_name(node)

    def build(self, nodes: Sequence[LabNode]) -> None:
        """Create the network namespaces, bridges and veth pairs. Raises LabNameError if a namespace already exists."""
        namespace_names = [self.lab_name, *self._list_node_namespaces(nodes)]
        with lock.hold_host_lock():
            taken_names = [name for name in namespace_names if (NETNS_DIRECTORY / name).exists()]
            if taken_names:
                raise LabNameError(
                    f"network namespaces of these names exist already: {', '.join(taken_names)}",
                    where=str(NETNS_DIRECTORY),
                    fix="choose another --name",
                )
            # Record the directory before the namespaces, so that cleanup removes the namespaces first.
            if NETNS_MOUNT_MARKER_FILE.exists() or NETNS_DIRECTORY not in kernel.list_mount_points():
                self._ledger.record("networks-directory", NETNS_DIRECTORY)
                NETNS_MOUNT_MARKER_FILE.touch()
            for name in namespace_names:
                self._ledger.record("network", name)
            run_ip_batch([f"netns add {name}" for name in namespace_names])
        run_ip_batch(
            [
                *_ENABLE_LOOPBACK_COMMANDS,
                *(
                    line
                    for network_name in PREFIX_BY_NETWORK_NAME
                    for line in self._build_bridge_commands(network_name)
                ),
            ],
            namespace=self.lab_name,
        )
        _disable_forwarding_and_ipv6(self.bridge_namespace_path)
        for node in nodes:
            self.attach_to_bridges(node)

    def rebuild_node_network(self, node: LabNode) -> None:
        """Recreate the node's network, discarding its earlier configuration as a reboot would."""
        # A missing port means that an earlier power-on was interrupted, not that the node is unplugged.
        was_unplugged = f"cluster-{node.number}" in self.read_interfaces() and not self.is_cluster_link_connected(node)
        remove_network_namespace(self.get_node_namespace_name(node))
        # The kernel removes the old links shortly after their namespace. Delete any that still exist.
        delete_commands = "".join(
            f"link delete dev {network_name}-{node.number}\n" for network_name in PREFIX_BY_NETWORK_NAME
        )
        commands.run_unchecked(["ip", "-n", self.lab_name, "-force", "-batch", "-"], stdin=delete_commands)
        run_ip_batch([f"netns add {self.get_node_namespace_name(node)}"])
        self.attach_to_bridges(node)
        if was_unplugged:
            self.disconnect_cluster_link(node)

    def disable_interfaces(self, node: LabNode) -> None:
        """Take a node's network interfaces down.

        If the node is then killed, its peers receive no TCP resets or other packets from it, as in a real power cut.
        """
        run_ip_batch(
            [f"link set dev {network_name}0 down" for network_name in PREFIX_BY_NETWORK_NAME],
            namespace=self.get_node_namespace_name(node),
        )

    def disconnect_cluster_link(self, node: LabNode) -> None:
        """Disable the node's port on the cluster bridge. To the node, this looks like an unplugged cable."""
        commands.run(["ip", "-n", self.lab_name, "link", "set", "dev", f"cluster-{node.number}", "down"])

    def connect_cluster_link(self, node: LabNode) -> None:
        """Enable the node's port on the cluster bridge. If the node is on, wait for the link to come up.

        Raises LabError if the link stays down.
        """
        bridge_port = f"cluster-{node.number}"
        commands.run(["ip", "-n", self.lab_name, "link", "set", "dev", bridge_port, "up"])

        def get_unexpected_link_state() -> str:
            interfaces_by_name = self.read_interfaces()
            state: str = interfaces_by_name[bridge_port]["operstate"]
            is_node_off = interfaces_by_name[f"control-{node.number}"]["operstate"] != "UP"
            return "" if is_node_off or state == "UP" else state

        if state := wait_while(get_unexpected_link_state, Deadline(_LINK_UP_TIMEOUT_SECONDS)):
            raise LabError(
                f"the link is {state} {_LINK_UP_TIMEOUT_SECONDS:g} s after it was plugged",
                where=f"{node.name}, port {bridge_port}",
                fix="check the node's end: ip link show cluster0",
            )

    def is_cluster_link_connected(self, node: LabNode) -> bool:
        bridge_port = self.read_interfaces().get(f"cluster-{node.number}", {"flags": []})
        return "UP" in bridge_port["flags"]

    def read_interfaces(self) -> dict[str, dict[str, Any]]:
        """Return the ``ip link`` details of each interface in the lab's network namespace, keyed by name."""
        output = commands.run(["ip", "-n", self.lab_name, "-json", "link", "show"]).stdout
        return {link["ifname"]: link for link in json.loads(output)}

    def _list_node_namespaces(self, nodes: Sequence[LabNode]) -> list[str]:
        return [self.get_node_namespace_name(node) for node in nodes]

    def _build_bridge_commands(self, bridge_name: str) -> list[str]:
        # By default a bridge uses the MAC address of one of its ports. That port would then keep receiving its node's
        # packets while unplugged.
        mac_address = make_mac_address(bridge_name, CONTROLLER_LAST_OCTET)
        return [
            f"link add name {bridge_name} address {mac_address} type bridge stp_state 0 forward_delay 0 "
            "mcast_snooping 0",
            f"link set dev {bridge_name} addrgenmode none",
            f"address add {PREFIX_BY_NETWORK_NAME[bridge_name]}.{CONTROLLER_LAST_OCTET}/24 dev {bridge_name}",
            f"link set dev {bridge_name} up",
        ]

    def attach_to_bridges(self, node: LabNode) -> None:
        """Connect a node to the control and cluster bridges. Its MAC addresses stay the same across power cycles."""
        node_namespace = self.get_node_namespace_name(node)
        bridge_side_commands: list[str] = []
        node_side_commands = list(_ENABLE_LOOPBACK_COMMANDS)
        for network_name, network_prefix in PREFIX_BY_NETWORK_NAME.items():
            bridge_port, interface = f"{network_name}-{node.number}", f"{network_name}0"
            bridge_side_commands += [
                f"link add name {bridge_port} type veth peer name {interface} "
                f"address {make_mac_address(network_name, node.number)} netns {node_namespace}",
                f"link set dev {bridge_port} addrgenmode none master {network_name}",
                f"link set dev {bridge_port} up",
            ]
            node_side_commands += [
                f"link set dev {interface} addrgenmode none",
                f"address add {network_prefix}.{node.number}/24 dev {interface}",
                f"link set dev {interface} up",
            ]
        run_ip_batch(bridge_side_commands, namespace=self.lab_name)
        run_ip_batch(node_side_commands, namespace=node_namespace)
        _disable_forwarding_and_ipv6(self.get_node_namespace_path(node))


def make_mac_address(network_name: str, last_octet: int) -> str:
    """Return the MAC address for a machine in the ``control`` or ``cluster`` network.

    ``last_octet`` is the last number of the machine's IP address.
    """
    return f"02:00:c6:12:{list(PREFIX_BY_NETWORK_NAME).index(network_name):02x}:{last_octet:02x}"


def run_ip_batch(ip_commands: list[str], *, namespace: str | None = None) -> None:
    """Run commands with ``ip -batch``, optionally in a named network namespace. Raises HostCommandError."""
    # After `netns add`, ip returns to its original network namespace. A rootless lab may only return to one that it
    # created, hence `unshare`.
    command_prefix = ["ip", "-n", namespace] if namespace else ["unshare", "--net", "ip"]
    commands.run([*command_prefix, "-batch", "-"], stdin="".join(f"{line}\n" for line in ip_commands))


def _disable_forwarding_and_ipv6(netns_path: Path) -> None:
    """Disable IP forwarding and IPv6 in a network namespace.

    A new namespace would otherwise inherit the host's forwarding setting.
    """

    def write_sysctls() -> None:
        for key, value in (("ipv4/ip_forward", "0"), ("ipv6/conf/all/disable_ipv6", "1")):
            sysctl_path = Path("/proc/sys/net") / key
            if sysctl_path.exists():
                sysctl_path.write_text(value, encoding="utf-8")

    call_in_network_namespace(netns_path, write_sysctls)


@register_undo_handler(
    "network", is_owned_by_lab=lambda lab, target: "/" not in target and target.partition(".")[0] == lab.name
)
def remove_network_namespace(name: str) -> bool:
    """Remove a named network namespace and all of its interfaces."""
    path = NETNS_DIRECTORY / name
    namespace_existed = path.exists()
    if path in kernel.list_mount_points():
        kernel.umount(path, kernel.MNT_DETACH)
    path.unlink(missing_ok=True)
    return namespace_existed


@register_undo_handler("networks-directory", is_owned_by_lab=lambda _, target: target == str(NETNS_DIRECTORY))
def remove_netns_directory(target: str) -> bool:
    """Unmount and remove /run/netns, if a lab created the mount and no network namespaces remain in it."""
    directory = Path(target)
    with lock.hold_host_lock():
        if not NETNS_MOUNT_MARKER_FILE.exists() or (directory.exists() and any(directory.iterdir())):
            return False
        was_mounted = unmount(target)
        if directory.exists():
            directory.rmdir()
        NETNS_MOUNT_MARKER_FILE.unlink()
    return was_mounted
