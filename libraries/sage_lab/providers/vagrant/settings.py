"""Chooses the settings that the Vagrantfile reads: names, networks, acceleration, box and sizes."""

from __future__ import annotations

import hashlib
import os
import re
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from sage_cli.data import find
from sage_cli.formats import STAMP
from sage_lab import files
from sage_lab.errors import LabError
from sage_lab.machine import lock
from sage_lab.model import SPARE, LabNode, nodes_of
from sage_lab.progress import Report
from sage_lab.providers import free_networks
from sage_lab.providers.vagrant import box, libvirt
from sage_lab.providers.vagrant.acceleration import requested_acceleration
from sage_lab.providers.vm_access import LAB_PORT
from sage_lab.state import directory_of, home, replace_json
from sage_lab.topology import MIB, Topology
from sage_lab.vagrant_project import FORMER_NAME, VagrantProject

_FORMER_NETWORKS = "198.18.2 198.18.3"
_NETWORKS = re.compile(r"(\d+\.\d+\.\d+)\s+(\d+\.\d+\.\d+)")


def cluster_mac_address(node: LabNode) -> str:
    """The MAC address of a node's cluster link."""
    return f"02:00:c6:13:01:{node.number:02x}"


def wanted_topology(project: VagrantProject) -> Topology:
    """The topology from SAGE_TOPOLOGY, the existing machines or the default, in that order. Raises TopologyError."""
    saved = project.settings() if project.machines() else {}
    if saved and not os.environ.get("SAGE_TOPOLOGY"):
        return Topology.from_mapping(saved["topology"], where=str(project.settings_path))
    return Topology.load(os.environ.get("SAGE_TOPOLOGY") or find("resources/topologies", "default", ".yaml"))


def save(project: VagrantProject, topology: Topology, report: Report) -> None:
    """Save the settings, and create the key, the box and the console files. Raises LabError.

    Existing machines keep their settings.
    """
    existing = project.machines()
    saved = project.settings() if existing else {}
    # The spare is always defined, so that `vagrant up new-worker` can add it.
    nodes = nodes_of(replace(topology, spares=tuple(dict.fromkeys((*topology.spares, SPARE)))))
    _refuse_renumbering(saved, existing, nodes)
    name = saved.get("name") or _name(project, is_new=not existing)
    libvirt.refuse_orphans([libvirt.name_of(name, node.name) for node in nodes if node.name not in existing])
    driver = _driver(saved, report)
    # All machines of a lab need the same Ray, so a new machine uses the same box as the others.
    chosen = box.Box(saved["box"], saved["box_url"]) if saved else box.provide(report)
    if not project.key_path.exists():
        files.make_key(project.key_path, name)
    consoles = Path(os.environ.get("SAGE_CONSOLE") or project.settings_path.with_name("console")).absolute()
    machines = [
        {
            "name": node.name,
            "number": node.number,
            "link": cluster_mac_address(node),
            "autostart": node.name != SPARE or SPARE in (*topology.spares, *existing),
            "console": _console(consoles / f"{libvirt.name_of(name, node.name)}.console.log", saved, node, existing),
        }
        for node in nodes
    ]
    wheels = box.wheels() if os.environ.get("SAGE_BOX") else None  # the project's box has them installed
    settings = {
        **STAMP,
        "saved_at": time.time(),
        "name": name,
        "driver": driver,
        "box": chosen.name,
        "box_url": chosen.url,
        "wheels": str(wheels) if wheels else saved.get("wheels"),
        "topology": topology.as_dict(),
        "machines": machines,
        "cpus": _cpus(driver),
        "memory_mib": topology.memory // MIB,
        "disk_mib": topology.disk // MIB,
        "lab_port": LAB_PORT,
        "lab_key": project.key_path.with_suffix(".pub").read_text(encoding="utf-8").strip(),
        "operator_key": _operator_key(),
    }
    control, cluster = (saved["control"], saved["cluster"]) if saved else _networks(is_new=not existing)
    replace_json(project.settings_path, {**settings, "control": control, "cluster": cluster})


