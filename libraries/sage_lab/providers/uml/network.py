"""Connect User Mode Linux machines to the lab's bridges through tap devices."""

from __future__ import annotations

from collections.abc import Sequence

from sage_lab.model import LabNode
from sage_lab.providers.container.network import PREFIX_BY_NETWORK_NAME, Network, run_ip_batch
from sage_lab.providers.uml.kernel import get_machine_owner_uid


class TapNetwork(Network):
    """A lab network that connects machines through tap devices. The devices survive a node's power-off."""

    def attach_to_bridges(self, node: LabNode) -> None:
        """Create a node's tap devices and attach them to the lab's bridges.

        The devices belong to the user that runs the node's kernel.
        """
        ip_commands: list[str] = []
        for network_name in PREFIX_BY_NETWORK_NAME:
            tap_device = f"{network_name}-{node.number}"
            ip_commands += [
                f"tuntap add dev {tap_device} mode tap user {get_machine_owner_uid()}",
                f"link set dev {tap_device} addrgenmode none master {network_name}",
                f"link set dev {tap_device} up",
            ]
        run_ip_batch(ip_commands, namespace=self.lab_name)

    def disconnect_cluster_link(self, node: LabNode) -> None:
        """Disconnect the node from the cluster network by detaching its tap device from the bridge.

        The tap device stays up, because the guest does not notice when a tap device that was down comes back up.
        """
        run_ip_batch([f"link set dev cluster-{node.number} nomaster"], namespace=self.lab_name)

    def connect_cluster_link(self, node: LabNode) -> None:
        run_ip_batch([f"link set dev cluster-{node.number} master cluster"], namespace=self.lab_name)

    def is_cluster_link_connected(self, node: LabNode) -> bool:
        return "master" in self.read_interfaces().get(f"cluster-{node.number}", {})

    def _list_node_namespaces(self, nodes: Sequence[LabNode]) -> list[str]:
        del nodes
        return []
