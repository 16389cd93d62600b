"""Starts workloads on a lab's head, and collects their events from all nodes."""

from __future__ import annotations

import re
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from sage_apps.driver import Driver
from sage_apps.workloads.on_node.executions import BOOT_ID_PATH
from sage_harness.waiting import scale_seconds
from sage_lab import Lab
from sage_results.recording.events import Event, parse_events
from sage_results.recording.verdict import InfraError

NODE_SCRIPTS_DIRECTORY = Path(__file__).parent / "on_node"
STOP_TIMEOUT_SECONDS = 90.0
"""Time to wait for the workloads to stop. It exceeds the timeout of any request."""
MAX_STDERR_CHARACTERS = 2000
"""The maximum number of characters to keep from the driver's standard error."""
READ_AND_DELETE_LOG_SCRIPT = (
    'for place in /var/tmp /dev/shm; do if [ -e "$place/$0" ]; then cat "$place/$0"; rm "$place/$0"; fi; done'
)


class RunningWorkloads:
    """A group of workloads that are running on a lab's cluster. Each sends requests at a steady rate."""

    def __init__(
        self,
        lab: Lab,
        workload_scripts: Sequence[Path],
        python_path: str,
        gcs_address: str,
        environ: Mapping[str, str],
        wheels: Sequence[Path] = (),
        restore_nodes: Callable[[], None] = lambda: None,
    ) -> None:
        """Start the workloads, and return once all of them are sending requests.

        The workloads run in one Ray driver on the head, which connects to ``gcs_address``. ``python_path`` is the
        driver's interpreter, and must have Ray installed. Ray distributes ``wheels`` to all nodes. If the driver exits
        early, AssertionError is raised with its output. ``restore_nodes`` is called before the nodes' logs are read.
        """
        self._lab, self._restore_nodes = lab, restore_nodes
        self._run_id = secrets.token_hex(4)
        files = [
            *add_imported_neighbours(workload_scripts),
            NODE_SCRIPTS_DIRECTORY / "driver.py",
            NODE_SCRIPTS_DIRECTORY / "executions.py",
        ]
        argv = [
            "driver.py",
            gcs_address,
            self._run_id,
            f"{scale_seconds(1):g}",
            *(script.stem for script in workload_scripts),
        ]
        self._driver = Driver(lab, python_path, files, argv, environ, len(workload_scripts), wheels)

    def stop(self) -> list[Event]:
        """Stop sending requests, wait for the answers, and collect the events of the driver and all nodes."""
        result = self._driver.stop_and_wait(scale_seconds(STOP_TIMEOUT_SECONDS))
        self._restore_nodes()
        driver_events = parse_node_events(self._lab, "head", result.output)
        with ThreadPoolExecutor(max_workers=len(self._lab.nodes)) as pool:
            events_per_node = pool.map(self._fetch_execution_log, (node.name for node in self._lab.nodes))
            node_events = [event for execution_log in events_per_node for event in execution_log]
        return [
            *driver_events,
            *node_events,
            Event(time.monotonic(), "driver ended", "head", {"said": result.errors[-MAX_STDERR_CHARACTERS:]}),
        ]

    def _fetch_execution_log(self, node: str) -> list[Event]:
        """Read and delete a node's execution log, and return its events.

        The timestamps are converted to the local clock, and each event is labelled with the node's name in the lab.
        """
        result = self._lab.run(node, ["sh", "-c", READ_AND_DELETE_LOG_SCRIPT, f"sage-work-{self._run_id}"])
        if result.returncode:
            raise InfraError(f"the execution log of {node} cannot be read: {result.stderr.strip()}")
        return [replace(event, node=node) for event in parse_node_events(self._lab, node, result.stdout)]


def add_imported_neighbours(scripts: Sequence[Path]) -> list[Path]:
    """Return the scripts, and the files beside them that they import, directly or through each other."""
    files = list(scripts)
    for file in files:  # the list grows
        for module in re.findall(r"^(?:from|import) (\w+)", file.read_text(encoding="utf-8"), re.MULTILINE):
            neighbour = file.with_name(f"{module}.py")
            if neighbour.is_file() and neighbour.name not in {known.name for known in files}:
                files.append(neighbour)
    return files


def parse_node_events(lab: Lab, node: str, text: str) -> list[Event]:
    """Parse a node's events, and convert their timestamps to this machine's monotonic clock.

    Containers share this machine's clock and need no conversion. For events from before the node's last reboot, the
    wall-clock time is used, because a reboot resets the monotonic clock.
    """
    query_start_time = time.monotonic()
    uptime, _, boot_id = lab.run(node, ["cat", "/proc/uptime", str(BOOT_ID_PATH)]).stdout.split()
    round_trip_seconds = time.monotonic() - query_start_time
    node_clock_offset = (
        0.0
        if boot_id == BOOT_ID_PATH.read_text(encoding="utf-8").strip()
        else float(uptime) - query_start_time - round_trip_seconds / 2
    )
    wall_clock_offset = time.time() - time.monotonic()

    def to_local_monotonic_time(event: Event) -> float:
        is_from_earlier_boot = event.details.get("boot", boot_id) != boot_id
        return (
            float(event.details["wall"]) - wall_clock_offset if is_from_earlier_boot else event.at - node_clock_offset
        )

    return [replace(event, at=to_local_monotonic_time(event)) for event in parse_events(text).events]
