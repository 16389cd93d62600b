"""Deprecated API of earlier releases. Each use emits a warning that names the replacement."""

from __future__ import annotations

from dataclasses import asdict
from pkgutil import resolve_name
from typing import Any

from sage_cli.deprecation import DeprecatedAlias, rename_deprecated_kwargs, warn_deprecated
from sage_lab.errors import LabError

_KIND_NEEDS_ARG_INDEX = 5
"""The index that ``besides`` used to have among the positional arguments of Kind. ``needs`` now has that index."""


def convert_deprecated_lab_arguments(args: list[Any], kwargs: dict[str, Any]) -> None:
    """Convert deprecated arguments of the Lab constructor in place.

    The ``made_of`` argument was renamed to ``choice``. A Topology passed for that argument is wrapped in a Choice.
    """
    rename_deprecated_kwargs(kwargs, made_of="choice")
    args += [kwargs.pop(name) for name in ("name", "directory", "choice")[len(args) :] if name in kwargs]
    if args and isinstance(args[-1], resolve_name("sage_lab:Topology")):
        warn_deprecated("constructing a Lab from a topology", "Lab.up or Lab.attach", stack_depth=2)
        args[-1] = resolve_name("sage_lab.providers.registry:Choice")(args[-1])


def convert_deprecated_kind_arguments(args: list[Any], kwargs: dict[str, Any]) -> None:
    """Convert deprecated arguments of the Kind constructor in place.

    The keyword argument ``kind`` becomes ``name``. Old code may also pass the argument ``besides`` positionally, where
    the argument ``needs`` is now expected. In that case, None is inserted for ``needs``.
    """
    rename_deprecated_kwargs(kwargs, kind="name")
    if len(args) > _KIND_NEEDS_ARG_INDEX and callable(args[_KIND_NEEDS_ARG_INDEX]):
        warn_deprecated("passing besides to Kind by position", "keyword arguments", stack_depth=2)
        args.insert(_KIND_NEEDS_ARG_INDEX, None)


class DeprecatedLabMixin:
    """Deprecated methods of Lab. Each was either renamed or moved to the lab's node objects."""

    def power_off(self, node: str) -> None:
        """Cut a node's power. Deprecated: use ``lab.node(name).power_off()``."""
        self._warn_and_get_node(node, "power_off").power_off()

    def power_on(self, node: str) -> None:
        """Boot a node. Deprecated: use ``lab.node(name).power_on()``."""
        self._warn_and_get_node(node, "power_on").power_on()

    def freeze(self, node: str) -> None:
        """Pause a node. Deprecated: use ``lab.node(name).freeze()``."""
        self._warn_and_get_node(node, "freeze").freeze()

    def thaw(self, node: str) -> None:
        """Resume a paused node. Deprecated: use ``lab.node(name).thaw()``."""
        self._warn_and_get_node(node, "thaw").thaw()

    def plug(self, node: str) -> None:
        """Reconnect a node to the cluster network. Deprecated: use ``lab.node(name).plug()``."""
        self._warn_and_get_node(node, "plug").plug()

    def unplug(self, node: str) -> None:
        """Disconnect a node from the cluster network. Deprecated: use ``lab.node(name).unplug()``."""
        self._warn_and_get_node(node, "unplug").unplug()

    def limit_processes(self, node: str, most: int | None) -> None:
        """Limit the number of processes on a node. Deprecated: use ``lab.node(name).limit_processes()``."""
        self._warn_and_get_node(node, "limit_processes").limit_processes(most)

    def write_protect(self, node: str, directory: str, *, protect: bool) -> None:
        """Make a directory on a node read-only or writable. Deprecated: use ``lab.node(name).write_protect()``."""
        self._warn_and_get_node(node, "write_protect").write_protect(directory, protect=protect)

    def python(self, node: str) -> str:
        """Return the path of a node's Python interpreter. Deprecated: use ``lab.node(name).python``."""
        return str(self._warn_and_get_node(node, "python").python)

    def lacks(self: Any, ability: str) -> str:
        """Return the reason why a capability is unsupported. Deprecated: use ``unsupported_reason``."""
        warn_deprecated("Lab.lacks", "Lab.unsupported_reason")
        return str(self.unsupported_reason(ability))

    @property
    def pace(self: Any) -> float:
        """Deprecated alias of ``slowdown``."""
        warn_deprecated("Lab.pace", "Lab.slowdown")
        return float(self.slowdown)

    @property
    def hypervisor(self: Any) -> Hypervisor:
        """An object that controls the lab's virtual machines.

        Deprecated: use the methods of the lab and its nodes. Raises LabError unless the provider is Vagrant.
        """
        warn_deprecated("Lab.hypervisor", "Lab.save, Lab.rollback and the methods of Lab.node(name)")
        if self.provider != "vagrant":
            raise LabError("the nodes have no hypervisor", where=f"lab {self.name}", fix="use --provider vagrant")
        return Hypervisor(self)

    def _warn_and_get_node(self: Any, name: str, method: str) -> Any:  # noqa: ANN401 - a Machine
        warn_deprecated(f"Lab.{method}(name)", f"Lab.node(name).{method}", stack_depth=2)
        return self.node(name)


