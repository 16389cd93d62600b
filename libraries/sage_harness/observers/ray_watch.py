"""Query Ray for the state of its nodes.

The results show how quickly Ray detects a failure, compared with the cluster's supervisor.

The queries use the lab's management network, which is separate from the cluster's network.
"""

from __future__ import annotations

import http.client
import json
import socket
import sys
import threading
import time
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from typing import Any

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError
from sage_cluster.state.auth_token import read_token
from sage_harness.observers.dashboard import connect_to_dashboard
from sage_harness.observers.gcs_nodes import fetch_nodes_from_gcs
from sage_harness.waiting import scale_seconds
from sage_lab import Lab, LabError
from sage_lab.model import LOOPBACK_ADDRESS
from sage_results.recording.recording import ALIVE, DEAD, RayObservation

NODE_POLL_INTERVAL_SECONDS = 0.5
QUERY_TIMEOUT_SECONDS = 2.0

NODES_API_PATH = "/api/v0/nodes?detail=1&limit=10000"
USER_AGENT = f"Python-urllib/{sys.version_info.major}.{sys.version_info.minor}"
"""The User-Agent header of the node queries. Reports use it to recognise the queries in the dashboard's log."""
NODE_QUERY_ERRORS = (OSError, http.client.HTTPException, ValueError, KeyError, TypeError, ConfigError, LabError)
"""The errors that a query raises if Ray is not up, or the configuration is invalid."""


def query_nodes(
    address: str, port: int, token: str = "", timeout_seconds: float = QUERY_TIMEOUT_SECONDS
) -> list[dict[str, Any]]:
    """Fetch the list of nodes from Ray's dashboard. Each entry includes ``node_ip`` and ``state``.

    ``token`` is the cluster's authentication token, if any. Raises one of the errors in `NODE_QUERY_ERRORS` on failure.
    """
    with socket.create_connection((address, port), timeout_seconds) as connection:
        return _fetch_nodes_from_dashboard(connection, f"{address}:{port}", token)


def query_lab_nodes(
    lab: Lab, config: ConfigManager, timeout_seconds: float = QUERY_TIMEOUT_SECONDS
) -> list[dict[str, Any]]:
    """Fetch the list of nodes from Ray's dashboard or, if that is off, from the GCS, with the configured token.

    Unlike `query_nodes`, this connects over the lab's management network and not over the cluster's network.
    """
    if config.get("head.dashboard") is False:
        return _query_gcs(lab, config, timeout_seconds)
    token = _read_configured_token(config)
    with connect_to_dashboard(lab, config, timeout_seconds) as connection:
        return _fetch_nodes_from_dashboard(connection, LOOPBACK_ADDRESS, token)


def _query_gcs(lab: Lab, config: ConfigManager, timeout_seconds: float) -> list[dict[str, Any]]:
    token = _read_configured_token(config)
    with lab.node("head").connect(int(config.get("head.head_port")), timeout=timeout_seconds) as connection:
        return fetch_nodes_from_gcs(connection, token)


def _read_configured_token(config: ConfigManager) -> str:
    token_path = config.get("cluster.auth_token_path")
    return read_token(Path(token_path).expanduser()) if token_path else ""


def _fetch_nodes_from_dashboard(connection: socket.socket, host: str, token: str) -> list[dict[str, Any]]:
    headers = {"User-Agent": USER_AGENT, **({"Authorization": f"Bearer {token}"} if token else {})}
    client = http.client.HTTPConnection(host)
    client.sock = connection
    client.request("GET", NODES_API_PATH, headers=headers)
    with client.getresponse() as response:
        if response.status != HTTPStatus.OK:
            raise ConnectionError(f"HTTP Error {response.status}: {response.reason}")
        node_records: list[dict[str, Any]] = json.load(response)["data"]["result"]["result"]
    return node_records


def query_alive_nodes(
    lab: Lab, config: ConfigManager, timeout_seconds: float = QUERY_TIMEOUT_SECONDS
) -> frozenset[str]:
    """Return the names of the nodes that the GCS reports as ALIVE. Raises one of `NODE_QUERY_ERRORS` on failure."""
    return frozenset(list_alive_nodes(lab, config, timeout_seconds))


def list_alive_nodes(lab: Lab, config: ConfigManager, timeout_seconds: float) -> list[str]:
    """Return the node's name for each raylet that the GCS reports as ALIVE, sorted. Raises as `query_alive_nodes`."""
    node_records = _query_gcs(lab, config, timeout_seconds)
    names_by_address = {host: node.name for node in lab.nodes for host in (node.name, node.cluster_address)}
    return sorted(
        names_by_address.get(str(node_record["node_ip"]), str(node_record["node_ip"]))
        for node_record in node_records
        if node_record["state"] == ALIVE
    )


class RayNodeMonitor(threading.Thread):
    """Polls Ray's list of nodes, and reports each change of a node's state."""

    def __init__(
        self,
        query: Callable[[], list[dict[str, Any]]],
        names_by_address: dict[str, str],
        report: Callable[[RayObservation], None],
    ) -> None:
        """Initialise the polling thread.

        ``query`` returns the list of nodes in the format of `query_lab_nodes`.
        ``names_by_address`` maps IP addresses to node names.
        """
        super().__init__(name="ray-watch", daemon=True)
        self._query_nodes = query
        self._names_by_address = names_by_address
        self._report_observation = report
        self._states_by_node_id: dict[str, str] = {}
        self._last_response_time = time.monotonic()
        self._stop_requested = threading.Event()

    def stop(self) -> None:
        self._stop_requested.set()
        self.join()

    def report_state_changes(
        self, node_records: list[dict[str, Any]], previous_response_time: float, response_time: float, wall_time: float
    ) -> None:
        """Report the nodes whose state has changed since the previous poll.

        ``previous_response_time`` and ``response_time`` are the monotonic times of the previous and the current
        response. ``wall_time`` is the current time in seconds since the epoch. The three times are used to convert
        Ray's timestamp of a node's death to monotonic time.
        """
        for node_record in node_records:
            node_id, state = str(node_record["node_id"]), str(node_record["state"])
            if self._states_by_node_id.get(node_id) == state:
                continue
            self._states_by_node_id[node_id] = state
            state_change_time = response_time
            if state == DEAD and node_record.get("end_time_ms"):
                # Ray's timestamp is more precise than polling, but it comes from the head's clock. To guard against
                # clock skew, it is clamped to the interval between the two responses.
                state_change_time = min(
                    max(response_time - wall_time + float(node_record["end_time_ms"]) / 1000, previous_response_time),
                    response_time,
                )
            address = str(node_record["node_ip"])
            self._report_observation(
                RayObservation(self._names_by_address.get(address, address), node_id, state, state_change_time)
            )

    def run(self) -> None:
        while not self._stop_requested.wait(scale_seconds(NODE_POLL_INTERVAL_SECONDS)):
            try:
                node_records = self._query_nodes()
                response_time = time.monotonic()
                self.report_state_changes(node_records, self._last_response_time, response_time, time.time())
            except NODE_QUERY_ERRORS:
                continue  # nothing is lost: the next response says when each node died
            self._last_response_time = response_time
