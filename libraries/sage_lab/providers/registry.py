"""Select and instantiate the provider for a lab."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from sage_lab.errors import LabError
from sage_lab.inventory import Inventory
from sage_lab.machine import user_namespace
from sage_lab.provider_names import (
    CONTAINER_PROVIDER,
    PROVIDER_CLASS_PATHS,
    STATIC_PROVIDER,
    UML_PROVIDER,
    VAGRANT_PROVIDER,
)
from sage_lab.providers import Capability, Provider
from sage_lab.state import find_vagrant_project, get_lab_directory
from sage_lab.topology import Topology
from sage_lab.vagrant_project import VagrantProject

DEFAULT_PROVIDER = CONTAINER_PROVIDER if user_namespace.is_real_root() else UML_PROVIDER
"""The default provider, which depends on the user because containers need root."""


def get_default_provider(lab_name: str | None = None) -> str:
    """Return the name of the provider to use when none is given.

    This is ``vagrant`` if ``vagrant up`` created the named lab. Otherwise it is ``container`` for root and ``uml`` for
    other users.
    """
    return VAGRANT_PROVIDER if find_vagrant_project(get_lab_directory(lab_name).name) else DEFAULT_PROVIDER


def load_provider_class(name: str) -> type[Provider]:
    provider_class: type[Provider] = resolve_name(PROVIDER_CLASS_PATHS[name])
    return provider_class


@dataclass(frozen=True)
class Choice:
    """The specification of a lab: its topology, its provider, and any existing machines that it uses."""

    topology: Topology
    provider: str = DEFAULT_PROVIDER
    inventory: Inventory | None = None
    vagrant_project: VagrantProject | None = None

    @classmethod
    def from_vagrant_project(cls, project: VagrantProject) -> Choice:
        """Create a lab specification from the machines that ``vagrant up`` created.

        Raises LabNotUpError if a required machine is missing.
        """
        from sage_lab.providers.vagrant.adopted import read_project_topology  # noqa: PLC0415 - a lab loads only its own provider

        return cls(read_project_topology(project), VAGRANT_PROVIDER, vagrant_project=project)

    @classmethod
    def of(cls, topology: Topology, provider: str = DEFAULT_PROVIDER, inventory: str | Path | None = None) -> Choice:
        """Create a lab specification. Raises LabError if the topology, provider and inventory are incompatible."""
        if provider not in PROVIDER_CLASS_PATHS:
            raise LabError(
                f"unknown provider {provider!r}", where="lab", fix=f"providers: {', '.join(PROVIDER_CLASS_PATHS)}"
            )
        if topology.ray and (reason := load_provider_class(provider).reasons.get(Capability.OTHER_RAY)):
            raise LabError(
                f"Ray {topology.ray} is not possible here: {reason}",
                where=f"provider {provider}",
                fix=f"leave it out, or use --provider {CONTAINER_PROVIDER}",
            )
        if provider != STATIC_PROVIDER:
            if inventory is not None:
                raise LabError(f"{provider} makes its own machines", where=str(inventory), fix="use --provider static")
            return cls(topology, provider)
        if inventory is None:
            raise LabError("no inventory of existing machines is given", where="lab", fix="add --inventory FILE")
        loaded_inventory = Inventory.load(inventory)
        loaded_inventory.need(topology)
        return cls(loaded_inventory.topology(), provider, loaded_inventory)

    @classmethod
    def from_mapping(cls, content: Mapping[str, Any], where: str) -> Choice:
        """Rebuild a lab specification from the result of ``as_dict``."""
        inventory_data = content.get("inventory")
        return cls(
            Topology.from_mapping(content["topology"], where=where),
            content["provider"],
            Inventory.from_mapping(inventory_data) if inventory_data else None,
            VagrantProject(Path(content["adopted"])) if content.get("adopted") else None,
        )

    def as_dict(self) -> dict[str, Any]:
        """Return the lab specification as a JSON-serializable dict that ``from_mapping`` accepts."""
        return {
            "provider": self.provider,
            "topology": self.topology.as_dict(),
            "inventory": self.inventory.as_dict() if self.inventory else None,
            **({"adopted": str(self.vagrant_project.state_directory)} if self.vagrant_project else {}),
        }

    def create_provider(self, lab: str, directory: Path) -> Provider:
        """Instantiate the lab's provider, without creating any machine."""
        if self.vagrant_project:
            from sage_lab.providers.vagrant.adopted import ExistingVagrantProvider  # noqa: PLC0415 - as above

            return ExistingVagrantProvider(lab, directory, self.topology, self.vagrant_project)
        provider_class: Callable[[str, Path, Topology | Inventory], Provider] = load_provider_class(self.provider)
        return provider_class(lab, directory, self.inventory or self.topology)
