"""The data of a fault: its row in the catalogue, its options, and the means to inject and heal it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Literal, Protocol

from sage_cli.deprecation import former_arguments, moved
from sage_lab.compat import FormerKind, kind_arguments
from sage_lab.lab import Lab
from sage_lab.providers import Capability

Plan = dict[str, Any]
"""What an injection will do to one node, as plain values: on disk before it is done, and enough to undo it."""
Options = Mapping[str, Any]


class Family(StrEnum):
    """What a fault breaks."""

    PROCESS = "process"
    NODE = "node"
    PARTITION = "partition"
    LINK = "link"
    SSH = "ssh"
    DISK = "disk"
    RESOURCE = "resource"
    CLOCK = "clock"
    ENVIRONMENT = "environment"


@dataclass(frozen=True)
class Option:
    """One option of a fault; a value must have the type of ``default``."""

    name: str
    default: int | float | str
    meaning: str
    least: float | None = None
    most: float | None = None
    choices: tuple[str, ...] = ()
    of_cluster: Literal["", "gcs port", "temp dir"] = ""
    """What a suite takes from its cluster's configuration instead of the default."""


@dataclass(frozen=True)
class AtRandom:
    """For faults that a cluster survives without an operator: where random tests inject them, and for how long."""

    role: Literal["head", "worker"] = "worker"
    seconds: tuple[float, float] = (0.0, 0.0)


BRIEFLY = AtRandom(seconds=(2.0, 5.0))


class Means(Protocol):
    """How a fault is made and undone on one node. Every method raises LabError when it cannot."""

    @property
    def on_node(self) -> bool:
        """Whether the fault lives on the node (its lease too), or outside of it."""

    @property
    def lasts(self) -> bool:
        """Whether the fault is still there after a power cut of the node."""

    def prepare(self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options) -> Plan:
        """Plan the injection without changing anything. ``fault`` is the fault's id."""

    def inject(self, lab: Lab, node: str, fault: str, plan: Plan, lease: float) -> float:
        """Do it, and return when, in seconds of this machine's monotonic clock.

        If the fault lives on the node, first arm the timer there that heals it after ``lease`` seconds.
        """

    def heal(self, lab: Lab, node: str, fault: str, plan: Plan) -> None:
        """Undo it, if it was injected."""

    def effective(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        """Empty when the effect is seen from outside, else what is seen instead."""

    def recovered(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        """Empty when the effect is over, else what is seen instead."""


def anywhere(_: Lab) -> str:
    """Every lab has it."""
    return ""


@former_arguments(kind_arguments)
@dataclass(frozen=True)
class Kind(FormerKind):
    """One row of the catalogue: all that is known of one kind of fault."""

    name: str
    """Its plain name."""
    family: Family
    does: str
    means: Means
    options: tuple[Option, ...] = ()
    needs: Capability | None = None
    """What the machines have to be capable of, beyond running commands of root."""
    besides: Callable[[Lab], str] = anywhere
    """Empty when the lab meets other needs, such as a kernel module; else the reason."""
    at_port: Means | None = None
    """How it is made, without any of that, where the lab filters the packets of its nodes."""

    at_random: AtRandom | None = None

    def means_in(self, lab: Lab) -> Means:
        """How it is made in that lab."""
        return self.at_port if self.at_port and lab.nodes[0].filtered_at else self.means

    def supported(self, lab: Lab) -> str:
        """Empty when the lab supports the fault, else the reason why not."""
        reason = lab.unsupported_reason(self.needs) if self.needs else ""
        return reason or ("" if self.means_in(lab) is self.at_port else self.besides(lab))


def __getattr__(name: str) -> object:
    if name != "FaultKind":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return moved(f"{__name__}.{name}", "sage_lab.faults:FaultKind")
