"""Types of the JSON messages to and from a node. Only the lab and type checkers import this module."""

from __future__ import annotations

from typing import Any, TypedDict


class EffectRequest(TypedDict):
    """A request for an effect: its module and class, the fault's id, and the plan.

    An injected fault heals itself after ``lease`` seconds.
    """

    effect: tuple[str, str]
    fault: str
    plan: dict[str, Any]
    lease: float


class ExchangeRequest(TypedDict):
    """The settings for one end of a datagram exchange.

    For ``seconds``, ``local`` sends ``burst`` datagrams of ``size`` bytes to ``peer`` every 10 ms, marked with
    ``token``.
    """

    local: tuple[str, int]
    peer: tuple[str, int]
    token: str
    size: int
    burst: int
    seconds: float


class ProbeRequest(TypedDict):
    """The TCP endpoint to probe."""

    address: str
    port: int


class Observed(TypedDict):
    """The parts of a node's state in which a fault may leave residue.

    ``foreign`` maps pid and start time to a command line, ``free`` is disk space in bytes, ``clock`` is Unix time,
    ``files`` has the digests of watched files, and ``leftovers`` lists files created by faults.
    """

    tables: list[str]
    legacy_tables: list[str]
    queues: list[str]
    mounts: list[str]
    stopped: list[str]
    foreign: dict[str, str]
    free: int
    clock: float
    files: dict[str, str]
    leftovers: list[str]
    process_limit: str
    sshd: bool
