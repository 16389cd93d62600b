"""The text of the packet filter's tables, and what an exchange of packets tells."""

import pytest

from sage_lab.faults import nftables
from sage_lab.faults.on_node.exchange import count_packets

FILTERS = {
    "isolated": nftables.DROP_ALL_FILTER,
    "one way in": nftables.DROP_INCOMING_FILTER,
    "one way out": nftables.DROP_OUTGOING_FILTER,
    "halves": nftables.make_address_filter(["198.18.1.10", "198.18.1.1"]),
    "port": nftables.make_port_filter(6379),
    "rejecting": nftables.make_reject_filter(),
    "lossy": nftables.make_loss_filter(10),
    "limited": nftables.PacketFilter(nftables.make_rate_limit_rules(125)),
}
EVERY_TABLE = {name: made.render_node_table("sage_fault_ab") for name, made in FILTERS.items()}


@pytest.mark.parametrize("name", EVERY_TABLE)
def test_a_table_carries_the_fault_s_name_and_meets_the_cluster_link_only(name: str) -> None:
    text = EVERY_TABLE[name]
    assert text.startswith("table inet sage_fault_ab {")
    assert "flush" not in text
    verdicts = [line for line in text.splitlines() if line.split()[-1] in {"drop", "reject", "reset"}]
    assert verdicts
    assert [line for line in verdicts if '"cluster0"' not in line] == []


@pytest.mark.parametrize("name", FILTERS)
def test_the_lab_s_end_of_a_cable_meets_that_node_s_packets_only(name: str) -> None:
    text = FILTERS[name].render_bridge_table("sage_fault_ab_11", "cluster-11")
    assert text.startswith("table bridge sage_fault_ab_11 {")
    for chain, side in (("into", "oifname"), ("out", "iifname")):
        rules = text.partition(f"chain {chain} ")[2].partition("}\n")[0].splitlines()[2:]
        assert [rule for rule in rules if rule.strip() and not rule.strip().startswith(f'{side} "cluster-11" ')] == []


def test_one_way_drops_in_one_chain_only() -> None:
    into, out = (EVERY_TABLE[f"one way {direction}"] for direction in ("in", "out"))
    assert 'iifname "cluster0" drop' in into
    assert "oifname" not in into
    assert 'oifname "cluster0" drop' in out
    assert "iifname" not in out


def test_halves_name_the_other_side_in_both_directions() -> None:
    assert "ip saddr { 198.18.1.10, 198.18.1.1 } drop" in EVERY_TABLE["halves"]
    assert "ip daddr { 198.18.1.10, 198.18.1.1 } drop" in EVERY_TABLE["halves"]


def test_a_port_is_cut_at_either_end() -> None:
    assert EVERY_TABLE["port"].count("th dport 6379 drop") == 2
    assert EVERY_TABLE["port"].count("th sport 6379 drop") == 2


def test_loss_is_in_hundredths_of_a_percent() -> None:
    assert "numgen random mod 10000 < 1000 drop" in EVERY_TABLE["lossy"]
    assert "< 50 drop" in "".join(nftables.make_loss_filter(0.5).input_rules)


def test_a_loss_of_everything_is_no_comparison() -> None:
    assert nftables.make_loss_filter(100).input_rules == ["drop"]
    assert "< 9999 drop" in "".join(nftables.make_loss_filter(99.99).input_rules)


def test_refusals_may_leave() -> None:
    out = EVERY_TABLE["rejecting"].partition("chain out")[2]
    assert out.index("rst accept") < out.index("reject with tcp reset")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ([], (0, 0, 0, 0)),
        ([4, 5, 6], (3, 0, 0, 0)),
        ([4, 7], (2, 2, 0, 0)),
        ([4, 4, 5], (2, 0, 1, 0)),
        ([5, 4, 6], (3, 0, 0, 1)),
    ],
)
def test_what_numbers_tell(seen: list[int], expected: tuple[int, ...]) -> None:
    assert tuple(count_packets(seen).values()) == expected
