"""Checks that nodes can run a Ray task, without asking the managers.

The raylets' IDs come from the process tables, and the driver's Python and settings from the head's raylet.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from robot.api import logger

from sage_cli.data import find_data_path
from sage_harness.context import Context
from sage_harness.gaps import GapError
from sage_harness.waiting import format_for_message, scale_seconds
from sage_lab import LabError
from sage_lab.faults import active
from sage_results.recording.verdict import DeadlineError

TASK_TIMEOUT_SECONDS = 30.0
DRIVER_TIMEOUT_SECONDS = 60.0
TIMED_OUT_STATUSES = (124, 137, -9)
"""The exit statuses of ``timeout`` after it has ended its command."""
MAX_OUTPUT_LENGTH = 1000


def assert_nodes_run_a_task(context: Context, nodes: Collection[str]) -> GapError | None:
    """Run a task on each of these nodes. Raises AssertionError unless all tasks finish in time.

    Return the reason if the check could not be made. While a fault is active, a failure says nothing about the nodes.
    """
    try:
        return _run_tasks(context, nodes)
    except (AssertionError, LabError) as error:
        if not (faults := sorted({fault.kind.value for fault in active(context.lab)})):
            raise
        logger.info(str(error))
        return GapError(
            f"a task after the repair, because other faults are active: {format_for_message(faults)}",
            "other faults",
            fix="heal them first",
        )


def _run_tasks(context: Context, nodes: Collection[str]) -> GapError | None:
    running = {name: state for name, state in context.snapshot_ray_processes().items() if state and state.raylets}
    head = next((name for name, state in running.items() if state.gcs_server_count), "the head")
    if stopped := sorted({head, *nodes} - set(running)):
        raise AssertionError(f"the nodes without Ray were {format_for_message(stopped)}, should be none")
    pid, python, address = _inspect_raylet(context, head, running[head].raylets[0])
    is_in_image = context.lab.run(head, ["test", f"/proc/{pid}/root", "-ef", "/"], user="sage").returncode != 0
    if is_in_image:
        python = context.cluster.config.get("head.python_path") or "python3"
    ids = {name: running[name].raylets[0] for name in sorted(nodes)}
    seconds = f"{scale_seconds(TASK_TIMEOUT_SECONDS):g}"
    limit = ["timeout", "--kill-after=5", f"{scale_seconds(DRIVER_TIMEOUT_SECONDS):g}"]
    result = context.lab.run(
        head,
        [*limit, python, "-", address, pid, seconds, *ids.values()],
        user="sage",
        timeout=2 * DRIVER_TIMEOUT_SECONDS,
        stdin=find_data_path("resources/jobs", "task_on_raylets.py", ".py").read_text(encoding="utf-8"),
    )
    lines, output = result.stdout.splitlines(), (result.stderr + result.stdout)[-MAX_OUTPUT_LENGTH:].strip()
    logger.info(f"a task on {format_for_message(ids)}:\n{output}")
    if is_in_image and "connected" not in lines:
        return GapError(
            "a task after the repair, because the head's own Ray cannot connect to the image's",
            "image",
            fix="give the head and the image the same Ray and Python",
        )
    if failed := [name for name, node_id in ids.items() if f"ran on {node_id}" not in lines]:
        is_timeout = result.returncode in (0, *TIMED_OUT_STATUSES) and "failed:" not in result.stdout
        raise (DeadlineError if is_timeout else AssertionError)(
            f"no task ran on {format_for_message(failed)} within {seconds} s after the repair; "
            f"see the raylet logs there. The driver's output:\n{output}"
        )
    return None


def _inspect_raylet(context: Context, node: str, node_id: str) -> tuple[str, str, str]:
    """Return the process ID, the Python and the GCS address of a raylet."""
    for line in context.lab.run(node, ["ps", "-C", "raylet", "-o", "pid=,args=", "-ww"]).stdout.splitlines():
        python, address = re.search(r"--python_worker_command=(\S+)", line), re.search(r"--gcs-address=(\S+)", line)
        if node_id in line and python and address:
            return line.split()[0], python[1], address[1]
    raise AssertionError(f"the raylet of {node} was gone, should be running")
