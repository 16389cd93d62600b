# ruff: noqa: ARG002 - methods that only raise do not use their arguments
"""The base classes of all kinds of labs: a provider makes machines, and each machine has its own methods."""

from __future__ import annotations

import os
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any, ClassVar, TypeVar

from sage_lab import slowdown
from sage_lab.errors import UnsupportedError
from sage_lab.machine import namespaces, user_namespace
from sage_lab.model import LOOPBACK, Completed, LabNode, Lifetime, NodeHealth
from sage_lab.progress import Report
from sage_lab.topology import Topology

Result = TypeVar("Result")
_BANNER_SECONDS = 2.0


class Capability(StrEnum):
    """What only some kinds of machine can do, or tolerate; a provider without one has a reason."""

    POWER = "power"
    FREEZE = "freeze"
    UNPLUG = "unplug"
    PROCESS_LIMIT = "process limit"
    WRITE_PROTECTION = "write protection"
    CLUSTER_LINK = "cluster link"
    SSH_SERVER = "SSH server"
    CLOCK = "clock"
    RESET = "reset"
    OWN_KERNEL = "own kernel"
    OWN_DISK = "own disk"
    SNAPSHOT = "snapshot"
    OTHER_RAY = "other Ray"


@dataclass(frozen=True, kw_only=True)
class Machine(LabNode, ABC):
    """A node, reached by a path of its own that no fault of the cluster can cut.

    Methods that a provider does not support raise UnsupportedError with the reason. The lab's own work is done in
    the right namespace also when this process has entered the lab's network. Usable from any thread.
    """

    provider: Provider = field(repr=False, compare=False)

    @property
    @abstractmethod
    def python(self) -> str:
        """The path of the node's Python with Ray."""

    @property
    def filtered_at(self) -> str:
        """The port of the lab's network at which the node's packets are filtered; empty where the node does it."""
        return ""

    def run(
        self, argv: Sequence[str], *, user: str = "root", timeout: float = 30.0, stdin: str | None = None
    ) -> Completed:
        """Run a command as ``root`` or ``sage`` and wait for its end.

        ``timeout`` is in seconds, multiplied by the node's slowdown. A failing command does not raise; raises
        CommandTimeoutError (and kills the command on the node), or NodeStateError when the node is off or frozen.
        """
        return self._run(argv, user=user, timeout=self.provider.scaled(timeout), stdin=stdin)

    @abstractmethod
    def _run(self, argv: Sequence[str], *, user: str, timeout: float, stdin: str | None) -> Completed: ...

    @abstractmethod
    def health(self) -> NodeHealth:
        """How the node is now."""

    def connect(self, port: int, *, host: str = LOOPBACK, timeout: float = 10.0) -> socket.socket:
        """Connect to a TCP port of the node over the lab's own path; ``timeout`` becomes the socket's, in seconds.

        Existing machines are reached through SSH, and connect to ``host`` themselves. In a sealed network the server
        has to listen on the node's control address. Raises OSError when nothing listens, or LabError.
        """
        return self.provider.inside(lambda: socket.create_connection((self.control_address, port), timeout))

    def disconnect(self) -> None:
        """Close the connection that `connect` keeps open between calls, if any; the next call opens it again."""

    def power_off(self) -> None:
        """Cut the node's power, if it is on; its disk stays."""
        raise self.provider.unsupported(Capability.POWER, self.name)

    def power_on(self) -> None:
        """Start the node on its disk; /run, /dev/shm and its network are fresh. Waits for its SSH server.

        Does nothing when it is on.
        """
        raise self.provider.unsupported(Capability.POWER, self.name)

    def unplug(self) -> None:
        """Cut the node's cluster link, which stays cut over a power cycle; the control link stays."""
        raise self.provider.unsupported(Capability.UNPLUG, self.name)

    def plug(self) -> None:
        raise self.provider.unsupported(Capability.UNPLUG, self.name)

    def freeze(self) -> None:
        """Pause every process of the node. NodeStateError when it is off."""
        raise self.provider.unsupported(Capability.FREEZE, self.name)

    def thaw(self) -> None:
        """Resume a frozen node. NodeStateError when it is off."""
        raise self.provider.unsupported(Capability.FREEZE, self.name)

    def limit_processes(self, most: int | None) -> None:
        """Limit the node's processes; by default to the number in its topology."""
        raise self.provider.unsupported(Capability.PROCESS_LIMIT, self.name)

    def write_protect(self, directory: str, *, protect: bool) -> None:
        """Make a directory of the node read-only, or undo that; files that are open for writing stay so."""
        raise self.provider.unsupported(Capability.WRITE_PROTECTION, self.name)

    def reset(self) -> None:
        """Press the node's reset button and wait until it answers over SSH."""
        raise self.provider.unsupported(Capability.RESET, self.name)

    def console(self) -> str:
        """All that the node's kernel wrote to its serial console."""
        raise self.provider.unsupported(Capability.OWN_KERNEL, self.name)

    def slow_disk(self, most: int | None) -> None:
        """Limit the disk of Ray's files to so many bytes per second, or remove the limit."""
        raise self.provider.unsupported(Capability.OWN_DISK, self.name)


