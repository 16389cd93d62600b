"""Faults that degrade the network link over which a node talks to the rest of the cluster.

The separate control link, over which tests reach the node, is never affected.
"""

from __future__ import annotations

import socket
import time

from sage_lab.faults import nftables
from sage_lab.faults.agent import check_netem_support, check_nftables_support, check_tbf_support
from sage_lab.faults.filtering import PacketFilterInjector, QdiscFactory, make_bridge_injector
from sage_lab.faults.kinds import (
    SHORT_RANDOM_INJECTION,
    Family,
    Kind,
    Option,
    Options,
    Plan,
    RandomInjectionSettings,
)
from sage_lab.faults.means import NodeProbe, OffNodeInjector, OnNodeInjector
from sage_lab.faults.on_node.network_faults import LinkDown
from sage_lab.faults.reach import CONTROLLER_NAME, TrafficCounts, measure_traffic
from sage_lab.lab import Lab
from sage_lab.providers import Capability

_TRAFFIC_MEASUREMENT_SECONDS = 1.0
_PROBE_PACKET_BYTES = 1000
_PROBE_RATE_TO_LIMIT_RATIO = 5
_TOKEN_BUCKET_KILOBYTES = 16
_EFFECT_THRESHOLD_FRACTION = 0.5
_ROUND_TRIP_SAMPLE_COUNT = 3
_CONNECT_TIMEOUT_SECONDS = 2.0


def _measure_packet_delivery(lab: Lab, node: str, *, packets_per_burst: int = 4) -> TrafficCounts:
    return measure_traffic(
        lab,
        node,
        CONTROLLER_NAME,
        seconds=_TRAFFIC_MEASUREMENT_SECONDS,
        packet_bytes=_PROBE_PACKET_BYTES,
        packets_per_burst=packets_per_burst,
    )


def _why_not_lossy_both_ways(lab: Lab, node: str, plan: Plan) -> str:
    traffic = _measure_packet_delivery(lab, node)
    return _why_packet_loss_too_low(traffic.incoming, plan) or _why_packet_loss_too_low(traffic.outgoing, plan)


def _why_no_outgoing_loss(lab: Lab, node: str, plan: Plan) -> str:
    return _why_packet_loss_too_low(_measure_packet_delivery(lab, node).outgoing, plan)


def _why_packet_loss_too_low(packet_counts: dict[str, int], plan: Plan) -> str:
    """Return an error message if the measured packet loss is less than half of the requested percentage."""
    packet_count = packet_counts["missing"] + packet_counts["received"]
    if not packet_count:
        return "" if float(plan["percent"]) == 100 else "nothing arrives at all"  # noqa: PLR2004 - 100 percent
    loss_rate = packet_counts["missing"] / packet_count
    is_lossy = loss_rate > 0 and loss_rate >= _EFFECT_THRESHOLD_FRACTION * float(plan["percent"]) / 100
    return "" if is_lossy else f"{packet_counts['missing']} of {packet_count} packets are missing"


def _why_link_not_healthy(lab: Lab, node: str, _: Plan) -> str:
    traffic = _measure_packet_delivery(lab, node)
    error_counts = {
        key: traffic.incoming[key] + traffic.outgoing[key] for key in ("missing", "duplicates", "disordered")
    }
    is_healthy = all(traffic.reachability_in_and_out) and not any(error_counts.values())
    return "" if is_healthy else f"{traffic}; {', '.join(f'{count} {key}' for key, count in error_counts.items())}"


def _why_packets_not_duplicated(lab: Lab, node: str, _: Plan) -> str:
    traffic = _measure_packet_delivery(lab, node)
    return "" if traffic.outgoing["duplicates"] else f"{traffic}, none is duplicated"


def _why_packets_not_reordered(lab: Lab, node: str, _: Plan) -> str:
    traffic = _measure_packet_delivery(lab, node)
    return "" if traffic.outgoing["disordered"] else f"{traffic}, all in order"


