"""Types of the messages that exchange the cluster's record and its leases."""

from __future__ import annotations

from typing_extensions import NotRequired, TypedDict  # Before Python 3.12, pydantic needs these to check responses.

from sage_cluster.on_node.protocol.common import NodeSpec, SizeLimitedDict
from sage_cluster.on_node.protocol.deploy import ReleaseInventory


class LockHolder(TypedDict):
    """The process that holds a lock or a lease. ``start`` is its start time in clock ticks since boot."""

    operation: str
    kind: NotRequired[str]
    pid: int
    start: int
    host: str
    since: str
    format_version: NotRequired[int]
    release: NotRequired[str]


class LeaseHolder(LockHolder):
    """The process that holds a lease.

    ``controller`` identifies the machine and configuration file that the process uses. ``id`` is different each time
    the lease is acquired.
    """

    id: str
    controller: str
    machine: str
    user: str


class LeaseRequest(TypedDict):
    """A request to acquire, renew or release a lease.

    ``seconds`` is the lease's duration. A duration of 0 releases the lease.

    - ``replaces``: the id of a lease holder that has exited. Its lease may be taken over before it expires.
    - ``waits``: whether to tell the lease's current holder, if there is one, that another controller is waiting.
    """

    name: str
    holder: LeaseHolder
    seconds: float
    clock: int
    note: str
    replaces: str
    waits: bool


class LeaseState(TypedDict):
    """The state of a lease, as stored on one node.

    ``age`` is a lower bound on the time since the last renewal, in seconds. ``clock`` is the newest logical timestamp
    that any previous holder of the lease used.
    """

    holder: LeaseHolder
    age: float
    is_live: bool
    is_released: bool
    is_awaited: bool
    clock: int
    note: str


class RemovalSpec(NodeSpec):
    """A request to forget the cluster's settings. ``config_text`` replaces the configuration in the node's releases."""

    config_text: str


class RemovalResponse(TypedDict):
    """``has_supervisor`` says whether the service of `supervisor install --on head` is still there."""

    has_supervisor: bool


class StateSyncSpec(NodeSpec):
    """A request to synchronise the cluster's shared state between the controller and a node.

    ``entries`` is the controller's copy of the desired state, compressed. The shared cluster configuration may be sent
    too, in the ``env`` field.
    """

    entries: str
    definition_tag: str
    lease: LeaseRequest | None


class SharedStateRecord(TypedDict):
    """One node's copy of the cluster's shared state.

    ``outcome`` is the result of the controller's lease request. ``missed_stop`` is true on a head that is still running
    although it should be stopped. If the node could not save the state, ``problem`` gives the reason.
    """

    entries: str
    leases: SizeLimitedDict[LeaseState]
    outcome: str
    missed_stop: bool
    code: NotRequired[ReleaseInventory]
    definition_tag: NotRequired[str]
    definition: NotRequired[str]
    problem: NotRequired[str]
