"""Converts the files that labs of earlier releases stored to today's format as they are read."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sage_lab.provider_names import CONTAINER_PROVIDER, STATIC_PROVIDER

UNSAVED_VAGRANT_SETTINGS = {"name": "lab-by-hand", "networks": "198.18.2 198.18.3"}
"""The defaults of ``vagrant up`` in the releases before 0.3.0, which did not save its settings."""
_LIFETIME_BY_PROVIDER = {CONTAINER_PROVIDER: "boot", STATIC_PROVIDER: "own"}


def migrate_lab_description(description: Mapping[str, Any]) -> dict[str, Any]:
    """Return the content of lab.json with the lab's ``lifetime``, which release 0.1.0 did not save."""
    provider = description.get("provider", CONTAINER_PROVIDER)
    return {"provider": provider, "lifetime": _LIFETIME_BY_PROVIDER.get(str(provider), "lab"), **description}


def migrate_slowdown_path(path: Path) -> Path:
    """Return ``path``, or the file in which release 0.1.0 saved the slowdown if only that one exists."""
    old_path = path.with_name("pace")
    return old_path if old_path.exists() and not path.exists() else path


def migrate_ledger_entry(lab_directory: Path, kind: str, target: str) -> list[tuple[str, str]]:
    """Return the (kind, target) pairs that a ledger entry stands for today, in the order of their creation.

    Release 0.1.0 wrote one entry for all machines and networks of a Vagrant lab. Vagrant has a directory for each
    machine.
    """
    if (kind, target) != ("libvirt", lab_directory.name):
        return [(kind, target)]
    nodes = sorted(path.name for path in lab_directory.glob("vagrant/machines/*"))
    return [
        *(("libvirt-network", f"{target}_{role}") for role in ("control", "cluster")),
        *(("libvirt-domain", f"{target}_{node}") for node in nodes),
    ]


def migrate_machine_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that the Vagrant provider saved, with the keys that releases before 0.3.0 lacked.

    Their machines have the topology's numbers, and no management SSH server.
    """
    return {"numbers": {}, "lab_port": None, **settings}