class Hypervisor:
    """The object that the deprecated ``Lab.hypervisor`` returns."""

    def __init__(self, lab: Any) -> None:  # noqa: ANN401 - a Lab
        self._lab = lab

    def reset(self, node: str) -> None:
        self._lab.node(node).reset()

    def slow_disk(self, node: str, most: int | None) -> None:
        self._lab.node(node).slow_disk(most)

    def console(self, node: str) -> str:
        return str(self._lab.node(node).console())

    def save(self, name: str) -> None:
        self._lab.save(name)

    def rollback(self, name: str) -> None:
        self._lab.rollback(name)


class DeprecatedNodeHealthMixin:
    """Deprecated members of NodeHealth."""

    def as_dict(self: Any) -> dict[str, object]:
        """Return the fields as a dict. Deprecated: use ``dataclasses.asdict``."""
        warn_deprecated("NodeHealth.as_dict", "dataclasses.asdict")
        return asdict(self)


class DeprecatedInventoryMixin:
    """Deprecated members of Inventory."""

    def machine(self: Any, name: str) -> Any:  # noqa: ANN401 - an InventoryMachine
        """Return the machine with this name. Deprecated: search ``machines`` instead."""
        warn_deprecated("Inventory.machine", "Inventory.machines")
        return next(machine for machine in self.machines if machine.name == name)


class DeprecatedFaultMixin:
    """Deprecated members of Fault."""

    def strike(self: Any) -> None:
        """Inject the fault. Deprecated: use ``inject``."""
        warn_deprecated("Fault.strike", "Fault.inject")
        self.inject()

    @property
    def acted(self: Any) -> dict[str, float]:
        """Deprecated alias of ``injected_at``."""
        warn_deprecated("Fault.acted", "Fault.injected_at")
        return dict(self.injected_at)


class DeprecatedKindMixin:
    """Deprecated members of Kind."""

    @property
    def kind(self: Any) -> Any:  # noqa: ANN401 - a FaultKind
        """The matching FaultKind member. Deprecated: use ``FaultKind(kind.name)``."""
        warn_deprecated("Kind.kind", "FaultKind(kind.name)")
        return resolve_name("sage_lab.faults:FaultKind")(self.name)

    def supported(self: Any, lab: object) -> str:
        """Return why the lab does not support the fault. Deprecated: use ``unsupported_reason``."""
        warn_deprecated("Kind.supported", "Kind.unsupported_reason")
        return str(self.unsupported_reason(lab))


class DeprecatedResidueMixin:
    """Deprecated interface of Residue, which used to have a single field, ``nodes``."""

    def __init__(self: Any, nodes: Any = (), **by_name: object) -> None:  # noqa: ANN401 - anything that dict() accepts
        self.update(nodes, **by_name)

    @property
    def nodes(self: Any) -> dict[str, dict[str, Any]]:
        """The state of each node, keyed by node name. Deprecated: use the Residue object directly as a dict."""
        warn_deprecated("Residue.nodes", "the residue itself, a dict")
        return {
            name: {"state": snapshot.state, "plugged": snapshot.plugged}
            | ({**snapshot.observed, "clock": list(snapshot.clock)} if snapshot.observed else {})
            for name, snapshot in self.items()
        }


class FormerProviderNames:
    """The names that the methods of `Provider` had in release 0.2.0."""

    describe = DeprecatedAlias("get_build_settings")
    logs = DeprecatedAlias("collect_log_files")
    starved_seconds = DeprecatedAlias("get_cpu_wait_seconds")
    how_to_add = DeprecatedAlias("get_advice_for_adding_nodes")
    how_to_start = DeprecatedAlias("get_start_command")
    join = DeprecatedAlias("acquire_privileges")
    enter = DeprecatedAlias("enter_lab_network")
    can_leave = DeprecatedAlias("can_leave_network")
    inside = DeprecatedAlias("call_in_lab_network")
    outside = DeprecatedAlias("call_outside_lab_network")
    offer_ray = DeprecatedAlias("install_ray_release")
    save = DeprecatedAlias("save_snapshot")
    rollback = DeprecatedAlias("restore_snapshot")

    def unsupported(self, capability: str, where: str) -> LabError:
        warn_deprecated("Provider.unsupported", "Provider.make_unsupported_error")
        return self.make_unsupported_error(capability, where)  # type: ignore[attr-defined, no-any-return]