def _why_not_rate_limited(lab: Lab, node: str, plan: Plan) -> str:
    """Test the bandwidth limit by sending far more traffic than it allows.

    Return an error message if at least half of the packets arrive in either direction.
    """
    traffic = _measure_packet_delivery(lab, node, packets_per_burst=_compute_packets_per_burst(plan))
    delivered_fraction = max(
        packet_counts["received"] / max(1, packet_counts["sent"])
        for packet_counts in (traffic.incoming, traffic.outgoing)
    )
    return "" if delivered_fraction < _EFFECT_THRESHOLD_FRACTION else f"{delivered_fraction:.0%} came through"


def _compute_packets_per_burst(plan: Plan) -> int:
    """Return the size of a test burst, in packets.

    One burst is sent every 10 ms, which gives a rate of several times the bandwidth limit.
    """
    return max(4, _PROBE_RATE_TO_LIMIT_RATIO * int(plan["kilobytes"]) // (100 * _PROBE_PACKET_BYTES // 1000))


def _measure_round_trip_seconds(lab: Lab, node: str) -> float:
    """Measure the round-trip time to a node over the cluster network, in seconds.

    Several TCP connections are opened, and the result is the shortest connect time.
    """
    address = (lab.node(node).cluster_address, lab.node(node).port)

    def measure_connect_seconds() -> float:
        started_at = time.monotonic()
        socket.create_connection(address, timeout=5).close()
        return time.monotonic() - started_at

    return lab.inside(lambda: min(measure_connect_seconds() for _ in range(_ROUND_TRIP_SAMPLE_COUNT)))


def _why_packets_not_delayed(lab: Lab, node: str, plan: Plan) -> str:
    round_trip_seconds = _measure_round_trip_seconds(lab, node)
    min_delay_ms = max(1.0, float(plan["milliseconds"]) - float(plan["jitter"]))
    return "" if round_trip_seconds * 1000 >= min_delay_ms else f"a round trip took {round_trip_seconds * 1000:.1f} ms"


def _why_packets_still_delayed(lab: Lab, node: str, plan: Plan) -> str:
    return "round trips are still delayed" if not _why_packets_not_delayed(lab, node, plan) else ""


def _make_percent_option(default: float) -> Option:
    return Option("percent", default, "the share of packets affected", least=0.1, most=100)


def _why_link_not_down(lab: Lab, node: str, _: Plan) -> str:
    traffic = measure_traffic(lab, node, CONTROLLER_NAME)
    return str(traffic) if any(traffic.reachability_in_and_out) else ""


def _why_link_not_up(lab: Lab, node: str, _: Plan) -> str:
    traffic = measure_traffic(lab, node, CONTROLLER_NAME)
    return "" if all(traffic.reachability_in_and_out) else str(traffic)


def _why_node_not_reachable(lab: Lab, node: str, _: Plan) -> str:
    """Open a TCP connection to the node over the cluster network. Return an error message if that fails.

    Connections from the node are not tested, because a node whose interface is down may have no IP address.
    """
    target = lab.node(node)
    address = (target.cluster_address, target.port)
    try:
        lab.inside(lambda: socket.create_connection(address, timeout=_CONNECT_TIMEOUT_SECONDS).close())
    except OSError as error:
        return f"no connection over the cluster link: {error}"
    return ""


def _why_node_still_reachable(lab: Lab, node: str, plan: Plan) -> str:
    return "" if _why_node_not_reachable(lab, node, plan) else "a connection over the cluster link succeeds"


_PACKET_LOSS_INJECTOR = PacketFilterInjector(
    effective_probe=_why_not_lossy_both_ways,
    recovered_probe=_why_link_not_healthy,
    make_filter=lambda _lab, _targets, options: nftables.make_loss_filter(float(options["percent"])),
)
_RATE_LIMIT_INJECTOR = PacketFilterInjector(
    effective_probe=_why_not_rate_limited,
    recovered_probe=_why_link_not_healthy,
    make_qdisc=lambda options: (
        f"tbf rate {int(options['kilobytes']) * 8}kbit burst {_TOKEN_BUCKET_KILOBYTES}kb latency 50ms"
    ),
    make_filter=lambda _lab, _targets, options: nftables.PacketFilter(
        input_rules=nftables.make_rate_limit_rules(int(options["kilobytes"]))
    ),
)


def _make_rate_limit_filter(_lab: Lab, _targets: tuple[str, ...], options: Options) -> nftables.PacketFilter:
    rules = nftables.make_rate_limit_rules(int(options["kilobytes"]))
    return nftables.PacketFilter(rules, rules)


def _define_netem_fault(
    name: str,
    description: str,
    make_qdisc: QdiscFactory,
    effect_probe: NodeProbe,
    *options: Option,
    recovery_probe: NodeProbe = _why_link_not_healthy,
    random_test_settings: RandomInjectionSettings | None = None,
) -> Kind:
    """Define a fault that passes a node's outgoing packets through netem, the kernel's network emulator."""
    injector = PacketFilterInjector(effective_probe=effect_probe, recovered_probe=recovery_probe, make_qdisc=make_qdisc)
    return Kind(
        name,
        Family.LINK,
        description,
        injector,
        options,
        Capability.CLUSTER_LINK,
        check_netem_support,
        at_random=random_test_settings,
    )


KINDS = (
    _define_netem_fault(
        "delayed",
        "Delays the targets' outgoing packets.",
        lambda options: f"netem delay {options['milliseconds']:g}ms {options['jitter']:g}ms",
        _why_packets_not_delayed,
        Option("milliseconds", 100.0, "the delay", least=5, most=10_000),
        Option("jitter", 0.0, "the random variation in milliseconds", least=0, most=10_000),
        recovery_probe=_why_packets_still_delayed,
        random_test_settings=SHORT_RANDOM_INJECTION,
    ),
    Kind(
        "lossy",
        Family.LINK,
        "Drops random packets to and from the targets.",
        _PACKET_LOSS_INJECTOR,
        (_make_percent_option(10.0),),
        besides=check_nftables_support,
        at_port=make_bridge_injector(_PACKET_LOSS_INJECTOR, _PACKET_LOSS_INJECTOR.make_filter),
        needs=Capability.CLUSTER_LINK,
        at_random=SHORT_RANDOM_INJECTION,
    ),
    _define_netem_fault(
        "corrupting",
        "Flips bits in the targets' outgoing packets.",
        lambda options: f"netem corrupt {options['percent']:g}%",
        _why_no_outgoing_loss,
        _make_percent_option(10.0),
    ),
    _define_netem_fault(
        "duplicating",
        "Duplicates the targets' outgoing packets.",
        lambda options: f"netem duplicate {options['percent']:g}%",
        _why_packets_not_duplicated,
        _make_percent_option(10.0),
    ),
    _define_netem_fault(
        "reordering",
        "Reorders the targets' outgoing packets.",
        lambda options: f"netem delay 20ms reorder {options['percent']:g}%",
        _why_packets_not_reordered,
        _make_percent_option(25.0),
    ),
    Kind(
        "limited bandwidth",
        Family.LINK,
        "Limits the targets' bandwidth: excess outgoing packets are queued, incoming ones dropped.",
        _RATE_LIMIT_INJECTOR,
        (Option("kilobytes", 125, "the limit per second", least=8, most=4000),),
        besides=lambda lab: check_nftables_support(lab) or check_tbf_support(lab),
        at_port=make_bridge_injector(_RATE_LIMIT_INJECTOR, _make_rate_limit_filter),
        needs=Capability.CLUSTER_LINK,
    ),
    Kind(
        "unplugged",
        Family.LINK,
        "Disconnects the targets' cluster link, like a pulled cable.",
        OffNodeInjector(
            inject_hook=lambda lab, node, _: lab.node(node).unplug(),
            heal_hook=lambda lab, node, _: lab.node(node).plug(),
            effective_probe=_why_link_not_down,
            recovered_probe=_why_link_not_up,
        ),
        needs=Capability.UNPLUG,
        at_random=SHORT_RANDOM_INJECTION,
    ),
    Kind(
        "interface down",
        Family.LINK,
        "Takes the cluster network interface down on the targets.",
        OnNodeInjector(LinkDown, effective_probe=_why_node_still_reachable, recovered_probe=_why_node_not_reachable),
        needs=Capability.CLUSTER_LINK,
    ),
)
