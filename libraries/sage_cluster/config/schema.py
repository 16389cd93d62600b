"""The configuration as a typed, checked value. Unknown keys are allowed and kept.

The docstring of each key is its text in the configuration reference.
"""

from __future__ import annotations

import getpass
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property
from ipaddress import ip_address
from itertools import chain
from typing import Annotated, Any, Literal, Self

from pydantic import AliasChoices, BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from sage_cli.deprecation import warn
from sage_cluster.config import values
from sage_cluster.config.node_settings import NodeSettings, Section, nearest
from sage_cluster.config.work import WorkConfig
from sage_cluster.config.workers import (
    SSH_PORT,
    Place,
    Worker,
    WorkerGroups,
    WorkerList,
    check_unique,
    node_names,
    parse_worker,
    parse_workers,
    short_name,
)
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.ray_arguments import (
    ALL_PORTS,
    CLIENT_PORT,
    RAYS_PORTS,
    WORKER_PORT_LIST,
    WORKER_PORTS,
    argument,
    given_port,
)

__all__ = ["Config", "HeadConfig", "SshConfig", "Worker", "WorkerConfig", "parse_worker", "parse_workers"]

DASHBOARD_MODULE = "dash_MetricsHead"
"""The longest name of a socket of Ray's dashboard."""

FORMER_KEYS = {"recovery.beat": "recovery.heartbeat_interval"}
"""Former keys that are still read, and their present names."""


def is_loopback(host: str) -> bool:
    """Whether only the machine itself reaches what listens there."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


Switch = Annotated[bool, Field(strict=True, description="true or false")]
Count = Annotated[int, Field(strict=True, ge=1, description="a whole number from 1"), values.NUMBER_IN_QUOTES]
Retries = Annotated[int, Field(strict=True, ge=0, description="a whole number from 0"), values.NUMBER_IN_QUOTES]
Seconds = values.Seconds
Unjudged = Annotated[Any, Field(description="anything: it belongs to SAGE and is kept as it is")]
Patterns = Annotated[tuple[values.Text, ...], Field(description="a list of patterns as in .gitignore")]
Specifiers = Annotated[tuple[values.Line, ...], Field(description="a list of packages and requirements files")]
LOG_DIR = "~/.sage/logs"


# "head:" with nothing below it is how people leave a section at its defaults.
_MAY_BE_EMPTY = BeforeValidator(lambda value: {} if value is None else value)
_MAY_BE_ANYTHING = BeforeValidator(lambda value: value if isinstance(value, dict) else {})
# Checked together with other keys, also when it is a default.
_ALSO_DEFAULT = Field(validate_default=True)


class _HeadServers(Section):
    host: values.Host = "localhost"
    """Where the head is. It is reached over SSH, also when it is this machine."""
    ssh_port: values.Port = SSH_PORT
    """Its SSH port."""
    head_port: values.Port = 6379
    """The port of Ray's GCS: workers join there."""
    dashboard: Switch = True
    """Whether Ray's dashboard runs."""
    dashboard_port: Annotated[values.Port, _ALSO_DEFAULT] = 8265
    """The dashboard's port on the head."""
    dashboard_host: values.Host = "127.0.0.1"
    """Where the dashboard listens on the head. Who can connect can run code there, see `cluster.auth_token_path`."""
    ray_client_server_port: values.OptionalPort = None
    """The port for `ray.init("ray://...")`; otherwise Ray's own, 10001."""


