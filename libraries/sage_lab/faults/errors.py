"""Errors of the faults; each is a LabError."""

from __future__ import annotations

from sage_lab.errors import LabError, UnsupportedError


class FaultError(LabError):
    """A fault could not be injected, healed or read."""


class UnknownFaultError(FaultError):
    """There is no such kind of fault, or no active fault with that id."""


class FaultOptionError(FaultError, ValueError):
    """The fault has no such option, or its value is invalid."""


class FaultUnsupportedError(FaultError, UnsupportedError):
    """This lab does not support the fault; the message says why."""


class FaultNotEffectiveError(FaultError):
    """The fault did not take effect: the test is inconclusive."""


class FaultNotHealedError(FaultError):
    """The fault is still there after the deadline; it stays in the ledger, so that healing can be tried again."""


class NodeRefusedError(FaultError):
    """The node could not do its part of the fault; the message says why."""
