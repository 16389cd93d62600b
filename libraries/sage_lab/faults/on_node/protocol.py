"""The types of the JSON messages that are exchanged with a node. Nodes never import this module at run time."""

from __future__ import annotations

from typing import Any, TypedDict


class EffectRequest(TypedDict):
    """A request to prepare, inject, check or heal a fault on a node.

    ``effect`` holds the module and name of the class that implements the fault. ``fault`` is the fault's id, and
    ``plan`` holds its parameters. An injected fault heals automatically after ``lease`` seconds.
    """

    effect: tuple[str, str]
    fault: str
    plan: dict[str, Any]
    lease: float


class UdpExchangeRequest(TypedDict):
    """The settings for one of two machines that exchange UDP datagrams.

    Every 10 ms, the machine sends ``burst`` datagrams from the address ``local`` to the address ``peer``. Each datagram
    has ``size`` bytes and starts with ``token``. The exchange lasts for ``seconds``.
    """

    local: tuple[str, int]
    peer: tuple[str, int]
    token: str
    size: int
    burst: int
    seconds: float


class TcpProbeRequest(TypedDict):
    """The TCP endpoint to probe."""

    address: str
    port: int


class NodeObservation(TypedDict):
    """A snapshot of a node's state, used to detect changes that remain after a fault has been healed.

    ``foreign`` holds the command lines of unexpected processes, keyed by pid and start time. ``free`` is the free disk
    space in bytes. ``clock`` is the Unix time. ``files`` holds the hashes of the files that faults may change.
    ``leftovers`` lists the files that faults have created. ``tables`` and ``legacy_tables`` list the nftables and
    iptables tables, ``queues`` the queueing disciplines, and ``stopped`` the suspended processes. ``sshd`` is true if a
    process listens on the SSH port.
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
