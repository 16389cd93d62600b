"""Types of the messages that start, drain and stop Ray."""

from __future__ import annotations

from typing_extensions import NotRequired, TypedDict  # Before Python 3.12, pydantic needs these to check responses.

from sage_cluster.on_node.protocol.common import (
    DashboardStatus,
    FailFastList,
    HeadSpec,
    JobFilesField,
    NodeSpec,
    RayAndPythonVersions,
    RayletIdentity,
    RayNodeInfo,
    SizeLimitedDict,
)


class ImageCheckResponse(TypedDict):
    """The Ray and Python versions that an image has."""

    versions: RayAndPythonVersions


class RayletEndpoint(TypedDict):
    """The address and ``ports`` at which other nodes reach a raylet.

    ``worker_port`` is the first port for worker processes on that node, or 0 if they may use any port. ``temp_dir`` is
    the head's temporary directory, and is omitted for a worker.
    """

    node_id: str
    address: str
    ports: FailFastList[int]
    worker_port: int
    temp_dir: NotRequired[str]


class StartSpec(NodeSpec):
    """A request to start Ray within ``timeout`` seconds.

    - ``session``: if set, a running raylet is kept only if it belongs to this Ray session.
    - ``fence``: whether to kill all running Ray processes first.
    - ``token_authentication``: whether an authentication token follows on standard input.
    - ``token_fallback``: whether to start without a token if Ray does not support tokens.
    - ``fingerprint``: a hash of the settings, to be saved in Ray's environment.
    - ``stage_frame``: the prefix of each progress line.
    - ``is_repair``: whether a supervisor asks, whose watch can then save the old logs.
    - ``secret_options``: the options in ``ray_args`` whose values other users of the node must not see.

    For a head:

    - ``peers``: the hosts that must be able to reach the head.
    - ``recover``: whether to reuse the GCS tables saved on disk.

    For a worker:

    - ``head_host``, ``head_raylet``: the head's address and its raylet, which the worker must be able to reach.
    - ``head_versions``: the Ray and Python versions that the worker must have.
    - ``head_network``: the id of the head's network namespace, if the head is not running yet.
    - ``counts_on``: a ``{node_id: address}`` dict of the raylets that Ray still lists under this worker's name.
    """

    session: str
    fence: bool
    recover: bool
    timeout: float
    ssh_address: str
    head_versions: RayAndPythonVersions
    token_authentication: bool
    peers: list[str]
    head_raylet: RayletEndpoint | None
    counts_on: dict[str, str]
    fingerprint: NotRequired[str]
    token_fallback: NotRequired[bool]
    stage_frame: NotRequired[str]
    head_network: NotRequired[str]
    is_repair: NotRequired[bool]
    secret_options: NotRequired[list[str]]


class LoginSpec(NodeSpec):
    """A request for a login. ``settings_file`` names the state file with all the node's settings, or is empty."""

    settings_file: str


class StopSpec(NodeSpec):
    """A stop request, with ``grace`` seconds between SIGTERM and SIGKILL."""

    grace: float


class RayNodeListSpec(HeadSpec):
    """A request for Ray's list of nodes.

    The head waits up to ``timeout`` seconds for the node ids in ``await_alive`` to become ALIVE, and tests its
    connection to each raylet in ``reach``.
    """

    await_alive: list[str]
    reach: list[RayletEndpoint]
    timeout: float


class DrainSpec(HeadSpec):
    """A request to drain a node. Running work has ``timeout`` seconds to finish."""

    node_id: str
    timeout: float


class RayNodeListResponse(TypedDict):
    """Ray's list of nodes, and the results of testing the head's connections to them.

    ``blocked`` holds an error message for each unreachable node, keyed by node id.
    """

    nodes: FailFastList[RayNodeInfo]
    blocked: dict[str, str]


class StartResponse(RayletIdentity, JobFilesField):
    """The result of starting Ray on a node.

    ``cleared`` lists what was cleaned up from an earlier crash. ``command`` is the `ray start` command line, and is
    empty if Ray was already running. ``start`` says how it started Ray's daemons: "forked" or "plain".
    ``driver_advice`` names any environment variables that `ray.init()` needs after a plain login.
    """

    already_running: bool
    driver_advice: NotRequired[str]
    start: NotRequired[str]
    cleared: FailFastList[str]
    raylet_pid: int
    fingerprint: NotRequired[str]
    command: FailFastList[str]
    clock: NotRequired[float]
    warnings: NotRequired[FailFastList[str]]


class StartPlan(TypedDict):
    """The result of a dry run of starting Ray on a node.

    ``ends`` lists the processes that would be killed, and ``command`` is the command that would run. Both are empty if
    Ray is already running. ``address`` is the IP address at which other nodes reach this node. ``versions`` is set only
    for a head that would start.
    """

    already_running: bool
    address: str
    ends: FailFastList[str]
    command: FailFastList[str]
    versions: NotRequired[RayAndPythonVersions]
    network: NotRequired[str]
    clock: NotRequired[float]
    warnings: NotRequired[FailFastList[str]]


class HeadStartResponse(StartResponse):
    """The result of starting the head. It includes Ray's list of nodes and the status of the dashboard, if enabled."""

    nodes: FailFastList[RayNodeInfo]
    dashboard: DashboardStatus | None
    has_token: NotRequired[bool]


class StopResponse(JobFilesField):
    """The result of stopping Ray on a node.

    ``stopped`` lists the pids that exited, ``forced`` those that needed SIGKILL, and ``remaining`` those that are still
    running. ``logs_waiting`` lists the log directories that could not be moved to ``log_dir``.
    """

    was_running: bool
    stopped: FailFastList[int]
    forced: FailFastList[int]
    remaining: FailFastList[int]
    sessions_removed: FailFastList[str]
    logs_waiting: FailFastList[str]


class StopPlan(TypedDict):
    """The result of a dry run of stopping a node. ``ends`` gives the role and pid of each process to be stopped."""

    ends: FailFastList[str]
    keeps_job_files_in: NotRequired[str]


class EnvironResponse(TypedDict):
    """A response that holds environment variables from a node."""

    variables: SizeLimitedDict[str]


class KillResponse(TypedDict):
    """The result of killing a raylet. ``pid`` is None if no raylet was running."""

    pid: int | None


class DrainResponse(TypedDict):
    """Confirmation that Ray will schedule no new work on the drained node."""

    accepted: bool


class HostedWork(TypedDict):
    """A job's driver, a Serve replica or an actor, and the name of its node.

    ``kind`` is "job", "replica", "actor" for one without restarts, "restartable", or "ray" for a library's own.
    """

    kind: str
    name: str
    node: str


class HostedWorkList(TypedDict):
    """The work on the live nodes. ``problem`` says why it is unknown."""

    work: FailFastList[HostedWork]
    problem: NotRequired[str]


class RayletExitResponse(TypedDict):
    """The result of waiting for a raylet to exit. ``ended`` is false if the wait timed out."""

    ended: bool
