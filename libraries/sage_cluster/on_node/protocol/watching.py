"""Types of the messages of a status query and of the supervisor's watch and service."""

from __future__ import annotations

from typing import final

from typing_extensions import NotRequired, TypedDict  # Before Python 3.12, pydantic needs these to check responses.

from sage_cluster.on_node.protocol.cluster_record import SharedStateRecord
from sage_cluster.on_node.protocol.common import (
    FailFastList,
    JobFilesField,
    NodeSpec,
    ProcessRow,
    RayAndPythonVersions,
    RayletIdentity,
    RayNodeInfo,
    SizeLimitedDict,
)
from sage_cluster.on_node.protocol.declared_work import WorkStatusRow
from sage_cluster.on_node.protocol.deploy import ReleaseInventory


class HealthCheckResult(TypedDict):
    """The result of a node's health check. ``failure`` holds the reason and the output, or "" if the check passed."""

    failure: str
    has_raylet: bool


class ProbeSpec(NodeSpec):
    """A request for a node's status.

    If ``versions`` is true, the Ray and Python versions are included. Finding them may need an extra Python process.
    """

    versions: bool


class WatchSpec(NodeSpec):
    """A request to monitor a node's Ray processes and send heartbeats.

    Each message starts with ``message_frame``. Monitoring ends if the controller sends no ping for ``silence`` seconds.
    """

    message_frame: str
    silence: float


class AuthorizedKeysSpec(NodeSpec):
    """A request to change a node's authorized SSH keys.

    ``key`` is a public key to add, or "". ``revoke`` lists the comments of the keys to remove.
    """

    key: str
    revoke: list[str]


class ServiceSpec(NodeSpec):
    """A request to manage the supervisor's systemd unit.

    In this request, ``env`` holds the contents of the supervisor's files instead of environment variables.
    """

    unit: str


class ServiceResponse(TypedDict):
    """The result of preparing or starting the supervisor's systemd service on the head.

    ``directory`` holds the supervisor's files, and ``key`` is its public SSH key. ``done`` depends on the request.
    After preparing the service, it is the string "prepared". After starting the service, it is a command that shows the
    service's log.
    """

    directory: str
    key: str
    done: str


class RunningRaylet(RayletIdentity):
    """A running raylet process. ``state`` is the state letter that ps shows."""

    pid: int
    state: str


class OptionalProbeFields(TypedDict, total=False):
    """The optional fields of a node's status.

    On a running head, ``nodes`` is Ray's list of nodes. If that list is unavailable, ``ray_problem`` gives the reason.
    ``versions`` is included only on request.
    """

    nodes: FailFastList[RayNodeInfo]
    ray_problem: str
    ray_timed_out: bool
    clock: float
    versions: RayAndPythonVersions
    warnings: FailFastList[str]
    record: SharedStateRecord
    code: ReleaseInventory
    work: FailFastList[WorkStatusRow]
    fingerprint: str
    temp_dir: str
    damaged_parts: FailFastList[str]


class ProbeResponse(OptionalProbeFields, JobFilesField):
    """The status that a node reports. See `raylet_health.get_raylet_health` for the values of ``health``."""

    processes: FailFastList[ProcessRow]
    raylet: RunningRaylet | None
    gcs_running: bool
    health: str
    ports: FailFastList[int]
    load: float
    free_bytes: int


class Heartbeat(TypedDict):
    """The state of a monitored node.

    ``running`` lists the roles of its Ray processes, and ``stopped`` lists the roles of the suspended ones. ``nodes``
    is Ray's list of nodes, or None if this node cannot query that list now. ``damaged_parts`` names the lesser servers
    that have failed, once they have been checked. ``disks`` says how full each of Ray's disks is, in percent,
    keyed by a directory on it. ``is_idle`` is true if the raylet has lost its files, and runs no task or actor.
    """

    running: FailFastList[str]
    stopped: FailFastList[str]
    health: str
    node_id: str
    session: str
    nodes: FailFastList[RayNodeInfo] | None
    dashboard_wanted: bool
    release: NotRequired[str | None]
    has_dashboard_answered: NotRequired[bool]
    damaged_parts: NotRequired[FailFastList[str] | None]
    disks: NotRequired[SizeLimitedDict[int]]
    is_idle: NotRequired[bool]


@final
class HeartbeatMessage(TypedDict):
    """A message with a node's state. It is sent when monitoring starts, then every ``heartbeat_interval`` seconds."""

    heartbeat: Heartbeat


@final
class ProcessExitMessage(TypedDict):
    """A message that reports the exit of a monitored Ray process. ``ended`` is its role, such as "raylet"."""

    ended: str
    pid: int
    after_oom_kill: NotRequired[bool]


class CauseReport(TypedDict):
    """The cause of the end of the run with ``node_id``. ``log`` names the log that has the evidence, if one does."""

    node_id: str
    cause: str
    detail: str
    log: str


@final
class DiagnosisMessage(TypedDict):
    """A message with the cause of a raylet's or GCS's exit."""

    diagnosis: CauseReport


WatchMessage = HeartbeatMessage | ProcessExitMessage | DiagnosisMessage


class PartCommand(TypedDict):
    """The command line of one of Ray's servers, and the files of its standard output and standard error."""

    argv: list[str]
    output_paths: list[str]


class RunRecord(TypedDict):
    """The facts about a raylet's run that a node stores; see `sage_cluster.on_node.session.run_record`.

    ``parts`` has the lesser servers that were started with the raylet, keyed by role.
    """

    node_id: str
    log_dir: str
    log_name: str
    boot_id: str
    init_start: int
    has_local_address: bool
    spill_dirs: list[str]
    parts: dict[str, PartCommand]
