"""Runs the functions of `sage_cluster.on_node` on remote nodes.

This is the only module that knows how Ray is run on a node. `sage_cluster.nodes.calls` carries each request
and its reply.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from operator import itemgetter
from pathlib import Path
from typing import Protocol, TypeVar

from sage_cluster.errors import CommandTimeoutError, NodeError, SageError
from sage_cluster.nodes.answers import (
    WatchStream,
    make_message_reader,
    new_nonce,
)
from sage_cluster.nodes.calls import NodeCall, call_node
from sage_cluster.nodes.clock import warn_on_clock_skew
from sage_cluster.nodes.container import Action, build_container_command, make_container_error
from sage_cluster.nodes.fingerprint import compute_settings_fingerprint
from sage_cluster.nodes.program import ANSWER_PREFIX, build_command_line, encode_request
from sage_cluster.nodes.secret_options import find_secret_options
from sage_cluster.nodes.spec import RayNode, get_health_check_timeout
from sage_cluster.on_node import protocol
from sage_cluster.on_node.cluster_record.record import CLUSTER_DEFINITION_KEY, exchange
from sage_cluster.on_node.log_files.logs import read_job_output, read_log
from sage_cluster.on_node.ray_api import ray_view
from sage_cluster.on_node.session.authentication import DRY_RUN_PLACEHOLDER, client_environ
from sage_cluster.on_node.session.stop import kill_raylet, plan_stop, stop
from sage_cluster.on_node.starting.held_start import held_start
from sage_cluster.on_node.starting.start import plan_start, start, start_head
from sage_cluster.on_node.watching.probe import probe
from sage_cluster.on_node.watching.watch import watch
from sage_cluster.ssh.pool import SshPool
from sage_cluster.ssh.proof import run_with_proof
from sage_cluster.ssh.text import escape_control_characters
from sage_cluster.state.auth_token import read_or_create_token, read_token

SpecT = TypeVar("SpecT", bound=protocol.NodeSpec)
ResponseT = TypeVar("ResponseT")
MAX_RAYLETS_PER_QUERY = 250
"""The maximum number of raylets in one query, within whose time limit the head has to reach them all."""
MIN_WATCH_IDLE_HEARTBEATS = 10
WATCH_IDLE_TIMEOUT_SECONDS = 20.0
"""How long a node's monitoring process waits for input from the controller before it exits.

