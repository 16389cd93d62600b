"""Faults that degrade the cluster link. They never affect the control link."""

from __future__ import annotations

import socket
import time

from sage_lab.faults import nftables
from sage_lab.faults.agent import needs_netem, needs_nftables, needs_tbf
from sage_lab.faults.filtering import Filtering, Queue, at_port
from sage_lab.faults.kinds import BRIEFLY, AtRandom, Family, Kind, Option, Options, Plan
from sage_lab.faults.means import ByLab, OnNode, Probe
from sage_lab.faults.on_node.network_faults import LinkDown
from sage_lab.faults.reach import CONTROLLER_NAME, Reach, reach
from sage_lab.lab import Lab
from sage_lab.providers import Capability

_LOOK = 1.0
_PACKET = 1000
_TIMES_THE_LIMIT = 5
_BUCKET = 16
_HALF = 0.5
_TRIES = 3
_PATIENCE = 2.0


def _seen(lab: Lab, node: str, *, burst: int = 4) -> Reach:
    return reach(lab, node, CONTROLLER_NAME, seconds=_LOOK, size=_PACKET, burst=burst)


def _loses_packets(lab: Lab, node: str, plan: Plan) -> str:
    seen = _seen(lab, node)
    return _loses(seen.into, plan) or _loses(seen.out, plan)


def _loses_out(lab: Lab, node: str, plan: Plan) -> str:
    return _loses(_seen(lab, node).out, plan)


def _loses(direction: dict[str, int], plan: Plan) -> str:
    """Check that packets are lost, at no less than half the requested rate."""
    total = direction["missing"] + direction["received"]
    if not total:
        return "" if float(plan["percent"]) == 100 else "nothing arrives at all"  # noqa: PLR2004 - 100 percent
    lost = direction["missing"] / total
    enough = lost > 0 and lost >= _HALF * float(plan["percent"]) / 100
    return "" if enough else f"{direction['missing']} of {total} packets are missing"


def _is_whole(lab: Lab, node: str, _: Plan) -> str:
    seen = _seen(lab, node)
    bad = {key: seen.into[key] + seen.out[key] for key in ("missing", "duplicates", "disordered")}
    intact = all(seen.passes) and not any(bad.values())
    return "" if intact else f"{seen}; {', '.join(f'{count} {key}' for key, count in bad.items())}"


def _duplicates(lab: Lab, node: str, _: Plan) -> str:
    seen = _seen(lab, node)
    return "" if seen.out["duplicates"] else f"{seen}, none comes twice"


def _disorders(lab: Lab, node: str, _: Plan) -> str:
    seen = _seen(lab, node)
    return "" if seen.out["disordered"] else f"{seen}, all in order"


def _limits(lab: Lab, node: str, plan: Plan) -> str:
    """Send far more than the limit, and check that less than half arrives in each direction."""
    seen = _seen(lab, node, burst=_burst(plan))
    through = max(direction["received"] / max(1, direction["sent"]) for direction in (seen.into, seen.out))
    return "" if through < _HALF else f"{through:.0%} came through"


