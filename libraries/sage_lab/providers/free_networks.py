"""Find subnets that are not yet used by a route, a libvirt network or another lab."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from sage_lab.errors import LabError
from sage_lab.machine import commands

_ADDRESS_POOL = ipaddress.IPv4Network("198.18.0.0/15")
"""The address range that RFC 2544 reserves for benchmarking. Production networks do not use it."""
_RESERVED_SUBNET_COUNT = 2
"""The number of subnets at the start of the pool that are reserved for container labs."""
SAVED_SETTINGS_FILE_NAME = "nodes.json"
"""The file in a lab's directory that records its chosen networks."""
_CATCH_ALL_ROUTE_PREFIX_LENGTH = 1
"""The prefix length of a full-tunnel VPN's routes, 0.0.0.0/1 and 128.0.0.0/1, which override the default route."""


def choose_subnets(
    count: int,
    libvirt_networks_xml: str = "",
    ip_route_output: str | None = None,
    *,
    labs_directory: Path | None = None,
) -> list[str]:
    """Choose ``count`` free /24 networks, and return their prefixes, such as ``198.18.2``.

    Three kinds of network are considered taken:

    - libvirt's networks, as defined in ``libvirt_networks_xml``
    - routed networks, as listed in ``ip_route_output`` (the output of ``ip -json route``)
    - networks that the labs in ``labs_directory`` have reserved

    Raises LabError if too few networks are free.

    Hold ``hold_host_lock()`` from before this call until the result has been saved, so that two labs cannot choose the
    same network.
    """
    routes_json = (
        commands.run(["ip", "-json", "route", "show", "table", "all"]).stdout
        if ip_route_output is None
        else ip_route_output
    )
    used_networks = [
        *_parse_routed_networks(routes_json),
        *_parse_libvirt_networks(libvirt_networks_xml),
        *(_read_lab_networks(labs_directory) if labs_directory else ()),
    ]
    free_prefixes: list[str] = []
    for network in list(_ADDRESS_POOL.subnets(new_prefix=24))[_RESERVED_SUBNET_COUNT:]:
        if not any(network.overlaps(used_network) for used_network in used_networks):
            free_prefixes.append(str(network.network_address).rpartition(".")[0])
        if len(free_prefixes) == count:
            return free_prefixes
    raise LabError(
        f"fewer than {count} networks in {_ADDRESS_POOL} are free",
        where="this machine",
        fix="see 'ip route'; for Vagrant, name two other networks, as in SAGE_NETWORKS='10.213.2 10.213.3'",
    )


def _parse_routed_networks(routes_json: str) -> Iterable[ipaddress.IPv4Network]:
    for route in json.loads(routes_json):
        destination = route["dst"]
        if destination != "default" and ":" not in destination:
            network = ipaddress.IPv4Network(destination, strict=False)
            if network.prefixlen > _CATCH_ALL_ROUTE_PREFIX_LENGTH:
                yield network


def _parse_libvirt_networks(xml: str) -> Iterable[ipaddress.IPv4Network]:
    # Two attributes of one element do not need an XML parser.
    for address, mask in re.findall(r"<ip address='([\d.]+)' (?:netmask|prefix)='([\d.]+)'", xml):
        yield ipaddress.IPv4Network(f"{address}/{mask}", strict=False)


def _read_lab_networks(labs_directory: Path) -> Iterable[ipaddress.IPv4Network]:
    for path in labs_directory.glob(f"*/{SAVED_SETTINGS_FILE_NAME}"):
        # An unreadable file can be ignored. Either it is being rewritten and its networks already exist, or its lab has
        # been removed.
        with contextlib.suppress(ValueError, KeyError):
            settings = load_saved_settings(path)
            yield from (
                ipaddress.IPv4Network(f"{settings[network_name]}.0/24") for network_name in ("control", "cluster")
            )


def load_saved_settings(path: Path) -> dict[str, Any]:
    """Load the settings, such as subnets, that a lab saved when it was built.

    Returns an empty dict if the file does not exist.
    """
    try:
        settings: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError:
        return {}
    return settings
