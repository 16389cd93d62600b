"""Finds the parts of Ray that have failed while the raylet runs on, and restarts one without touching running work."""

from __future__ import annotations

import socket
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.session.run_record import select_parts

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sage_cluster.on_node.protocol import NodeSpec, RunRecord
    from sage_cluster.on_node.session.sessions import Process

JOBS_API_PART = "jobs_api"
DESCRIPTION_BY_DAMAGED_PART = {
    "log_monitor": "its log monitor has ended, so drivers get no output from its workers",
    "client_server": "its Ray Client server has ended, so ray:// addresses do not work",
    "dashboard": "its dashboard has ended, so jobs cannot be submitted",
    JOBS_API_PART: "its jobs API does not answer",
}
UNKNOWN_JOB_PATH = "/api/jobs/sage-cluster-probe"
"""A request that the jobs API answers only after asking the GCS, and at the same cost with any number of jobs."""


def find_ended_parts(record: RunRecord | None, raylet: Process | None, processes: Sequence[Process]) -> list[str]:
    """Return the roles of the servers that were started with the running ``raylet``, and are not in ``processes``."""
    if not record or not raylet or record["node_id"] != raylet.node_id:
        return []
    return sorted(record["parts"].keys() - select_parts(processes).keys())


def is_jobs_api_silent(spec: NodeSpec, address: str) -> bool:
    """Return whether the head's dashboard accepts a request about a job, but does not answer in a status's time."""
    return ask_jobs_api(spec, address, spec["answer_timeout"] / 6) == "silent"


def ask_jobs_api(spec: NodeSpec, address: str, timeout: float) -> str:
    """Ask the head's dashboard about a job. Return "answered", "silent", or "refused", as while it starts."""
    from sage_cluster.on_node.ray_api.http_get import http_get
    from sage_cluster.on_node.ray_api.ray_view import get_dashboard_host
    from sage_cluster.on_node.session.authentication import read_stored_token

    host, token = get_dashboard_host(spec, address), read_stored_token(spec["temp_dir"])
    try:
        with suppress(ValueError):  # a healthy one answers 404
            http_get(host, spec["dashboard_port"], UNKNOWN_JOB_PATH, timeout, token)
    except (TimeoutError, socket.timeout):  # these differ in Python 3.9
        return "silent"
    except OSError:
        return "refused"
    return "answered"


def restart_part(record: RunRecord, role: str, raylet: Process) -> None:
    """Run an ended server's command again, with the environment that `ray start` gave the raylet. Raises OSError."""
    import subprocess

    command = record["parts"][role]
    environ = dict(variable.split("=", 1) for variable in raylet.environ if "=" in variable)
    if role == "client_server":  # gRPC's fork handlers crash some of the servers that it starts for clients (Ray 63202)
        environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    with ExitStack() as stack:
        stdout, stderr = (stack.enter_context(open(path, "ab")) for path in command["output_paths"])
        subprocess.Popen(
            command["argv"],
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
        )
