"""The traits of a fault: all that tests need to know in order to aim it, time it and judge its outcome."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Kills(StrEnum):
    """The processes that a fault ends on its target."""

    NOTHING = "nothing"
    SERVER = "server"
    """One server, such as the dashboard or a database, and no task."""
    CHILDREN = "children"
    """The child processes of one actor, which lives on."""
    ACTOR = "actor"
    WORK = "work"
    """All tasks and actors."""
    NODE = "node"
    """Every process. The machine boots again afterwards."""


class Place(StrEnum):
    """The machines that a fault can hit."""

    ANY = "any"
    RAY_NODE = "ray node"
    """The head or a worker, but not the machine of a dependency."""
    WORKER = "worker"
    HEAD = "head"
    HEAD_PROCESS = "head process"
    """The node that runs Ray's head, which is a worker's machine after `sage-cluster head move`."""
    DEPENDENCY = "dependency"
    SHARED_DIRECTORY = "shared directory"
    """Any node, with the same effect on all."""


@dataclass(frozen=True, kw_only=True)
class Traits:
    """The effect of a kind of fault. By default it kills nothing, can hit any machine, and lasts until it is healed."""

    kills: Kills = Kills.NOTHING
    is_instant: bool = False
    """Whether the fault is over once it has happened, like a reboot, so that a duration means nothing."""
    place: Place = Place.ANY
    stays_down: bool = False
    """Whether a row with a workload, job or service heals the fault only after the work has ended."""
    loads_cpu: bool = False
    """Whether the fault keeps CPUs busy. A virtual machine's load then excuses no missed time limit."""

    @property
    def hits_one_actor(self) -> bool:
        return self.kills in {Kills.ACTOR, Kills.CHILDREN}

    @property
    def ends_tasks(self) -> bool:
        """Whether a task or call that the fault meets cannot finish."""
        return self.kills in {Kills.ACTOR, Kills.WORK, Kills.NODE}

    @property
    def silences_node(self) -> bool:
        """Whether the node's connections die without a reset, so that only a timeout tells its peers."""
        return self.kills is Kills.NODE and not self.is_instant