def _burst(plan: Plan) -> int:
    """The number of packets to send every 10 ms to exceed the limit several times over."""
    return max(4, _TIMES_THE_LIMIT * int(plan["kilobytes"]) // (100 * _PACKET // 1000))


def _connecting(lab: Lab, node: str) -> float:
    """The round-trip time of the cluster link in seconds, measured as the fastest of several TCP connects."""
    address = (lab.node(node).cluster_address, lab.node(node).port)

    def connect() -> float:
        began = time.monotonic()
        socket.create_connection(address, timeout=5).close()
        return time.monotonic() - began

    return lab.inside(lambda: min(connect() for _ in range(_TRIES)))


def _is_late(lab: Lab, node: str, plan: Plan) -> str:
    took = _connecting(lab, node)
    late = max(1.0, float(plan["milliseconds"]) - float(plan["jitter"]))
    return "" if took * 1000 >= late else f"a round trip took {took * 1000:.1f} ms"


def _is_prompt(lab: Lab, node: str, plan: Plan) -> str:
    return "a round trip is still late" if not _is_late(lab, node, plan) else ""


def _percent(default: float) -> Option:
    return Option("percent", default, "the share of packets affected", least=0.1, most=100)


def _unplugged(lab: Lab, node: str, _: Plan) -> str:
    seen = reach(lab, node, CONTROLLER_NAME)
    return str(seen) if any(seen.passes) else ""


def _plugged(lab: Lab, node: str, _: Plan) -> str:
    seen = reach(lab, node, CONTROLLER_NAME)
    return "" if all(seen.passes) else str(seen)


def _connects(lab: Lab, node: str, _: Plan) -> str:
    """Check TCP from the controller to the node, which may have no source address while its interface is down."""
    target = lab.node(node)
    address = (target.cluster_address, target.port)
    try:
        lab.inside(lambda: socket.create_connection(address, timeout=_PATIENCE).close())
    except OSError as error:
        return f"no connection over the cluster link: {error}"
    return ""


def _refuses(lab: Lab, node: str, plan: Plan) -> str:
    return "" if _connects(lab, node, plan) else "a connection over the cluster link succeeds"


_LOSSY = Filtering(
    effective_probe=_loses_packets,
    recovered_probe=_is_whole,
    rules=lambda _lab, _targets, options: nftables.lossy(float(options["percent"])),
)
_LIMITED = Filtering(
    effective_probe=_limits,
    recovered_probe=_is_whole,
    queue=lambda options: f"tbf rate {int(options['kilobytes']) * 8}kbit burst {_BUCKET}kb latency 50ms",
    rules=lambda _lab, _targets, options: nftables.Filter(into=nftables.limited(int(options["kilobytes"]))),
)


def _limited_filter(_lab: Lab, _targets: tuple[str, ...], options: Options) -> nftables.Filter:
    rules = nftables.limited(int(options["kilobytes"]))
    return nftables.Filter(rules, rules)


def _by_netem(
    name: str,
    does: str,
    queue: Queue,
    seen: Probe,
    *options: Option,
    healed: Probe = _is_whole,
    at_random: AtRandom | None = None,
) -> Kind:
    """Define a fault that applies netem to outgoing packets."""
    means = Filtering(effective_probe=seen, recovered_probe=healed, queue=queue)
    return Kind(name, Family.LINK, does, means, options, Capability.CLUSTER_LINK, needs_netem, at_random=at_random)


KINDS = (
    _by_netem(
        "delayed",
        "Delays the targets' outgoing packets.",
        lambda options: f"netem delay {options['milliseconds']:g}ms {options['jitter']:g}ms",
        _is_late,
        Option("milliseconds", 100.0, "the delay", least=5, most=10_000),
        Option("jitter", 0.0, "the random variation in milliseconds", least=0, most=10_000),
        healed=_is_prompt,
        at_random=BRIEFLY,
    ),
    Kind(
        "lossy",
        Family.LINK,
        "Drops random packets to and from the targets.",
        _LOSSY,
        (_percent(10.0),),
        besides=needs_nftables,
        at_port=at_port(_LOSSY, _LOSSY.rules),
        needs=Capability.CLUSTER_LINK,
        at_random=BRIEFLY,
    ),
    _by_netem(
        "corrupting",
        "Flips bits in the targets' outgoing packets.",
        lambda options: f"netem corrupt {options['percent']:g}%",
        _loses_out,
        _percent(10.0),
    ),
    _by_netem(
        "duplicating",
        "Duplicates the targets' outgoing packets.",
        lambda options: f"netem duplicate {options['percent']:g}%",
        _duplicates,
        _percent(10.0),
    ),
    _by_netem(
        "reordering",
        "Reorders the targets' outgoing packets.",
        lambda options: f"netem delay 20ms reorder {options['percent']:g}%",
        _disorders,
        _percent(25.0),
    ),
    Kind(
        "limited bandwidth",
        Family.LINK,
        "Limits the targets' bandwidth: excess outgoing packets are queued, incoming ones dropped.",
        _LIMITED,
        (Option("kilobytes", 125, "the limit per second", least=8, most=4000),),
        besides=lambda lab: needs_nftables(lab) or needs_tbf(lab),
        at_port=at_port(_LIMITED, _limited_filter),
        needs=Capability.CLUSTER_LINK,
    ),
    Kind(
        "unplugged",
        Family.LINK,
        "Disconnects the targets' cluster link, like a pulled cable.",
        ByLab(
            begin=lambda lab, node, _: lab.node(node).unplug(),
            end=lambda lab, node, _: lab.node(node).plug(),
            effective_probe=_unplugged,
            recovered_probe=_plugged,
        ),
        needs=Capability.UNPLUG,
        at_random=BRIEFLY,
    ),
    Kind(
        "interface down",
        Family.LINK,
        "Takes the cluster network interface down on the targets.",
        OnNode(LinkDown, effective_probe=_refuses, recovered_probe=_connects),
        needs=Capability.CLUSTER_LINK,
    ),
)