class HeadConfig(NodeSettings, _HeadServers):
    """The head: where it is, and how Ray is started there; with the settings that every node may have."""

    temp_dir: values.TempDir = "/tmp/ray_{user}_{name}"  # noqa: S108 - on the node, made there with its owner checked
    """Ray's files on the head. `{user}` is who logs in there, `{name}` the node's name; a long one is shortened."""
    log_dir: values.Line = LOG_DIR
    """Where Ray's logs on the head are kept when a session has ended, in a directory of the node's name."""
    ray_args: Annotated[values.Arguments, _ALSO_DEFAULT] = ()
    """Further arguments of `ray start`."""

    @field_validator("dashboard_port")
    @classmethod
    def _other_port(cls, port: int, info: ValidationInfo) -> int:
        if info.data.get("dashboard") and port == info.data.get("head_port"):
            raise ValueError("a port of its own: head.head_port is the same")
        return port

    @field_validator("temp_dir")
    @classmethod
    def _room_for_dashboard(cls, temp_dir: str, info: ValidationInfo) -> str:
        return values.check_room_for_sockets(temp_dir, DASHBOARD_MODULE) if info.data.get("dashboard") else temp_dir

    @field_validator("ray_args")
    @classmethod
    def _other_ports(cls, arguments: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
        """Ray refuses a port that two of its servers would take."""
        keys = ["head_port", "dashboard_port"] if info.data.get("dashboard") else ["head_port"]
        taken = {info.data[key]: f"head.{key}" for key in keys if key in info.data}
        defaults = RAYS_PORTS | {CLIENT_PORT: info.data.get("ray_client_server_port") or RAYS_PORTS[CLIENT_PORT]}
        for option in ALL_PORTS:
            port = given_port(arguments, option, defaults.get(option, 0))
            if port in taken:
                raise ValueError(f"another port for {option}: {taken[port]} is {port} too")
            taken |= {port: option} if port else {}
        if argument(arguments, WORKER_PORT_LIST) is not None:
            return arguments
        least, most = (given_port(arguments, option, default) for option, default in WORKER_PORTS.items())
        for port, key in taken.items():
            if least and most and least <= port <= most:
                raise ValueError(
                    f"worker ports (--min-worker-port {least}, --max-worker-port {most}) without {port}: {key} has it"
                )
        return arguments


class WorkerConfig(NodeSettings):
    """Settings of every worker, unless its group or its own entry sets them; any setting that a node may have."""

    temp_dir: values.TempDir = "/tmp/ray_{user}_{name}"  # noqa: S108 - on the node, made there with its owner checked
    """Ray's files on each worker. Without `{name}`, `-NAME` is added for a worker that is not named by its host."""
    log_dir: values.Line = LOG_DIR
    """Where Ray's logs on a worker are kept when a session has ended, in a directory of the node's name."""


class SshConfig(Section):
    """How nodes are reached; timeouts in seconds, paths on this machine ("~" is expanded)."""

    user: values.User = Field(default_factory=getpass.getuser, description="a user's login name")
    """Who logs in on the nodes; otherwise your own user name."""
    key_path: values.KeyPath = None
    """The private key; otherwise the keys of the SSH agent."""
    connect_timeout: Seconds = 10.0
    """SSH login timeout."""
    command_timeout: Seconds = 60.0
    """How long a command on a node may take by default."""
    known_hosts: values.LocalPath = Field(default="~/.ssh/known_hosts", validate_default=True, description="a path")
    """The file of known host keys."""
    host_keys: Annotated[Literal["strict", "accept-new"], Field(description="strict or accept-new")] = "strict"
    """`strict`: only known keys are accepted. `accept-new`: the key of a host is recorded at first contact."""
    max_connections: Count = 50
    """How many connections may be open at once."""
    retries: Retries = 3
    """How often a connection that failed for a passing reason is tried again."""
    workers: WorkerList = None
    """The workers. Used instead of `workers_ssh_hosts` where both name some."""


class RemoteConfig(Section):
    """Where things are on the workers, as SAGE names it. The same keys in `worker` take precedence."""

    sage_home: values.OptionalLine = None
    """Where deployed releases lie on the workers; otherwise `~/.sage`."""
    python_path: values.OptionalLine = None
    """The Python that has Ray: `ray` lies beside it."""
    ray_command: values.OptionalLine = None
    """The `ray` program; otherwise the one of `conda_env`, beside `python_path`, or on the PATH."""
    conda_env: values.OptionalLine = None
    """The conda environment that has Ray; it is activated."""


class ClusterConfig(Section):
    """How many workers start at once, and how long starting, stopping and draining may take, in seconds."""

    start_concurrency: Count = 8
    """How many workers start at once. Fewer where nodes share a machine."""
    start_timeout: Seconds = 120.0
    """How long a node may take to start. Ray shows it within `answer_timeout` more."""
    answer_timeout: Seconds = 15.0
    """How long a node may take to answer a question about itself. More on slow machines."""
    stop_timeout: Seconds = 20.0
    """How long a node's processes may take to end before they are forced."""
    drain_timeout: Seconds = 30.0
    """How long running work may take to end before its worker is removed."""
    lease_timeout: Seconds = 20.0
    """How long a controller that is silent keeps others from operating or supervising."""
    auth_token_path: values.OptionalLocalPath = None
    """A local file with Ray's token, made or fetched from the head when missing. Without it, Ray requires no token."""
    auth_fallback: Switch = False
    """Whether a Ray without token authentication (before 2.52) starts with a warning instead of being refused."""
    version_check: Switch = True
    """Whether a worker with another Ray or Python than the head is refused before anything starts there."""


class RecoveryConfig(Section):
    """The supervisor: whether `start` starts it, when a node counts as failed, and how it repairs. Times in seconds."""

    enabled: Switch = True
    """Whether `start` starts a supervisor. A running one ends when this is set to false."""
    keep_workers: Switch = False
    """Whether workers live on while a dead head is brought back (Ray's RocksDB storage: alpha in Ray)."""
    heartbeat_interval: Annotated[Seconds, Field(validation_alias=AliasChoices("heartbeat_interval", "beat"))] = 1.0
    """How often each node sends a heartbeat. Its former name `beat` is still read."""
    suspect_after: Seconds = 2.5
    """A node is suspect after this much silence."""
    silent_after: Seconds = 4.0
    """A node is lost after this much silence."""
    hung_after: Seconds = 2.0
    """A stopped raylet or GCS is called hung after this time; one that only answers late after five times this."""
    attempts: Count = 5
    """Failed repairs in a row until a node is left to its operator."""
    backoff: Seconds = 2.0
    """About how long after the first repair the next may start; it doubles with each repair."""
    backoff_limit: Seconds = 60.0
    """The longest that this time becomes."""
    stable_after: Seconds = 60.0
    """A node that ran this long is healthy again: its earlier repairs no longer count."""
    on_event: values.OptionalLine = None
    """A shell command for each incident, repair and quarantine, run by the supervisor with the event on its input."""
    on_event_timeout: Seconds = 30.0
    """When that command is killed."""
    metrics_port: values.OptionalPort = None
    """The port of the supervisor's Prometheus metrics; without one there are none."""
    metrics_host: values.Host = "127.0.0.1"
    """The address at which they are served."""

    @property
    def beat(self) -> float:
        """Deprecated: ``heartbeat_interval``."""
        warn("recovery.beat", "recovery.heartbeat_interval")
        return self.heartbeat_interval


class DeployConfig(Section):
    """What `deploy` sends to the nodes: paths on this machine; how many releases a node keeps; seconds per node."""

    project: values.OptionalLocalPath = None
    """What is sent: a project's directory, or a wheel."""
    requirements: Specifiers = ()
    """Packages to send with the project, or without one: `["ray[serve]", requirements.txt]`."""
    wheels: values.OptionalLocalPath = None
    """A directory of all wheels that the project needs. With it, no package index is used."""
    cache: values.LocalPath = Field(default="~/.cache/sage-cluster", validate_default=True, description="a path")
    """Where wheels are kept on this machine."""
    exclude: Patterns = ()
    """Files not to send, besides those that git ignores, secrets, caches and data."""
    keep: Count = 3
    """How many releases each node keeps, for `--rollback`."""
    timeout: Seconds = 300.0
    """How long a deployment may take on one node."""

    @property
    def content(self) -> str:
        """What is deployed, for a message; empty when there is nothing."""
        return self.project or ("the requirements" if self.requirements else "")


class DaemonConfig(Section):
    """SAGE's own daemon."""

    host: Unjudged = "localhost"
    """Where SAGE's daemon listens."""
    port: Unjudged = 19001
    """Its port."""


class OutputConfig(Section):
    """How SAGE prints."""

    format: Unjudged = "table"
    """How SAGE prints results."""
    colors: Unjudged = True
    """Whether SAGE prints in colours."""


class MonitorConfig(Section):
    """SAGE's monitor; seconds."""

    refresh_interval: Unjudged = 5
    """How often SAGE's monitor looks."""


class JobManagerConfig(Section):
    """SAGE's job manager; seconds."""

    host: Unjudged = "localhost"
    """Where SAGE's job manager listens."""
    port: Unjudged = 19001
    """Its port."""
    timeout: Unjudged = 300
    """How long SAGE's job manager waits."""
    retry_attempts: Unjudged = 3
    """How often it tries again."""


class Config(Section):
    """The whole configuration file."""

    head: Annotated[HeadConfig, _MAY_BE_EMPTY] = HeadConfig()
    worker: Annotated[WorkerConfig, _MAY_BE_EMPTY] = WorkerConfig()
    ssh: Annotated[SshConfig, _MAY_BE_EMPTY] = Field(default_factory=SshConfig)
    remote: Annotated[RemoteConfig, _MAY_BE_EMPTY] = RemoteConfig()
    cluster: Annotated[ClusterConfig, _MAY_BE_EMPTY] = ClusterConfig()
    recovery: Annotated[RecoveryConfig, _MAY_BE_EMPTY] = RecoveryConfig()
    deploy: Annotated[DeployConfig, _MAY_BE_EMPTY] = DeployConfig()
    work: Annotated[WorkConfig, _MAY_BE_ANYTHING] = WorkConfig()
    daemon: Annotated[DaemonConfig, _MAY_BE_ANYTHING] = DaemonConfig()
    output: Annotated[OutputConfig, _MAY_BE_ANYTHING] = OutputConfig()
    monitor: Annotated[MonitorConfig, _MAY_BE_ANYTHING] = MonitorConfig()
    jobmanager: Annotated[JobManagerConfig, _MAY_BE_ANYTHING] = JobManagerConfig()
    workers_ssh_hosts: WorkerList = None
    """The workers, each where its SSH server listens. A worker is named by its host, unless it has a `name`."""

    worker_groups: WorkerGroups = {}  # noqa: RUF012 - pydantic copies it
    """Workers with settings in common, beside those of the list: `{gpu: {hosts: [a, b], num_gpus: 4}}`."""

    format_version: Annotated[int | None, Field(strict=True, ge=1, description="a whole number from 1")] = None
    """The format of this file, written by `config init` and `config import`. A file of a newer format is refused."""

    @cached_property
    def worker_lists(self) -> dict[str, tuple[Worker, ...]]:
        """The workers of each list by its key; only one of ``ssh.workers`` and ``workers_ssh_hosts`` is used."""
        lists = {"ssh.workers": self.ssh.workers} if self.ssh.workers else {"workers_ssh_hosts": self.workers_ssh_hosts}
        lists |= {f"worker_groups.{name}.hosts": group.hosts for name, group in self.worker_groups.items()}
        return {key: workers or () for key, workers in lists.items()}

    @cached_property
    def workers(self) -> tuple[Worker, ...]:
        return tuple(chain.from_iterable(self.worker_lists.values()))

    @cached_property
    def settings_of_lists(self) -> dict[Place, list[tuple[str, Section]]]:
        """A worker's own entry and its group, each with its key in the file, by the worker's place."""
        groups = {
            f"worker_groups.{name}.hosts": [(f"worker_groups.{name}", group)]
            for name, group in self.worker_groups.items()
        }
        return {
            worker.place: [(f"{key}[{number}]", worker), *groups.get(key, [])]
            for key, workers in self.worker_lists.items()
            for number, worker in enumerate(workers)
        }

    def worker_settings(self, worker: Worker) -> WorkerConfig:
        return WorkerConfig.model_construct(**{key: value for key, (value, _) in self.sources(worker).items()})

    def sources(self, worker: Worker) -> Mapping[str, tuple[Any, str]]:
        """The settings of a worker in the file, each with its nearest key."""
        own = self.settings_of_lists.get(worker.place) or [(str(worker), worker)]
        return nearest([*own, ("worker", self.worker), ("remote", self.remote)])

    def configured(self, wanted: Worker) -> Worker:
        """The configured worker with the host, port and name (if any) of ``wanted``; ``wanted`` itself without one.

        Raises ConfigError when several match.
        """
        names = self.names_by_place
        there = [worker for worker in self.workers if (worker.host, worker.port) == (wanted.host, wanted.port)]
        found = [worker for worker in there if wanted.name in (None, names[worker.place])]
        if len(found) > 1:
            several = ", ".join(names[worker.place] for worker in found)
            raise ConfigError(f"several workers are at {wanted}: {several}", fix="give the name of the one you mean")
        return found[0] if found else wanted

    @cached_property
    def names_by_place(self) -> dict[Place, str]:
        """The name of each worker of the configuration by its place."""
        return self.worker_names()

    def worker_names(self, more: Iterable[Worker] = ()) -> dict[Place, str]:
        """The name of each worker by its place; and of ``more`` workers that are added to them."""
        workers: dict[Place, Worker] = {}
        for worker in (*self.workers, *more):
            workers.setdefault(worker.place, worker)
        return node_names(self.head.host, workers.values())

    def name_of(self, worker: Worker, *, beside: Iterable[Worker] = ()) -> str:
        """The name of a worker, configured or new; ``beside``: those that are added with it.

        Raises ConfigError where another node has the name of a new one.
        """
        names = self.worker_names([*map(self.configured, beside), worker]) | self.names_by_place
        name = names.pop(worker.place)
        if name in (self.head.host, *names.values()):
            raise ConfigError(f"another node is named {name}", where=f"worker {worker}", fix="give it another name")
        return name

    @model_validator(mode="after")
    def _nodes_are_apart(self) -> Self:
        check_unique(self.workers)
        names = [self.head.host, *self.names_by_place.values()]
        twice = next((name for name, count in Counter(names).items() if count > 1), None)
        if twice:
            raise ValueError(f"each node by a name of its own, but two are named {twice}: give a worker another name")
        for worker in self.workers:
            settings = self.worker_settings(worker)
            try:
                values.check_arguments(settings.ray_args, dict(settings))
            except ValueError as error:
                raise ValueError(f"in the ray_args that hold for worker {worker} {error}") from error
            values.check_room_for_sockets(self.worker_directory(worker), values.STORE)
        return self

    @model_validator(mode="after")
    def _work_has_a_dashboard(self) -> Self:
        if self.work.is_declared and not self.head.dashboard:
            raise ValueError("head.dashboard to be true: the section work needs Ray's Serve and Jobs APIs")
        return self

    def worker_directory(self, worker: Worker) -> str:
        """Ray's directory of a worker, configured or not: its own wherever another node may be on its machine.

        It depends on the worker's name alone, not on other nodes on that machine.
        """
        directory = self.worker_settings(worker).temp_dir
        name = self.names_by_place.get(worker.place) or self.worker_names([worker])[worker.place]
        on_heads_host = worker.host == self.head.host or (is_loopback(worker.host) and is_loopback(self.head.host))
        if "{name}" not in directory and not worker.temp_dir and (name != worker.host or on_heads_host):
            directory = f"{directory.rstrip('/')}-{{name}}"
        return directory.replace("{name}", short_name(name))
