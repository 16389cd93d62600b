"""The lab's errors. Each says what happened, where, and what to do next."""

from __future__ import annotations

import re
from collections.abc import Sequence

from sage_cli.errors import ExplainedError


class LabError(ExplainedError):
    """A lab operation failed."""


class LabNotUpError(LabError):
    """The requested lab does not exist or has not been fully built."""


class LabExistsError(LabError):
    """A different lab with the same name is already up."""


class LabBusyError(LabError):
    """Another process is building or removing this lab."""


class LabNameError(LabError):
    """The lab name is invalid or already in use."""


class UnknownNodeError(LabError):
    """The lab has no node with the requested name."""


class NodeStateError(LabError):
    """The operation is not possible in the node's current state."""


class TopologyError(LabError, ValueError):
    """The topology is invalid."""


class YamlFileError(LabError, ValueError):
    """A file is not valid YAML, or uses YAML features that are not allowed."""


class InventoryError(LabError, ValueError):
    """The inventory of existing machines is invalid."""


class MachineError(LabError):
    """A machine cannot be used as a lab node, because it does not meet the requirements."""


class UnsupportedError(LabError):
    """The lab's provider does not support the requested operation. The message gives the reason."""


class NotRootError(LabError, PermissionError):
    """The requested kind of lab needs root privileges."""


class MissingProgramError(LabError):
    """A program that the lab needs is not installed."""


class HostCommandError(LabError):
    """A command that the lab ran on this machine failed."""


class CommandTimeoutError(LabError, TimeoutError):
    """A command that the lab ran, on this machine or on a node, timed out and was killed."""

    @staticmethod
    def on(node: str, argv: Sequence[str], timeout: float, *, unsure: str = "") -> CommandTimeoutError:
        """Create the error for a command that timed out on a node.

        ``unsure`` is a caveat that is inserted after "was killed" in the message. Pass one if the kill may have failed,
        for example "; the machine did not confirm it".
        """
        # An argument may be the source code of a whole program.
        command = " ".join(re.sub(r"(?s)\n.*", " ...", argument.strip()) for argument in argv)
        return CommandTimeoutError(
            f"did not end within {timeout:g} s and was killed{unsure}: {command}",
            where=node,
            fix="raise the timeout, or check what the command is waiting for",
        )


class ProvisionError(LabError):
    """A provisioning step failed."""


class NodeNotReadyError(LabError):
    """A node did not become reachable in time."""


class LedgerError(LabError):
    """The ledger, which lists the resources that a lab has created, cannot be read or written."""


class SweepError(LabError):
    """Something that the lab created could not be removed."""
