"""The lab's errors. Each says what happened, where, and what to do next."""

from __future__ import annotations

from collections.abc import Sequence

from sage_cli.errors import ExplainedError


class LabError(ExplainedError):
    """A lab operation failed."""


class LabNotUpError(LabError):
    """There is no complete lab of that name."""


class LabExistsError(LabError):
    """Another lab of that name is up."""


class LabBusyError(LabError):
    """Another process is building or removing this lab."""


class LabNameError(LabError):
    """The lab name is invalid or already in use."""


class UnknownNodeError(LabError):
    """The lab has no node of that name."""


class NodeStateError(LabError):
    """The node is not in the state that the request needs."""


class TopologyError(LabError, ValueError):
    """The topology is invalid."""


class YamlFileError(LabError, ValueError):
    """A file is not plain YAML."""


class InventoryError(LabError, ValueError):
    """The inventory of existing machines is invalid."""


class MachineError(LabError):
    """An existing machine does not meet the lab's requirements."""


class UnsupportedError(LabError):
    """The lab's provider does not support this; the message says why."""


class NotRootError(LabError, PermissionError):
    """A lab of this kind needs root."""


class MissingProgramError(LabError):
    """A program that the lab needs is not installed."""


class HostCommandError(LabError):
    """A command that the lab ran on this machine failed."""


class CommandTimeoutError(LabError, TimeoutError):
    """A command that the lab ran, on this machine or on a node, timed out and was killed."""

    @staticmethod
    def on(node: str, argv: Sequence[str], timeout: float, *, unsure: str = "") -> CommandTimeoutError:
        """Build the error for a command on a node. ``unsure`` is a note to add if the kill was not confirmed."""
        return CommandTimeoutError(
            f"did not end within {timeout:g} s and was killed{unsure}: {' '.join(argv)}",
            where=node,
            fix="raise the timeout, or check what the command is waiting for",
        )


class ProvisionError(LabError):
    """A provisioning step failed."""


class NodeNotReadyError(LabError):
    """A node did not become reachable in time."""


class LedgerError(LabError):
    """The ledger cannot be read or written."""


class SweepError(LabError):
    """Something that the lab created could not be removed."""
