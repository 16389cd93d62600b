"""Injectors for faults that filter network packets.

Packets are normally filtered on the node. If the node's kernel cannot do that, they are filtered on the lab's network
bridge, at the bridge port to which the node is attached.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from sage_lab.faults.kinds import Options, Plan
from sage_lab.faults.means import OffNodeInjector, OnNodeInjector
from sage_lab.faults.nftables import PacketFilter, make_table_name
from sage_lab.faults.on_node.effect import Effect
from sage_lab.faults.on_node.network_faults import PacketFilterEffect
from sage_lab.lab import Lab
from sage_lab.machine import commands

FilterFactory = Callable[[Lab, tuple[str, ...], Options], PacketFilter]
"""A function that builds a packet filter from a lab and a fault's targets and options."""
QdiscFactory = Callable[[Options], str]
"""A function that converts a fault's options to the ``tc`` arguments for a queueing discipline."""
ProbeParametersFactory = Callable[[Lab, tuple[str, ...], Options], Plan]
"""A function that returns additional data for the checks that verify a fault."""


@dataclass(frozen=True)
class PacketFilterInjector(OnNodeInjector):
    """Injects a network fault by adding an nftables table, a tc queueing discipline, or both to each target node."""

    effect_class: type[Effect] = PacketFilterEffect
    make_filter: FilterFactory = lambda _lab, _targets, _options: PacketFilter()
    make_qdisc: QdiscFactory = lambda _options: ""
    make_probe_parameters: ProbeParametersFactory = lambda _lab, _targets, _options: {}

    def _get_extra_parameters(
        self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options
    ) -> Plan:
        del node
        table_name, packet_filter = make_table_name(fault), self.make_filter(lab, targets, options)
        return {
            "table": table_name,
            "rules": packet_filter.render_node_table(table_name) if any(packet_filter) else "",
            "queue": self.make_qdisc(options).split(),
            **self.make_probe_parameters(lab, targets, options),
        }


def make_bridge_injector(injector: PacketFilterInjector, make_filter: FilterFactory) -> OffNodeInjector:
    """Return a variant of ``injector`` that filters packets on the lab's network bridge instead of on the node."""

    def prepare_bridge_rules(lab: Lab, node: str, fault_id: str, targets: tuple[str, ...], options: Options) -> Plan:
        table_name = f"{make_table_name(fault_id)}_{lab.node(node).number}"
        nft_script = make_filter(lab, targets, options).render_bridge_table(table_name, lab.node(node).filtered_at)
        return {"table": table_name, "rules": nft_script, **injector.make_probe_parameters(lab, targets, options)}

    return OffNodeInjector(
        inject_hook=lambda lab, _, plan: _run_nft(lab, plan["rules"]),
        # Declare the table first, so that the deletion succeeds even if it was missing.
        heal_hook=lambda lab, _, plan: _run_nft(
            lab, f"table bridge {plan['table']}\ndelete table bridge {plan['table']}\n"
        ),
        effective_probe=injector.effective_probe,
        recovered_probe=injector.recovered_probe,
        prepare_hook=prepare_bridge_rules,
    )


def _run_nft(lab: Lab, script: str) -> None:
    lab.inside(lambda: commands.run(["nft", "-f", "-"], stdin=script))
