"""Remove what applications have left in Ray and on the nodes."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Literal

from sage_apps.driver import Driver
from sage_apps.session import ApplicationSession
from sage_apps.staging.packages import get_site_packages_directory
from sage_harness.context import Context
from sage_harness.ray_processes import list_own_processes
from sage_harness.steps.drivers import get_driver_environ, get_driver_python_path, get_gcs_address
from sage_harness.waiting import scale_seconds
from sage_lab.files import RAY_TEMP_DIRECTORY, SHARED_DIRECTORY
from sage_lab.providers import Machine
from sage_results.recording.verdict import InfraError

CLEAR_RAY_SCRIPT = Path(__file__).parents[1] / "on_node/clear_ray.py"
CLEAR_NODE_SCRIPT = Path(__file__).parents[1] / "on_node/clear_node.py"
WRITABLE_DIRECTORIES = ("/tmp", "/var/tmp", "/dev/shm", "~", SHARED_DIRECTORY)
TIMEOUT_SECONDS = 30.0


def is_gcs_running(context: Context) -> bool:
    head = context.lab.node("head")
    return head.health().state == "running" and bool(list_own_processes(head, "gcs_server"))


def clear_ray(session: ApplicationSession, scope: Literal["services", "all"] | list[str]) -> None:
    """End the actors and placement groups of services, of all jobs, or with these ids. Raises InfraError.

    Serve itself ends too, unless a warm lab keeps it.
    """
    context = session.context
    if not is_gcs_running(context):
        return
    request = {"scope": scope, "keeps_serve": bool(session.warm and session.warm.record.serve)}
    argv = [CLEAR_RAY_SCRIPT.name, json.dumps(request), get_site_packages_directory(context.lab)]
    head_environ = context.cluster.config.load().head.env
    environ = {**head_environ, "RAY_ADDRESS": get_gcs_address(context), **get_driver_environ(context)}
    driver = Driver(context.lab, get_driver_python_path(context), [CLEAR_RAY_SCRIPT], argv, environ)
    if (result := driver.stop_and_wait(scale_seconds(TIMEOUT_SECONDS))).status != 0:
        reason = result.errors.strip()[-500:] or "the GCS does not answer"
        raise InfraError(f"the application's actors and placement groups cannot be removed: {reason}")


def claim_idle_serve(session: ApplicationSession, settings_digest: str = "") -> None:
    """Make way for an application: end the Serve that a warm lab has kept, unless it has these settings."""
    if warm := session.warm:
        kept_digest, warm.record.serve = warm.record.serve, ""
        warm.has_reused_serve = bool(kept_digest) and kept_digest == settings_digest
        if kept_digest and not warm.has_reused_serve:
            clear_ray(session, "services")


def list_own_files(context: Context) -> dict[str, list[str]]:
    """Return each node's entries of the directories that an application can write to. Raises InfraError."""
    return {node.name: json.loads(_run_on_node(node, {})) for node in context.lab.nodes}


def clear_nodes(context: Context, own_files: Mapping[str, Sequence[str]]) -> None:
    """End the processes of applications, and delete their files and logs. Raises InfraError or LabError."""
    requests = [
        {
            "keep": [*own_files[node.name], "~/.sage", RAY_TEMP_DIRECTORY],
            "ray_directory": context.ray_directory(node.name),
        }
        for node in context.lab.nodes
    ]
    # The head goes first, so that the others find the shared directory empty.
    _run_on_node(context.lab.nodes[0], requests[0])
    with ThreadPoolExecutor() as pool:
        list(pool.map(_run_on_node, context.lab.nodes[1:], requests[1:]))


def kill_daemons(nodes: Sequence[Machine], application: str) -> None:
    """Kill the processes that an application has started outside Ray. Raises InfraError or LabError."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: _run_on_node(node, {"application": application}), nodes))


def _run_on_node(node: Machine, request: Mapping[str, object]) -> str:
    argv = [node.python, "-S", "-c", CLEAR_NODE_SCRIPT.read_text(encoding="utf-8")]
    stdin = json.dumps({"directories": WRITABLE_DIRECTORIES, **request})
    if (result := node.run(argv, user="sage", timeout=scale_seconds(TIMEOUT_SECONDS), stdin=stdin)).returncode:
        raise InfraError(
            f"the application's leftovers on {node.name} cannot be removed: {result.stderr.strip()[-500:]}"
        )
    return result.stdout
