"""Exceptions raised by fault injection. All of them are subclasses of LabError."""

from __future__ import annotations

from sage_lab.errors import LabError, UnsupportedError


class FaultError(LabError):
    """A fault could not be injected or healed, or its saved record could not be read."""


class UnknownFaultError(FaultError):
    """No kind of fault has the requested name, or no active fault has the requested id."""


class FaultOptionError(FaultError, ValueError):
    """An option of a fault is unknown or has an invalid value."""


class FaultUnsupportedError(FaultError, UnsupportedError):
    """This lab does not support the fault; the message says why."""


class FaultNotEffectiveError(FaultError):
    """The fault did not take effect: the test is inconclusive."""


class FaultNotHealedError(FaultError):
    """A fault was not healed before the timeout. The fault stays active, so that healing can be tried again."""


class NodeRefusedError(FaultError):
    """The code that injects, checks or heals a fault has failed on a node. The message gives the reason."""
