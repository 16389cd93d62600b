"""Queries Ray's list of nodes on the head, drains nodes, and reports dead raylets to Ray."""

from __future__ import annotations

import json
import socket
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.gcs_nodes import (
    DRAIN_MESSAGE,
    choose_death_reason,
    drain_node,
    list_nodes,
    unregister_node,
)
from sage_cluster.on_node.ray_api.http_get import http_get
from sage_cluster.on_node.session.authentication import get_auth_environ, read_stored_token
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.system.ports import find_unreachable_raylets, join_host_port
from sage_cluster.on_node.system.processes import wait_for_exit
from sage_cluster.on_node.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from sage_cluster.on_node.protocol import (
        DashboardStatus,
        DrainResponse,
        DrainSpec,
        HeadSpec,
        NodeSpec,
        RayletExitResponse,
        RayNodeInfo,
        RayNodeListResponse,
        RayNodeListSpec,
        SpecWithTimeout,
        StartSpec,
    )

DASHBOARD_QUERY_ERRORS = (OSError, ValueError, KeyError, TypeError)
"""The errors that an HTTP query raises if it gets no valid response from Ray's dashboard."""
LOOPBACK_BY_WILDCARD_ADDRESS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - nothing is bound here
STATE_API_NODES_PATH = "/api/v0/nodes?detail=1&limit=10000"
LIST_NODES_PROGRAM = """
import json, sys
from ray._raylet import GcsClient
nodes = GcsClient(address=sys.argv[1]).get_all_node_info(timeout=float(sys.argv[2]))
print(json.dumps([
    {"node_id": node_id.hex(), "node_ip": info.node_manager_address, "state": "ALIVE" if info.state == 0 else "DEAD",
     "node_name": info.node_name, "state_message": info.death_info.reason_message,
     "resources": {name: amount for name, amount in info.resources_total.items() if not name.startswith("node:")}}
    for node_id, info in nodes.items()]))
"""
DRAIN_PROGRAM = f"""
import sys, time
from ray._raylet import GcsClient
from ray.core.generated import autoscaler_pb2
accepted, message = GcsClient(address=sys.argv[1]).drain_node(
    sys.argv[2], autoscaler_pb2.DrainNodeReason.Value("DRAIN_NODE_REASON_PREEMPTION"), "{DRAIN_MESSAGE}",
    int((time.time() + float(sys.argv[3])) * 1000))
if not accepted:
    sys.exit(message or "the drain was rejected")
"""
RAYLET_DEATH_MESSAGE = "sage-cluster found that it had ended"
DRAIN_DEADLINES_PROGRAM = """
import json, sys
from ray._private.gcs_utils import create_gcs_channel
from ray.core.generated import gcs_service_pb2, gcs_service_pb2_grpc
draining = gcs_service_pb2_grpc.NodeResourceInfoGcsServiceStub(create_gcs_channel(sys.argv[1])).GetDrainingNodes(
    gcs_service_pb2.GetDrainingNodesRequest(), timeout=float(sys.argv[2])).draining_nodes
print(json.dumps({node.node_id.hex(): node.draining_deadline_timestamp_ms for node in draining}))
"""
UNREGISTER_NODES_PROGRAM = f"""
import json, sys
from ray._private.gcs_utils import create_gcs_channel
from ray.core.generated import common_pb2, gcs_service_pb2, gcs_service_pb2_grpc
nodes = gcs_service_pb2_grpc.NodeInfoGcsServiceStub(create_gcs_channel(sys.argv[1]))
for node_id, reason in json.loads(sys.argv[3]).items():
    why = common_pb2.NodeDeathInfo(reason=reason, reason_message="{RAYLET_DEATH_MESSAGE}")
    ended = gcs_service_pb2.UnregisterNodeRequest(node_id=bytes.fromhex(node_id), node_death_info=why)
    nodes.UnregisterNode(ended, timeout=float(sys.argv[2]))
"""


class RayDoesNotAnswerError(CannotError):
    """Neither the dashboard's state API nor the GCS answered; the message carries both reasons."""


@runs_in("image")
def ray_view(spec: RayNodeListSpec) -> RayNodeListResponse:
    """Return Ray's list of nodes, and an error message for each raylet that the head cannot connect to."""
    nodes = query_ray_nodes(spec, spec["address"], awaited_node_ids=spec["await_alive"], timeout=spec["timeout"])
    return {"nodes": nodes, "blocked": find_unreachable_raylets(spec["reach"], spec["address"])}