def _name(project: VagrantProject, *, is_new: bool) -> str:
    """The lab's name. The default is unique per directory, since all users of a host share libvirt's names."""
    unique = f"vagrant-{hashlib.sha256(os.fsencode(project.dotfiles)).hexdigest()[:6]}"
    return directory_of(os.environ.get("SAGE_LAB") or (unique if is_new else FORMER_NAME)).name


def _driver(saved: dict[str, Any], report: Report) -> str:
    if not saved:
        return requested_acceleration(report)
    if (wanted := os.environ.get("SAGE_ACCELERATION", "")) not in {"", saved["driver"]}:
        raise LabError(
            f"SAGE_ACCELERATION is {wanted!r}, but the machines were made for {saved['driver']}",
            where="environment",
            fix="unset it, or run 'vagrant destroy -f' first",
        )
    return str(saved["driver"])


def _cpus(driver: str) -> int:
    """The CPUs of each machine: no more than the host has, or they would spin while they wait for each other."""
    # Keeping two emulated CPUs coherent costs more than the second one gives.
    return min(2, os.cpu_count() or 1) if driver == "kvm" else 1


def _networks(*, is_new: bool) -> list[str]:
    given = os.environ.get("SAGE_NETWORKS") or ("" if is_new else _FORMER_NETWORKS)
    if not given:
        with lock.machine():
            return free_networks.choose(2, libvirt.networks(), labs=home())
    if not (match := _NETWORKS.fullmatch(given.strip())):
        raise LabError(
            f"SAGE_NETWORKS is {given!r}",
            where="environment",
            fix=f"give the first three octets of two networks, as in '{_FORMER_NETWORKS}'",
        )
    return list(match.groups())


def _refuse_renumbering(saved: dict[str, Any], existing: dict[str, str], nodes: tuple[LabNode, ...]) -> None:
    numbers = {node.name: node.number for node in nodes}
    created = [machine for machine in saved.get("machines", ()) if machine["name"] in existing]
    if moved := [machine["name"] for machine in created if numbers.get(machine["name"]) != machine["number"]]:
        raise LabError(
            f"the topology would remove or renumber existing machines: {', '.join(moved)}",
            where="SAGE_TOPOLOGY",
            fix=f"vagrant destroy -f {' '.join(moved)}",
        )


def _console(path: Path, saved: dict[str, Any], node: LabNode, existing: dict[str, str]) -> str:
    """Create a machine's console log and return its path. If libvirt created it, this user could not read it."""
    if node.name in existing:
        path = next(
            (Path(machine["console"]) for machine in saved.get("machines", ()) if machine["name"] == node.name), path
        )
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.open("ab" if node.name in existing else "wb").close()
    except OSError as error:
        raise LabError(
            f"the log of a serial console cannot be written: {error.strerror}",
            where=str(path),
            fix="set SAGE_CONSOLE to a directory that you own, or unset it",
        ) from error
    return str(path)


def _operator_key() -> str:
    """An extra public key to authorize for the cluster's user, or an empty string."""
    named = os.environ.get("SAGE_AUTHORIZED_KEY_FILE")
    path = Path(named or "~/.ssh/id_ed25519.pub").expanduser()
    if not named and not path.exists():
        return ""
    try:
        kind, key = path.read_text(encoding="utf-8").split()[:2]
    except (OSError, ValueError):
        kind = key = ""
    # The key passes through a shell on the machines, so drop its comment and validate the rest.
    if not re.fullmatch(r"(ssh|ecdsa|sk)-[\w.@-]+ [\w+/=]+", f"{kind} {key}"):
        raise LabError(
            "this is not a readable public key",
            where=str(path),
            fix="set SAGE_AUTHORIZED_KEY_FILE to a .pub file, or unset it",
        )
    return f"{kind} {key}"
