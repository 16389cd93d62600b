"""Builds the nftables tables that drop or reject a node's packets on the cluster network."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from sage_lab.faults.on_node.network_faults import CLUSTER_INTERFACE

_TOTAL_LOSS_BASIS_POINTS = 10_000


def make_table_name(fault_id: str) -> str:
    """Return the name of the nftables table that holds a fault's rules. The name is the same on every target."""
    return f"sage_fault_{fault_id}"


class PacketFilter(NamedTuple):
    """The nftables rules for a node's incoming and outgoing cluster traffic.

    Example rules are ``drop`` and ``ip saddr 198.18.1.11 drop``. A rule does not include the network interface: the
    render methods add the interface to each rule.
    """

    input_rules: Sequence[str] = ()
    output_rules: Sequence[str] = ()

    def render_node_table(self, table_name: str) -> str:
        """Render the rules as an nftables table to be loaded on the node."""
        chains = [("into", "input", "iifname", self.input_rules), ("out", "output", "oifname", self.output_rules)]
        return _render_table("inet", table_name, chains, CLUSTER_INTERFACE)

    def render_bridge_table(self, table_name: str, bridge_port: str) -> str:
        """Render the rules as an nftables table that filters one port of the lab's network bridge."""
        chains = [
            ("into", "postrouting", "oifname", self.input_rules),
            ("out", "prerouting", "iifname", self.output_rules),
        ]
        return _render_table("bridge", table_name, chains, bridge_port)


def _render_table(
    family: str, table_name: str, chains: Iterable[tuple[str, str, str, Sequence[str]]], interface: str
) -> str:
    lines = [f"table {family} {table_name} {{"]
    for chain, hook, interface_match, rules in chains:
        lines.append(f"  chain {chain} {{")
        # This priority runs before all other tables, so that no earlier verdict hides the fault.
        lines.append(f"    type filter hook {hook} priority -310; policy accept;")
        lines += [f'    {interface_match} "{interface}" {rule}' for rule in rules]
        lines.append("  }")
    return "\n".join([*lines, "}", ""])


DROP_ALL_FILTER = PacketFilter(["drop"], ["drop"])
"""Drops all packets in both directions."""
DROP_INCOMING_FILTER = PacketFilter(input_rules=["drop"])
DROP_OUTGOING_FILTER = PacketFilter(output_rules=["drop"])


def make_address_filter(addresses: Sequence[str]) -> PacketFilter:
    """Return a filter that drops all packets to and from the given addresses."""
    address_list = ", ".join(addresses)
    return PacketFilter([f"ip saddr {{ {address_list} }} drop"], [f"ip daddr {{ {address_list} }} drop"])


def make_port_filter(port: int) -> PacketFilter:
    rules = [f"meta l4proto {{ tcp, udp }} th {port_field} {port} drop" for port_field in ("dport", "sport")]
    return PacketFilter(rules, rules)


def make_reject_filter() -> PacketFilter:
    """Return a filter that rejects all packets, so that connections fail at once instead of timing out."""
    reject_rules = ["meta l4proto tcp reject with tcp reset", "reject"]
    # Let the rejections of incoming packets leave the node.
    accept_error_reply_rules = ["tcp flags & rst == rst accept", "icmp type destination-unreachable accept"]
    return PacketFilter(reject_rules, [*accept_error_reply_rules, *reject_rules])


def make_loss_filter(percent: float) -> PacketFilter:
    loss_basis_points = round(percent * 100)
    # nftables refuses a comparison that is always true.
    rule = (
        f"numgen random mod 10000 < {loss_basis_points} drop"
        if loss_basis_points < _TOTAL_LOSS_BASIS_POINTS
        else "drop"
    )
    return PacketFilter([rule], [rule])


def make_rate_limit_rules(kilobytes_per_second: int) -> list[str]:
    """Return nftables rules that drop all traffic above the rate ``kilobytes_per_second``."""
    return [f"limit rate over {kilobytes_per_second} kbytes/second burst 16 kbytes drop"]