The timeout is extended if necessary to cover MIN_WATCH_IDLE_HEARTBEATS heartbeat intervals.
"""


class RequestVersionSource(Protocol):
    """Supplies logical timestamps for start and stop requests. Nodes use them to recognise outdated requests."""

    @property
    def is_repairing(self) -> bool:
        """Whether the current cluster operation is an automatic repair by the supervisor."""

    def get_start_request_version(self, node: str) -> list[int]:
        """Return the logical timestamp to send with a request to start ``node``.

        Return an empty list if called outside a cluster operation.
        """

    def get_stop_request_version(self, node: str) -> list[int]:
        """Return the logical timestamp to send with a request to stop ``node``.

        Return an empty list if the stop is only temporary, as in a restart.
        """


@dataclass(frozen=True)
class StartRequest:
    """The options for starting Ray on a node. See `protocol.StartSpec` for their meanings.

    ``head_address`` supplies the head's address when the head is not running yet. With ``keeps_release``, a new head
    starts with the running release, although another one is deployed.
    """

    fence: bool = False
    recover: bool = False
    session: str = ""
    peer_hosts: Sequence[str] = ()
    head_address: str = ""
    head_raylet: protocol.RayletEndpoint | None = None
    head_versions: protocol.RayAndPythonVersions | None = None
    alive_nodes: Sequence[protocol.RayNodeInfo] = ()
    head_network_namespace: str = ""
    keeps_release: bool = False

    @classmethod
    def from_head_plan(cls, head_plan: protocol.StartPlan, *, fence: bool, session: str = "") -> StartRequest:
        """Create the request for starting a worker in a dry run. ``head_plan`` is the result of the head's dry run.

        That result supplies the head's address and its Ray and Python versions.
        """
        address, versions, network_namespace = (
            head_plan["address"],
            head_plan.get("versions"),
            head_plan.get("network", ""),
        )
        return cls(
            fence,
            session=session,
            head_address=address,
            head_versions=versions,
            head_network_namespace=network_namespace,
        )


class RayNodes:
    """Runs Ray management commands on nodes over SSH.

    Methods raise SshError if SSH fails, or NodeError if the node reports an error.
    """

    def __init__(self, pool: SshPool, request_version_source: RequestVersionSource) -> None:
        self._pool = pool
        self._request_version_source = request_version_source

    @warn_on_clock_skew
    def start(
        self,
        node: RayNode,
        request: StartRequest,
        timeout: float,
        prepared_start: NodeCall[protocol.StartResponse] | None = None,
    ) -> protocol.StartResponse:
        """Start Ray within ``timeout`` seconds, unless it is already running.

        If `prepare_worker_start` has already launched a process on the node, pass its result as ``prepared_start``.
        That process then starts Ray.
        """
        spec = self._build_start_spec(node, request, timeout)
        with self._release_container_on_failure(node):
            if prepared_start:
                with closing(prepared_start):
                    lines = f"{json.dumps({**spec, 'env': {}})}\n{_read_or_create_auth_token(node)}\n"
                    if prepared_start.try_send(lines):
                        return prepared_start.wait_for_response(_get_total_start_timeout(spec))
            return self._call_with_env(
                node, start, spec, _get_total_start_timeout(spec), _read_or_create_auth_token(node)
            )

    def prepare_worker_start(self, node: RayNode, timeout: float) -> NodeCall[protocol.StartResponse]:
        """Launch a process on a worker in advance. The process waits, and starts Ray when `start` is called.

        The process may wait for up to ``timeout`` seconds, and then has another ``timeout`` seconds to start Ray.
        """
        spec = self._build_start_spec(node, StartRequest(), timeout)
        return NodeCall(self._pool, node, held_start, spec, 2 * _get_total_start_timeout(spec), stdin=None)

    @warn_on_clock_skew
    def plan_start(self, node: RayNode, request: StartRequest) -> protocol.StartPlan:
        """Return the plan for starting Ray on the node. This changes nothing and creates no authentication token."""
        timeout = node.spec["answer_timeout"]
        spec = self._build_start_spec(node, request, timeout)
        token = (read_token(Path(node.auth_token_path)) or DRY_RUN_PLACEHOLDER) if node.auth_token_path else ""
        return self._call_with_env(node, plan_start, spec, 3 * timeout + get_health_check_timeout(spec), token)

    def plan_stop(self, node: RayNode) -> protocol.StopPlan:
        return self._call(node, plan_stop, node.spec, node.spec["answer_timeout"])

    @warn_on_clock_skew
    def start_head(
        self, node: RayNode, request: StartRequest, timeout: float, on_stage: Callable[[str], None] | None = None
    ) -> protocol.HeadStartResponse:
        """Start the head, then query Ray and the dashboard, all within ``timeout`` seconds.

        ``on_stage`` is called with the name of each start-up stage that the head reaches.
        """
        spec = self._build_start_spec(node, request, timeout)
        on_output = None
        if on_stage:
            spec["stage_frame"] = stage_message_prefix = f"{ANSWER_PREFIX}{new_nonce()}"
            on_output = make_message_reader(on_stage, stage_message_prefix)
        total_timeout = _get_total_start_timeout(spec)
        with self._release_container_on_failure(node):
            return self._call_with_env(
                node, start_head, spec, total_timeout, _read_or_create_auth_token(node), on_output
            )

    def stop(self, node: RayNode, *, grace_seconds: float) -> protocol.StopResponse:
        """Stop Ray on the node, and send SIGKILL to any process that is still running after ``grace_seconds``.

        Raises NodeError if a process survives.
        """
        spec: protocol.StopSpec = {
            **node.spec,
            "grace": grace_seconds,
            "version": self._request_version_source.get_stop_request_version(node.name),
        }
        stop_response = self._call(node, stop, spec, grace_seconds + 2 * node.spec["answer_timeout"])
        if stop_response["remaining"]:
            raise NodeError(
                f"processes {stop_response['remaining']} survived even SIGKILL",
                where=node.name,
                fix="they are stuck in the kernel (state D in ps): check the node's disks and network mounts",
            )
        self.release_container(node)
        return stop_response

    def release_container(self, node: RayNode) -> None:
        """Remove the node's container, if it has one in which Ray is neither running nor starting."""
        if node.runs_in_container:
            self.manage_container(node, "release", 2 * node.spec["answer_timeout"])

    def manage_container(self, node: RayNode, action: Action, timeout: float) -> str:
        """Run an action of `container.sh` on the node's host, and return its output. Raises NodeError."""
        result = run_with_proof(self._pool, node.target, build_container_command(node.spec, action), timeout)
        if result.returncode:
            raise make_container_error(node.name, node.spec["container"], result.stderr)
        return result.stdout

    @contextmanager
    def _release_container_on_failure(self, node: RayNode) -> Iterator[None]:
        try:
            yield
        except NodeError:
            with suppress(SageError):  # the start's own error says more
                self.release_container(node)
            raise

    @warn_on_clock_skew
    def probe(self, node: RayNode, *, include_versions: bool = False) -> protocol.ProbeResponse:
        """Query the state of a node. If ``include_versions`` is true, include its Python and Ray versions."""
        spec: protocol.ProbeSpec = {**node.spec, "versions": include_versions}
        # Those who wait for a node ask again soon, but a stopped node is left without any process.
        return self._call(node, probe, spec, node.spec["answer_timeout"], may_be_repeated=itemgetter("processes"))

    def fetch_node_table(
        self, head: RayNode, *, address: str, new_raylets: Sequence[protocol.RayletEndpoint] = (), timeout: float = 0.0
    ) -> protocol.RayNodeListResponse:
        """Fetch Ray's node table from the head, whose IP address is ``address``.

        The call first waits up to ``timeout`` seconds for the raylets in ``new_raylets`` to become ALIVE. The table is
        returned even if some do not. The result's ``blocked`` key names the new raylets that the head cannot reach.

        A long list of raylets is split into batches, and ``timeout`` applies to each batch.
        """
        nodes: list[protocol.RayNodeInfo] = []
        error_by_unreachable_raylet: dict[str, str] = {}
        for offset in range(0, len(new_raylets) or 1, MAX_RAYLETS_PER_QUERY):
            batch = new_raylets[offset : offset + MAX_RAYLETS_PER_QUERY]
            spec: protocol.RayNodeListSpec = {
                **head.spec,
                "address": address,
                "await_alive": [raylet["node_id"] for raylet in batch],
                "reach": list(batch),
                "timeout": timeout,
            }
            node_list_response = self._call(head, ray_view.ray_view, spec, timeout + 2 * head.spec["answer_timeout"])
            nodes, error_by_unreachable_raylet = (
                node_list_response["nodes"],
                error_by_unreachable_raylet | node_list_response["blocked"],
            )
        return {"nodes": nodes, "blocked": error_by_unreachable_raylet}

    def query_dashboard(self, head: RayNode, *, address: str) -> protocol.DashboardStatus:
        spec: protocol.HeadSpec = {**head.spec, "address": address}
        return self._call(head, ray_view.dashboard, spec, head.spec["answer_timeout"])

    def drain(self, head: RayNode, *, address: str, node_id: str, timeout: float) -> None:
        """Tell Ray to stop scheduling work on a node. Running work has ``timeout`` seconds to finish."""
        spec: protocol.DrainSpec = {**head.spec, "address": address, "node_id": node_id, "timeout": timeout}
        self._call(head, ray_view.drain, spec, 2 * head.spec["answer_timeout"])

    def fetch_client_auth_environ(self, head: RayNode) -> dict[str, str]:
        """Return the environment variables that Ray clients on the head need to find the authentication token."""
        return self._call(head, client_environ, head.spec, head.spec["answer_timeout"])["variables"]

    def download_token_if_missing(self, head: RayNode) -> None:
        """Download the authentication token from a running head, unless the local token file already holds a token.

        The default file is brought up to date in any case, because a colleague may have started the cluster with
        another token. May raise ConfigError in addition to SSH errors.
        """
        if not head.auth_token_path or (read_token(Path(head.auth_token_path)) and not head.follows_head_token):
            return
        try:
            remote_token_path = self.fetch_client_auth_environ(head).get("RAY_AUTH_TOKEN_PATH")
        except NodeError:
            return  # the head is not running
        if remote_token_path:
            # Use cat, because replies of the node program are logged.
            result = run_with_proof(self._pool, head.target, ["cat", "--", remote_token_path])
            if not result.returncode:
                read_or_create_token(Path(head.auth_token_path), result.stdout, replace=head.follows_head_token)

    def sync_shared_state(
        self,
        node: RayNode,
        packed_entries: str,
        lease_request: protocol.LeaseRequest | None,
        timeout: float,
        shared_config_checksum: str = "",
        packed_shared_config: str = "",
    ) -> protocol.SharedStateRecord:
        """Update a node's copy of the cluster's shared state, and return the updated copy.

        ``packed_entries`` holds the serialized entries to merge. If ``lease_request`` is given, that lease is requested
        too.
        """
        secret_env = {CLUSTER_DEFINITION_KEY: packed_shared_config} if packed_shared_config else {}
        spec: protocol.StateSyncSpec = {
            **node.spec,
            "entries": packed_entries,
            "lease": lease_request,
            "definition_tag": shared_config_checksum,
            "env": secret_env,
        }
        return self.call(node, exchange, spec, timeout)

    def call(
        self, node: RayNode, node_function: Callable[[SpecT], ResponseT], spec: SpecT, timeout: float
    ) -> ResponseT:
        """Run a function of `sage_cluster.on_node` on the node with the argument ``spec``, and return its result."""
        return self._call_with_env(node, node_function, spec, timeout, "")

    def kill_raylet(self, node: RayNode) -> int | None:
        """Simulate a crash by sending SIGKILL to the node's raylet. Return its pid, or None if none was running."""
        return self._call(node, kill_raylet, node.spec, node.spec["answer_timeout"])["pid"]

    def read_log(
        self, node: RayNode, log_name: str, num_lines: int, filter_text: str = "", *, previous: bool = False
    ) -> protocol.LogTailResponse:
        spec: protocol.LogSpec = {
            **node.spec,
            "log": log_name,
            "lines": num_lines,
            "containing": filter_text,
            "previous": previous,
        }
        return self._call(node, read_log, spec, node.spec["answer_timeout"])

    def read_job_output(self, node: RayNode, job: str) -> protocol.JobOutputResponse:
        """Return the end of a job's output from the node's running or saved logs, without asking Ray."""
        spec: protocol.JobOutputSpec = {**node.spec, "job": job}
        return self._call(node, read_job_output, spec, node.spec["answer_timeout"])

    def follow_log(
        self,
        node: RayNode,
        log_name: str,
        on_output: Callable[[str], None],
        duration_seconds: float,
        num_lines: int,
        filter_text: str,
    ) -> None:
        """Stream a node's log to ``on_output``, starting with the last ``num_lines`` lines.

        If Ray restarts, continue with the log of the new session. With ``filter_text``, only the lines that contain it
        are streamed.
        """
        partial_line = ""

        def forward_matching_lines(text: str) -> None:
            nonlocal partial_line
            if filter_text:
                *complete_lines, partial_line = (partial_line + text).split("\n")
                text = "".join(f"{line}\n" for line in complete_lines if filter_text in line)
            if text:
                on_output(text)

        log_tail = self.read_log(node, log_name, num_lines, filter_text)
        forward_matching_lines(log_tail["text"])
        # With inotify, tail would keep watching the old session's directory, which is moved when the session ends.
        tail_command = [
            "tail",
            "---disable-inotify",
            "-s0.5",
            "-c",
            f"+{log_tail['size'] + 1}",
            "-F",
            log_tail["latest"],
        ]
        with suppress(CommandTimeoutError):
            self._pool.run(
                node.target,
                tail_command,
                timeout=duration_seconds,
                on_output=lambda text: forward_matching_lines(escape_control_characters(text)),
            )
        if partial_line and filter_text in partial_line:
            on_output(partial_line)

    def wait_for_raylet_exit(self, node: RayNode, timeout: float) -> bool:
        """Wait up to ``timeout`` seconds for the node's raylet to exit by itself, and return whether it did."""
        spec: protocol.SpecWithTimeout = {**node.spec, "timeout": timeout}
        return self._call(node, ray_view.await_raylet_end, spec, timeout + node.spec["answer_timeout"])["ended"]

    def disconnect(self, node: RayNode) -> None:
        """Drop the connection to a node, so that the next call makes a new one."""
        self._pool.disconnect(node.target)

    def sshd_refuses_connections(self, node: RayNode, timeout: float) -> bool:
        """Return whether the node's sshd refuses a new connection. Wait at most ``timeout`` seconds."""
        return self._pool.get_connection(node.target).refuses_new_connections(timeout)

    def open_watch_stream(self, node: RayNode) -> WatchStream:
        """Start a monitoring process on the node, and return the stream of its messages.

        The process sends heartbeats. It exits when the controller stops writing to the stream.
        """
        idle_timeout = max(WATCH_IDLE_TIMEOUT_SECONDS, MIN_WATCH_IDLE_HEARTBEATS * node.spec["heartbeat_interval"])
        nonce = new_nonce()
        message_prefix = f"{ANSWER_PREFIX}{nonce}"
        spec: protocol.WatchSpec = {**node.spec, "message_frame": message_prefix, "silence": idle_timeout}
        argv = build_command_line(node.spec["pythons"], watch, spec, "")
        # The heartbeat of a node that has no container yet comes before the prompt, and stands in for it.
        stream = self._pool.get_connection(node.target).start_stream(argv, ANSWER_PREFIX)
        stream.send(encode_request(watch, {**spec, "env": {}}, stream.first_line))
        return WatchStream(stream, nonce, node.name)

    def _build_start_spec(self, node: RayNode, request: StartRequest, timeout: float) -> protocol.StartSpec:
        spec: protocol.StartSpec = {
            **node.spec,
            "session": request.session,
            "fence": request.fence,
            "recover": request.recover,
            "timeout": timeout,
            "ssh_address": self._pool.get_connection(node.target).peer_address,
            "head_host": request.head_address or node.spec["head_host"],
            "head_versions": request.head_versions or {},
            "head_network": request.head_network_namespace,
            "peers": list(request.peer_hosts),
            "head_raylet": request.head_raylet,
            "counts_on": {
                node_info["node_id"]: node_info["node_ip"]
                for node_info in request.alive_nodes
                if node_info["node_name"] == node.name
            },
            "token_authentication": node.auth_token_path is not None,
            "token_fallback": node.allows_auth_fallback,
            "fingerprint": compute_settings_fingerprint(node),
            "stage_frame": "",
            "is_repair": self._request_version_source.is_repairing,
            "secret_options": find_secret_options(node.spec["ray_args"]),
            "version": self._request_version_source.get_start_request_version(node.name),
        }
        # A supervisor runs the health check itself, because it ignores a check that fails on the head or on most nodes.
        if "health_check" in spec and self._request_version_source.is_repairing:
            del spec["health_check"]
        return spec

    def _call_with_env(
        self,
        node: RayNode,
        node_function: Callable[[SpecT], ResponseT],
        spec: SpecT,
        timeout: float,
        token: str,
        on_output: Callable[[str], None] | None = None,
    ) -> ResponseT:
        return self._call(node, node_function, spec, timeout, f"{token}\n", on_output, spec["env"])

    def _call(
        self,
        node: RayNode,
        node_function: Callable[[SpecT], ResponseT],
        spec: SpecT,
        timeout: float,
        stdin: str = "",
        on_output: Callable[[str], None] | None = None,
        env: Mapping[str, str] | None = None,
        may_be_repeated: Callable[[ResponseT], object] = lambda _: False,
    ) -> ResponseT:
        """Run a function on a node. Its request has ``env`` in place of the node's, and is followed by ``stdin``.

        A query gets no variables, because those of the configuration may differ from those of the running Ray.
        """
        request = {**spec, "env": dict(env or {})}
        return call_node(self._pool, node, node_function, request, timeout, stdin, on_output, may_be_repeated)


def _get_total_start_timeout(spec: protocol.StartSpec) -> float:
    return spec["timeout"] + 3 * spec["answer_timeout"] + get_health_check_timeout(spec)


def _read_or_create_auth_token(node: RayNode) -> str:
    return read_or_create_token(Path(node.auth_token_path)) if node.auth_token_path else ""
