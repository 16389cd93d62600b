"""The exceptions of the cluster managers. Each message says what happened, where, and what to do next."""

from __future__ import annotations

import traceback
from pathlib import Path
from typing import Literal, Self

from sage_cli.errors import ExplainedError


class SageError(ExplainedError):
    """A cluster operation failed."""

    _timed_out = False

    def __init__(self, what: str, *, where: str = "", fix: str = "", timed_out: bool = False) -> None:
        super().__init__(what, where=where, fix=fix)
        self._timed_out |= timed_out

    @property
    def timed_out(self) -> bool:
        """Whether a time limit was missed, here or in the error that this one was raised from."""
        cause = self.__cause__
        return self._timed_out or (cause.timed_out if isinstance(cause, SageError) else isinstance(cause, TimeoutError))

    @property
    def kind(self) -> Literal["", "timeout"]:
        """The ``error_kind`` of a result with this error."""
        return "timeout" if self.timed_out else ""


class ConfigError(SageError, ValueError):
    """The configuration file is invalid or cannot be used."""


class ConfigNotFoundError(ConfigError, FileNotFoundError):
    """The configuration file does not exist."""


class NewerFormatError(ConfigError):
    """A configuration or state file was written by a newer release of sage-cluster-lab."""


class ConfigBusyError(ConfigError):
    """Another process held the configuration file's lock for longer than the lock timeout."""


class SshError(SageError):
    """SSH access to a node failed."""


class UnknownHostError(SshError):
    """The node's name does not resolve."""


class ConnectionRefusedByHostError(SshError):
    """The node answers, but nothing listens on its SSH port."""


class ConnectTimeoutError(SshError):
    """The node did not answer within the connect timeout."""

    _timed_out = True


class ConnectionLostError(SshError):
    """The connection broke while it was in use."""


class StaleConnectionError(ConnectionLostError):
    """A pooled connection broke before the command started, so the command can be retried on a new one."""


class AuthenticationError(SshError):
    """The node rejected the SSH user or key."""


class PassphraseWantedError(AuthenticationError):
    """The key file at ``path`` needs a passphrase."""

    path: Path

    @classmethod
    def of(cls, path: Path, where: str) -> Self:
        """Create the error for an SSH key that needs a passphrase. ``where`` names the node being connected to."""
        error = cls(
            f"the key file {path} cannot be used: it has a passphrase, and the SSH agent does not hold it",
            where=where,
            fix=f"ssh-add {path}; or run this at a terminal, where sage-cluster prompts for the passphrase",
        )
        error.path = path
        return error


class HostKeyUnknownError(SshError):
    """The node's host key is not in the known hosts file."""


class HostKeyChangedError(SshError):
    """The node's host key differs from the one in the known hosts file.

    The address may belong to a different machine, or the connection may be under attack.
    """


class CommandTimeoutError(SshError):
    """A command on a cluster node timed out."""

    _timed_out = True


class NodeError(SageError):
    """An operation failed on a node. For example, Ray did not start, did not stop or did not join the cluster."""


class RayStartError(NodeError):
    """`ray start` failed on a node. The node was cleaned up, so the start can be retried."""


class RefusedError(NodeError):
    """An operation failed its initial checks and changed nothing, so interrupted operations stay unfinished."""


class OtherClusterError(NodeError):
    """A node runs another cluster of the same head, from which this configuration cannot be told apart."""


class ClusterBusyError(SageError):
    """Another operation is running on this cluster."""


class DefectError(SageError):
    """An unexpected error that indicates a bug in sage-cluster. The operation continues on other nodes."""

    @classmethod
    def of(cls, error: Exception, where: str) -> Self:
        """Wrap an unexpected exception, and add its file and line to the message. ``where`` names the node."""
        last_frames = traceback.extract_tb(error.__traceback__)[-1:]
        source_location = "".join(f" ({Path(frame.filename).name}:{frame.lineno})" for frame in last_frames)
        return cls(
            f"unexpected {type(error).__name__}: {error}{source_location}",
            where=where,
            fix="report this bug with this message",
        )


class DeploymentError(SageError):
    """The package cannot be built because the project is missing, a wheel is damaged or a dependency is unavailable."""
