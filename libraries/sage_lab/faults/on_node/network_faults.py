"""Faults that filter, delay or cut off the traffic on a node's cluster network interface."""

from __future__ import annotations

import json
import subprocess
from typing import Any

from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

CLUSTER_INTERFACE = "cluster0"
_PROBE_COMMANDS_BY_FEATURE = {
    "netem": (
        ["tc", "qdisc", "add", "dev", "lo", "root", "netem", "delay", "0ms"],
        ["tc", "qdisc", "delete", "dev", "lo", "root"],
    ),
    "tbf": (
        ["tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "1gbit", "burst", "1mb", "latency", "50ms"],
        ["tc", "qdisc", "delete", "dev", "lo", "root"],
    ),
    "nftables": (
        ["nft", "add", "table", "inet", "sage_fault_try"],
        ["nft", "delete", "table", "inet", "sage_fault_try"],
    ),
}


class PacketFilterEffect(Effect):
    """Adds nftables rules, a tc queueing discipline, or both to the cluster network interface.

    The parameters are ``rules`` (an nftables script), ``table`` (the name of the table that the script creates) and
    ``queue`` (the arguments for ``tc``).
    """

    def prepare(self) -> dict[str, Any]:
        """Raise CannotApplyFaultError if the fault needs a queueing discipline and the interface already has one.

        An interface can have only one root queueing discipline.
        """
        existing_qdiscs = list_qdiscs(CLUSTER_INTERFACE)
        if self.plan.get("queue") and existing_qdiscs:
            raise CannotApplyFaultError(
                f"{CLUSTER_INTERFACE} has a queueing discipline already: {', '.join(existing_qdiscs)}"
            )
        return {}

    def apply(self) -> None:
        if self.plan.get("queue"):
            _run_command(["tc", "qdisc", "add", "dev", CLUSTER_INTERFACE, "root", *self.plan["queue"]])
        if self.plan.get("rules"):
            _run_command(["nft", "-f", "-"], self.plan["rules"])

    def heal(self) -> None:
        if self.plan.get("rules") and self.plan["table"] in list_nft_tables():
            _run_command(["nft", "delete", "table", "inet", self.plan["table"]])
        if self.plan.get("queue") and self.plan["queue"][0] in list_qdiscs(CLUSTER_INTERFACE):
            _run_command(["tc", "qdisc", "delete", "dev", CLUSTER_INTERFACE, "root"])


class LinkDown(Effect):
    """Takes the cluster interface down. Healing brings it up and restores its routes."""

    def prepare(self) -> dict[str, Any]:
        """Record the interface's routes so that healing can restore them. Kernel-generated routes are skipped."""
        routes = json.loads(_run_command(["ip", "-json", "route", "show", "dev", CLUSTER_INTERFACE]) or "[]")
        return {"routes": [route for route in routes if route.get("protocol") != "kernel"]}

    def apply(self) -> None:
        _run_command(["ip", "link", "set", "dev", CLUSTER_INTERFACE, "down"])

    def heal(self) -> None:
        _run_command(["ip", "link", "set", "dev", CLUSTER_INTERFACE, "up"])
        for route in self.plan["routes"]:
            gateway_arguments = ["via", route["gateway"]] if "gateway" in route else []
            _run_command(["ip", "route", "replace", route["dst"], *gateway_arguments, "dev", CLUSTER_INTERFACE])

    def why_not_effective(self) -> str:
        return f"{CLUSTER_INTERFACE} is up" if _is_interface_up() else ""

    def why_not_recovered(self) -> str:
        return "" if _is_interface_up() else f"{CLUSTER_INTERFACE} is down"


def _is_interface_up() -> bool:
    return "UP" in json.loads(_run_command(["ip", "-json", "link", "show", "dev", CLUSTER_INTERFACE]))[0]["flags"]


def list_nft_tables() -> list[str]:
    entries = json.loads(_run_command(["nft", "--json", "list", "tables"]) or "{}").get("nftables", [])
    return sorted(entry["table"]["name"] for entry in entries if "table" in entry)


def list_qdiscs(interface: str) -> list[str]:
    """Return the queueing disciplines of a network interface, except those that the kernel adds by default."""
    entries = json.loads(_run_command(["tc", "-json", "qdisc", "show", "dev", interface]) or "[]")
    return [entry["kind"] for entry in entries if entry["handle"] != "0:"]


def list_all_qdiscs() -> list[str]:
    """Return all queueing disciplines on this node, each in the form ``<interface> <kind>``."""
    entries = json.loads(_run_command(["tc", "-json", "qdisc", "show"]) or "[]")
    return sorted(f"{entry['dev']} {entry['kind']}" for entry in entries)


def probe_kernel_feature(request: dict[str, str]) -> dict[str, str]:
    """Test whether the kernel supports a network feature, by adding and removing a test qdisc or table.

    ``request["what"]`` names the feature: ``netem``, ``tbf`` or ``nftables``.

    Returns ``{"refused": error}``. The error is an empty string if the feature works.
    """
    add_command, delete_command = _PROBE_COMMANDS_BY_FEATURE[request["what"]]
    try:
        _run_command(add_command)
        _run_command(delete_command)
    except CannotApplyFaultError as error:
        return {"refused": str(error)}
    return {"refused": ""}


def _run_command(argv: list[str], stdin_text: str | None = None) -> str:
    result = subprocess.run(argv, input=stdin_text, capture_output=True, text=True, check=False, timeout=20)
    if result.returncode != 0:
        raise CannotApplyFaultError(f"{' '.join(argv)}: {result.stderr.strip() or result.returncode}")
    return result.stdout
