"""Defines a lab's two libvirt networks, which also record who owns the lab and how it was made.

The networks are defined before the first machine and removed after the last. libvirt therefore knows every lab, even
one whose ``.vagrant`` directory is gone.
"""

from __future__ import annotations

import json
import os
import re
from dataclasses import asdict, dataclass
from typing import Any
from xml.etree import ElementTree as ET

from sage_lab.errors import LabError
from sage_lab.machine import lock
from sage_lab.model import CONTROLLER_LAST_OCTET
from sage_lab.providers import free_networks
from sage_lab.providers.vagrant import libvirt
from sage_lab.state import get_state_directory
from sage_lab.vagrant_project import VagrantProject

ROLES = ("control", "cluster")
_CLAIM_TAG = "{urn:sage-cluster-lab}lab"


@dataclass(frozen=True)
class Claim:
    """The ``.vagrant`` directory and the user that own a lab, and a copy of the lab's settings."""

    directory: str
    uid: int
    settings: dict[str, Any]

    def is_held_by(self, project: VagrantProject) -> bool:
        return (self.directory, self.uid) == (str(project.state_directory.resolve()), os.getuid())


def read_claims() -> dict[str, Claim]:
    """Return the claims of all labs in libvirt, keyed by lab name. Labs from before 0.5.0 have none."""
    records = [
        json.loads(text)
        for network in _read_networks().values()
        if (text := network.findtext(f"metadata/{_CLAIM_TAG}"))
    ]
    return {
        record["settings"]["name"]: Claim(record["directory"], record["uid"], record["settings"]) for record in records
    }


def claim_networks(project: VagrantProject, settings: dict[str, Any], prefixes: list[str]) -> dict[str, Any]:
    """Define and start a lab's networks, and return ``settings`` with the prefix of each.

    Without ``prefixes``, existing networks keep theirs and new ones get free ones. Raises LabError if the lab's name or
    a prefix is taken.
    """
    names = [libvirt.make_domain_or_network_name(settings["name"], role) for role in ROLES]
    with lock.hold_host_lock():
        reject_claim_of_another(project, settings["name"])
        networks = _read_networks()
        prefixes = _choose_prefixes(names, prefixes, {name: _get_prefix(network) for name, network in networks.items()})
        settings = {**settings, **dict(zip(ROLES, prefixes, strict=True))}
        claim = Claim(str(project.state_directory.resolve()), os.getuid(), settings)
        for role, name in zip(ROLES, names, strict=True):
            libvirt.define_and_start_network(name, _make_network_xml(name, role, claim, networks.get(name)))
    return settings


def reject_claim_of_another(project: VagrantProject, lab: str) -> None:
    """Raise LabError if another directory or user owns a lab of this name, and the project has none of its machines."""
    claim = read_claims().get(lab)
    if claim and not claim.is_held_by(project) and not project.read_machine_ids():
        raise LabError(
            f"the lab {lab} belongs to {claim.directory} of user {claim.uid}",
            where="libvirt",
            fix="choose another name: SAGE_LAB=NAME vagrant up",
        )


def remove_networks(lab: str) -> None:
    """Remove a lab's networks, and with them its claim. Raises SweepError."""
    with lock.hold_host_lock():
        for role in ROLES:
            libvirt.remove_network(libvirt.make_domain_or_network_name(lab, role))


def has_expiring_leases(lab: str) -> bool:
    """Return whether the lab's control network runs with leases of one hour, as releases before 0.5.0 started it."""
    xml = libvirt.read_network_xml(libvirt.make_domain_or_network_name(lab, "control"), live=True)
    return bool(xml) and not re.search(r"<lease expiry='0'", xml)


def _read_networks() -> dict[str, ET.Element]:
    networks = ET.fromstring(f"<all>{libvirt.dump_networks_xml()}</all>")  # noqa: S314 - libvirt wrote it
    return {network.findtext("name", ""): network for network in networks}


def _get_prefix(network: ET.Element) -> str:
    return next((ip.get("address", "").rpartition(".")[0] for ip in network.iter("ip")), "")


def _choose_prefixes(names: list[str], requested: list[str], prefix_by_network: dict[str, str]) -> list[str]:
    if not requested:
        free = free_networks.choose_subnets(2, libvirt.dump_networks_xml(), labs_directory=get_state_directory())
        return [prefix_by_network.get(name, prefix) for name, prefix in zip(names, free, strict=True)]
    # The plugin finds networks by their addresses, and would silently attach the machines to another lab's.
    for name, prefix in zip(names, requested, strict=True):
        for other_name, other_prefix in prefix_by_network.items():
            if (other_name == name) != (other_prefix == prefix):
                raise LabError(
                    f"{name} needs {prefix}.0/24, but the network {other_name} has {other_prefix}.0/24",
                    where="libvirt",
                    fix="vagrant destroy -f, then 'vagrant up' with other SAGE_NETWORKS, or without",
                )
    return requested


def _make_network_xml(name: str, role: str, claim: Claim, existing: ET.Element | None) -> str:
    prefix = claim.settings[role]
    network = ET.Element("network", ipv6="yes")
    ET.SubElement(network, "name").text = name
    if existing is not None:  # for a new network, libvirt chooses these
        network.extend(element for element in existing if element.tag in {"uuid", "bridge", "mac"})
    ET.SubElement(ET.SubElement(network, "metadata"), _CLAIM_TAG).text = json.dumps(asdict(claim))
    ip = ET.SubElement(network, "ip", address=f"{prefix}.{CONTROLLER_LAST_OCTET}", netmask="255.255.255.0")
    if role == "control":
        dhcp = ET.SubElement(ip, "dhcp")
        # The range serves the machines of earlier releases, and those that join while the network runs.
        ET.SubElement(dhcp, "range", start=f"{prefix}.2", end=f"{prefix}.254")
        for machine in claim.settings["machines"]:
            ET.SubElement(dhcp, "host", mac=machine["control_link"], ip=f"{prefix}.{machine['number']}")
        # A suspended machine cannot renew its lease, and Vagrant finds a machine only by its lease.
        for entry in dhcp:
            ET.SubElement(entry, "lease", expiry="0")
    return ET.tostring(network, encoding="unicode")