class Provider(ABC):
    """Makes the machines of one lab; its files lie in the lab's directory.

    It records what it makes in the lab's ledger first; the sweep of the ledger removes it, so there is no
    method for that here.
    """

    name: ClassVar[str]
    """How the provider is chosen: ``container``, ``uml``, ``vagrant``, ``compose`` or ``static``."""
    lifetime: ClassVar[Lifetime] = "lab"
    """The lifetime of its machines; those that outlive the lab have to be healed first."""
    reasons: ClassVar[Mapping[Capability, str]]
    """What its machines cannot do, and why."""
    acceleration = "no virtualisation"
    """What runs the machines, in words for a report."""
    machines: tuple[Machine, ...]
    """The head, the workers, the spares."""

    def __init__(self, lab: str, directory: Path) -> None:
        self.lab = lab
        self.directory = directory

    @abstractmethod
    def describe(self) -> Mapping[str, Any]:
        """Plain values that differ between labs that are not interchangeable."""

    @abstractmethod
    def build(self, report: Report) -> None:
        """Make all machines and wait until each answers over SSH; raises LabError."""

    @abstractmethod
    def controller_address(self) -> str:
        """The address by which the nodes see this machine over the cluster link."""

    def prepare(self, report: Report) -> None:  # noqa: B027 - most have nothing to prepare
        """Get what all labs of this kind need, as the caller's own user; raises LabError."""

    def logs(self) -> list[Path]:
        """The files that tell why machines did not come up; they need not exist."""
        return sorted(self.directory.glob("*.log"))

    def warnings(self) -> list[str]:
        """Risks in the files of a lab that is up, each with its fix. No machine is queried."""
        return []

    def starved_seconds(self) -> float:
        """For how long the machines have waited for CPUs that other programs used; 0 where that is not measured."""
        return 0.0

    def scaled(self, seconds: float) -> float:
        """A timeout, multiplied by the lab's slowdown."""
        return seconds * slowdown.of(self.directory)

    def banner_within(self) -> float:
        """Seconds that the SSH server of a healthy machine may take to send its banner."""
        return self.scaled(_BANNER_SECONDS)

    def sharing_one_cpu(self) -> int:
        """How many machines take turns on this machine's only CPU; 1 where it has more, or they run elsewhere."""
        return len(self.machines) if os.cpu_count() == 1 else 1

    def how_to_add(self, topology: Topology, nodes: Sequence[str]) -> str:
        """The command after which the lab has this topology, which has these ``nodes`` more than now."""
        spares = "".join(f" --spare {spare}" for spare in topology.spares)
        return f"sage-lab up --replace --name {self.lab} --provider {self.name} --workers {topology.workers}{spares}"

    def how_to_start(self) -> str:
        """The command after which all machines run again."""
        return f"sage-lab down --name {self.lab}, then bring it up again"

    def join(self) -> None:
        """Have what work on the machines takes, from now on: to be root. Raises NotRootError."""
        namespaces.need_root("this kind of lab")

    def enter(self) -> None:
        """Let the calling thread, and what it starts from now on, reach the nodes, by address and by name."""
        namespaces.enter(self._network(), self.directory / namespaces.HOSTS, hidden=self.directory.parent)

    def can_leave(self) -> bool:
        """Whether a thread can return after `enter`: only this machine's root may join this machine's network."""
        return self._network() is None or user_namespace.is_root()

    def inside(self, work: Callable[[], Result]) -> Result:
        """Do the work (sockets, not files) where the nodes can be reached, and return its result."""
        return work()

    def outside(self, work: Callable[[], Result]) -> Result:
        """Do the lab's own work outside of the lab's network, also when this process has entered it."""
        return work()

    def unsupported_reason(self, capability: Capability) -> str:
        """Why the machines lack the capability; empty when they have it."""
        return self.reasons.get(capability, "")

    def unsupported(self, capability: Capability, where: str) -> UnsupportedError:
        """The error for the use of a capability that the machines lack."""
        return UnsupportedError(
            f"{capability} is not possible here: {self.unsupported_reason(capability)}",
            where=where,
            fix="use another provider: 'sage-lab faults matrix' shows what each supports",
        )

    def offer_ray(self, release: str) -> str:
        """Let the machines have a release of Ray besides their own; the directory of its environment on each.

        Raises UnsupportedError for machines that cannot, LabError when it cannot be installed.
        """
        raise self.unsupported(Capability.OTHER_RAY, self.lab)

    def save(self, name: str) -> None:
        """Save all machines, memory and disks, under a name; an earlier snapshot of that name is replaced.

        Raises UnsupportedError for machines that cannot.
        """
        raise self.unsupported(Capability.SNAPSHOT, self.lab)

    def rollback(self, name: str) -> None:
        """Restore a snapshot of all machines; their clocks are set to today. Raises LabError for an unknown name."""
        raise self.unsupported(Capability.SNAPSHOT, self.lab)

    def _network(self) -> Path | None:
        """The lab's network namespace, if it has one."""
        return None
