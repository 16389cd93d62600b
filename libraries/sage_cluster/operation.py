"""Types that describe a cluster operation, such as a start or a deployment."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum


class Kind(StrEnum):
    """The kinds of operations that can hold a lock or a lease."""

    CLUSTER = "cluster"  # start, stop, restart or reconcile
    NODES = "nodes"  # start, stop or restart of only the head, or only workers
    SCALE = "scale"
    MOVE = "move"
    DEPLOY = "deploy"
    INSTALL = "install"
    UNINSTALL = "uninstall"
    REPAIR = "repair"
    SERVICE = "service"  # a supervisor that an init system runs
    OTHER = "other"


@dataclass(frozen=True)
class Operation:
    """The description of a cluster operation.

    ``label`` is the name shown to users.

    If the operation is interrupted, running `sage-cluster` with ``arguments`` completes it.
    """

    kind: Kind
    label: str
    arguments: tuple[str, ...] = ()

    @property
    def applies_config_edits(self) -> bool:
        """Whether the operation applies edits of the configuration file to the cluster.

        If such an operation is interrupted, another operator can complete it only with a configuration file that has
        the same edits.
        """
        return self.kind in {Kind.CLUSTER, Kind.NODES, Kind.MOVE} and "stop" not in self.arguments[:2]

    @property
    def command(self) -> str:
        return shlex.join(("sage-cluster", *self.arguments))

    @classmethod
    def coerce(cls, operation: Operation | str) -> Operation:
        """Return the argument as an `Operation`. A string becomes the label of a new `Kind.OTHER` operation."""
        return cls(Kind.OTHER, operation) if isinstance(operation, str) else operation


SUPERVISE_OPERATION = Operation(Kind.OTHER, "supervise")
SUPERVISE_SERVICE_OPERATION = Operation(Kind.SERVICE, "supervise as a service")


def format_flags(**options: bool) -> list[str]:
    """Return a command-line flag for each option that is true."""
    return [f"--{name.replace('_', '-')}" for name, is_set in options.items() if is_set]


def get_operation_kind(holder: Mapping[str, object]) -> Kind:
    """Return the kind of operation that the holder of a lock or lease is running. An unknown kind is `Kind.OTHER`."""
    return next((kind for kind in Kind if kind == holder.get("kind")), Kind.OTHER)