def query_ray_nodes(
    spec: NodeSpec, address: str, *, awaited_node_ids: Collection[str] = (), timeout: float = 0.0
) -> list[RayNodeInfo]:
    """Query Ray's list of nodes. This runs on the head, whose own address is ``address``.

    Polls until all node ids in ``awaited_node_ids`` are ALIVE or ``timeout`` seconds have passed, and returns the last
    answer in either case. A failed query is retried too, because the head may just be busy. Raises
    RayDoesNotAnswerError if the last query failed.

    The public state API is tried first, but it needs the dashboard. Next, the GCS is called directly. Ray's own client
    is the last resort, because importing Ray is slow.
    """
    awaited_ids = set(awaited_node_ids)

    def try_query() -> list[RayNodeInfo] | RayDoesNotAnswerError:
        try:
            return _query_nodes_with_fallbacks(spec, address)
        except RayDoesNotAnswerError as error:
            return error

    def are_awaited_nodes_alive(result: list[RayNodeInfo] | RayDoesNotAnswerError) -> bool:
        return isinstance(result, list) and awaited_ids <= {
            node["node_id"] for node in result if node["state"] == "ALIVE"
        }

    result = wait_until(try_query, time.monotonic() + timeout, are_awaited_nodes_alive)
    if isinstance(result, RayDoesNotAnswerError):
        raise result
    return result


@runs_in("image")
def dashboard(spec: HeadSpec) -> DashboardStatus:
    """Query Ray's dashboard over HTTP, and return its URL, Ray version and session name.

    If the query fails, the result has the URL and a ``problem`` message instead.
    """
    return query_dashboard(spec, spec["address"])


def query_dashboard(spec: NodeSpec, address: str) -> DashboardStatus:
    """Ask the dashboard on the head at ``address`` for its Ray version and session name.

    If the query fails, the result has a ``problem`` message instead.
    """
    host, port, query_timeout = get_dashboard_host(spec, address), spec["dashboard_port"], _get_query_timeout(spec)
    url = f"http://{join_host_port(host, port)}"
    try:
        version_response = json.loads(
            http_get(host, port, "/api/version", query_timeout, read_stored_token(spec["temp_dir"]))
        )
        return {"url": url, "ray_version": version_response["ray_version"], "session": version_response["session_name"]}
    except DASHBOARD_QUERY_ERRORS as error:
        return {"url": url, "problem": f"{type(error).__name__}: {error}"}


def get_dashboard_host(spec: NodeSpec, address: str) -> str:
    """Return the address for connecting to the dashboard. A wildcard bind address is replaced with a real one."""
    host = spec["dashboard_host"]
    if host not in LOOPBACK_BY_WILDCARD_ADDRESS:
        return host
    return address if (":" in address) == (":" in host) else LOOPBACK_BY_WILDCARD_ADDRESS[host]


@runs_in("image")
def drain(spec: DrainSpec) -> DrainResponse:
    """Tell Ray to give the node ``node_id`` no more work, as `ray drain-node` does. Raises RayDoesNotAnswerError.

    The GCS is called directly. Ray's own client is only the fallback, because it has to import Ray. With many workers
    drained in parallel, one import per worker would overload the head.
    """
    address, port, timeout = spec["address"], spec["head_port"], spec["answer_timeout"]
    token = read_stored_token(spec["temp_dir"])
    try:
        drain_node(address, port, timeout, token, node_id=spec["node_id"], deadline=time.time() + spec["timeout"])
    except socket.timeout as error:  # not yet a TimeoutError in Python 3.9
        raise RayDoesNotAnswerError(f"no answer within {timeout:.0f} s") from error
    except (OSError, ValueError):
        gcs_address = join_host_port(address, port)
        run_in_ray_python(spec, timeout, DRAIN_PROGRAM, gcs_address, spec["node_id"], str(spec["timeout"]))
    return {"accepted": True}


def report_dead_raylets(spec: StartSpec, node_ids: Sequence[str]) -> list[str]:
    """Tell Ray that the raylets with these node ids have exited.

    A killed raylet cannot unregister itself. Without this report, Ray takes 13 s to notice that the raylet has died, or
    longer after a power cut. Until then, Ray does not restart that node's actors.

    Returns a list with one message about the outcome, or an empty list if ``node_ids`` is empty.
    """
    if not node_ids:
        return []
    try:
        _unregister_nodes(spec, node_ids)
    except RayDoesNotAnswerError as error:
        return [f"the end of the former raylet could not be reported to Ray: {error}"]
    return ["the end of the former raylet was reported to Ray"]


@runs_in("image")
def await_raylet_end(spec: SpecWithTimeout) -> RayletExitResponse:
    """Wait up to ``timeout`` seconds for the raylet to exit. A drained raylet exits once its work is done."""
    deadline = time.monotonic() + spec["timeout"]
    raylets = [process for process in find_session_processes(spec["temp_dir"]) if process.role == "raylet"]
    return {"ended": wait_for_exit(raylets, deadline)}


def _unregister_nodes(spec: StartSpec, node_ids: Sequence[str]) -> None:
    host, port, query_timeout = spec["head_host"], spec["head_port"], _get_query_timeout(spec)
    with suppress(OSError, ValueError):
        for node_id in node_ids:
            unregister_node(
                host,
                port,
                query_timeout,
                read_stored_token(spec["temp_dir"]),
                node_id=node_id,
                reason=RAYLET_DEATH_MESSAGE,
            )
        return
    arguments = join_host_port(host, port), str(query_timeout)
    output = run_in_ray_python(spec, 2 * query_timeout, DRAIN_DEADLINES_PROGRAM, *arguments)
    try:
        deadlines = json.loads(output.strip().rpartition("\n")[2])
    except ValueError as error:
        raise RayDoesNotAnswerError(f"its list of draining nodes cannot be read: {error}") from error
    reasons = {node_id: choose_death_reason(deadlines.get(node_id, 0)) for node_id in node_ids}
    run_in_ray_python(spec, 2 * query_timeout, UNREGISTER_NODES_PROGRAM, *arguments, json.dumps(reasons))


def _query_nodes_with_fallbacks(spec: NodeSpec, address: str) -> list[RayNodeInfo]:
    dashboard_problem = "the dashboard is off"
    deadline = time.monotonic() + 2.5 * _get_query_timeout(spec)  # leave some of the timeout for sending the answer
    if spec["dashboard"]:
        try:
            return _query_state_api(spec, address)
        except DASHBOARD_QUERY_ERRORS as error:
            dashboard_problem = f"state API: {type(error).__name__}: {error}"
    from sage_cluster.on_node.system.environment import environment_of

    # The head may need its Ray installation to drain workers. Report a wrong ray_command now, before a worker joins.
    environment_of(spec)
    try:
        return list_nodes(address, spec["head_port"], _get_query_timeout(spec), read_stored_token(spec["temp_dir"]))
    except socket.timeout as error:  # not yet a TimeoutError in Python 3.9
        raise RayDoesNotAnswerError(
            f"{dashboard_problem}; GCS: no answer within {_get_query_timeout(spec):.0f} s"
        ) from error
    except (OSError, ValueError):
        pass
    try:
        remaining_seconds = deadline - time.monotonic()
        response = run_in_ray_python(
            spec,
            remaining_seconds,
            LIST_NODES_PROGRAM,
            join_host_port(address, spec["head_port"]),
            str(_get_query_timeout(spec)),
        )
        return list(json.loads(response.splitlines()[-1]))
    except (RayDoesNotAnswerError, ValueError, IndexError) as error:
        raise RayDoesNotAnswerError(f"{dashboard_problem}; GCS: {error}") from error


def _get_query_timeout(spec: NodeSpec) -> float:
    """Return the timeout in seconds for a single query to the dashboard or the GCS.

    If a query uses Ray's own client, the time to import Ray counts towards this timeout.
    """
    return spec["answer_timeout"] / 3


def _query_state_api(spec: NodeSpec, address: str) -> list[RayNodeInfo]:
    host, token = get_dashboard_host(spec, address), read_stored_token(spec["temp_dir"])
    response = http_get(host, spec["dashboard_port"], STATE_API_NODES_PATH, _get_query_timeout(spec), token)
    rows = json.loads(response)["data"]["result"]["result"]
    return [
        {
            "node_id": row["node_id"],
            "node_ip": row["node_ip"],
            "node_name": row["node_name"],
            "state": row["state"],
            "state_message": row["state_message"] or "",
            # Leave out the "node:<address>" resource that Ray adds to every node.
            "resources": {
                name: amount
                for name, amount in (row.get("resources_total") or {}).items()
                if not name.startswith("node:")
            },
        }
        for row in rows
    ]


def _read_ray_environ(temp_dir: str) -> dict[str, str]:
    """Return the environment variables of the running raylet or GCS, which include Ray's TLS settings.

    The SAGE_CLUSTER_* variables are left out. They identify the node's Ray processes, so a helper process that
    inherited them would be mistaken for one.
    """
    raylet_or_gcs = next(
        (process for process in find_session_processes(temp_dir) if process.role in ("raylet", "gcs")), None
    )
    entries = (entry.partition("=") for entry in (raylet_or_gcs.environ if raylet_or_gcs else ()))
    return {name: value for name, _, value in entries if name and not name.startswith("SAGE_CLUSTER_")}


def run_in_ray_python(spec: NodeSpec, timeout: float, program: str, *arguments: str) -> str:
    """Run a program with the Python and settings of this node's Ray. Raises RayDoesNotAnswerError."""
    import subprocess

    from sage_cluster.on_node.system.environment import environment_of, run

    environment = environment_of(spec)
    try:
        environ = {**environment.environ, **_read_ray_environ(spec["temp_dir"]), **get_auth_environ(spec["temp_dir"])}
        result = run([environment.python, "-c", program, *arguments], environ, timeout)
    except subprocess.TimeoutExpired as error:
        raise RayDoesNotAnswerError(f"no answer within {error.timeout:.0f} s") from error
    except OSError as error:
        raise RayDoesNotAnswerError(f"cannot run {environment.python}: {error.strerror}") from error
    if result.returncode:
        raise RayDoesNotAnswerError((result.stderr.strip().splitlines() or ["no reason given"])[-1])
    return result.stdout
