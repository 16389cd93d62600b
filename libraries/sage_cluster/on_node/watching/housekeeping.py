"""The slow tasks of a node's watch: checks of its disks and of Ray's lesser servers, and the pruning of logs.

Each task pauses for at least 150 times the CPU time that it used.
"""

from __future__ import annotations

import os
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.log_files.running_logs import prune_running_logs
from sage_cluster.on_node.session.authentication import read_stored_token
from sage_cluster.on_node.session.early_copies import keep_files_of_idle_uploads
from sage_cluster.on_node.session.kept_files import save_job_files
from sage_cluster.on_node.session.private_directories import restrict_directory_permissions
from sage_cluster.on_node.session.run_record import record_run, select_parts
from sage_cluster.on_node.session.session_files import list_unarchived_log_dirs, save_logs
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.system.processes import is_alive
from sage_cluster.on_node.watching.conditions import get_used_percent
from sage_cluster.on_node.watching.damage import JOBS_API_PART, ask_jobs_api, find_ended_parts, restart_part

if TYPE_CHECKING:
    from collections.abc import Callable

    from sage_cluster.on_node.protocol import RunRecord, WatchSpec
    from sage_cluster.on_node.session.sessions import Process

CHECK_INTERVAL_SECONDS = 2.0
PRUNE_INTERVAL_SECONDS = 5.0
JOBS_API_INTERVAL_SECONDS = 10.0
JOB_FILES_INTERVAL_SECONDS = 30.0
IDLE_TO_CPU_RATIO = 150
"""The minimum pause after a task, as a multiple of the CPU time that it took."""
MAX_IDLE_SECONDS = 300.0
LOG_MOVE_TIMEOUT_SECONDS = 600.0
MAX_REPORTED_DISKS = 20


class Housekeeper:
    """Runs each task in a thread of its own, because a disk or a server may hang.

    ``get_watched`` returns the node's current settings and its raylet, if one runs.
    """

    def __init__(self, get_watched: Callable[[], tuple[WatchSpec, Process | None]]) -> None:
        self.record: RunRecord | None = None
        self.used_percent_by_directory: dict[str, int] = {}
        self._get_watched = get_watched
        self._ended_parts: list[str] = []
        self._part_processes: list[Process] = []
        self.answering_dashboard_pid = self.hung_dashboard_pid = 0
        """The dashboard that answered last, and the one that has not answered since."""
        self._archived_for_node_id = ""
        self._parts_lock = threading.Lock()

    def start(self) -> None:
        for task, interval_seconds in (
            (self.check_parts, CHECK_INTERVAL_SECONDS),
            (self.check_jobs_api, JOBS_API_INTERVAL_SECONDS),
            (self.measure_disks, CHECK_INTERVAL_SECONDS),
            (self.close_temp_dir, CHECK_INTERVAL_SECONDS),
            (self.prune_logs, PRUNE_INTERVAL_SECONDS),
            (self.keep_files_of_finished_jobs, JOB_FILES_INTERVAL_SECONDS),
        ):
            threading.Thread(target=_repeat, args=(task, interval_seconds), daemon=True).start()

    def list_damaged_parts(self, raylet: Process | None) -> list[str] | None:
        """Return the parts that have failed beside ``raylet``, or None before their first check.

        The watch reports an ended dashboard by itself.
        """
        if not raylet or not self.record or self.record["node_id"] != raylet.node_id:
            return None
        ended_parts = [role for role in self._ended_parts if role != "dashboard"]
        return [*ended_parts, JOBS_API_PART] if self.hung_dashboard_pid else ended_parts

    def check_parts(self) -> None:
        """Find the servers that have ended. The process table is scanned only for a new raylet or after an exit."""
        spec, raylet = self._get_watched()
        with self._parts_lock:
            is_same_run = raylet and self.record and self.record["node_id"] == raylet.node_id
            if not raylet or (is_same_run and not self._ended_parts and all(map(is_alive, self._part_processes))):
                return
            processes = find_session_processes(spec["temp_dir"])
            # An earlier release may have started Ray, and left no record.
            record = record_run(spec["temp_dir"], processes, read_stored_token(spec["temp_dir"]))
            self._part_processes = list(select_parts(processes).values())
            if not is_same_run:
                self.hung_dashboard_pid = 0
            self._ended_parts, self.record = find_ended_parts(record, raylet, processes), record

    def restart_ended_part(self, role: str) -> None:
        """Start the log monitor or the Ray Client server again, unless it runs."""
        with suppress(OSError):  # the part stays damaged, and the supervisor decides whether to try again
            self.check_parts()
            raylet = self._get_watched()[1]
            with self._parts_lock:
                if raylet and self.record and role in (self.list_damaged_parts(raylet) or ()):
                    restart_part(self.record, role, raylet)

    def check_jobs_api(self) -> None:
        """Ask the head's jobs API. It hangs from a request that outlasts ``answer_timeout`` to the next answer."""
        spec, raylet = self._get_watched()
        dashboard = next((process for process in self._part_processes if process.role == "dashboard"), None)
        if raylet and dashboard:
            outcome = ask_jobs_api(spec, raylet.address, spec["answer_timeout"])
            if outcome == "answered":
                self.answering_dashboard_pid, self.hung_dashboard_pid = dashboard.pid, 0
            elif outcome == "silent":
                self.hung_dashboard_pid = dashboard.pid

    def measure_disks(self) -> None:
        """Measure each disk that has ``temp_dir``, ``log_dir`` or spilled objects, under its first directory's name."""
        spec, _ = self._get_watched()
        spill_dirs = self.record["spill_dirs"] if self.record else []
        # A session's name changes with each start, and a disk's name in events and metrics must not.
        spill_parents = [os.path.dirname(path).partition("/session_")[0] for path in spill_dirs]
        directory_by_device: dict[int, str] = {}
        for directory in (spec["temp_dir"], os.path.expanduser(spec["log_dir"]), *spill_parents):
            with suppress(OSError):
                directory_by_device.setdefault(os.stat(directory).st_dev, directory)
        directories = list(directory_by_device.values())[:MAX_REPORTED_DISKS]
        self.used_percent_by_directory = {directory: get_used_percent(directory) for directory in directories}

    def close_temp_dir(self) -> None:
        """Take back the write access that each of Ray's drivers gives to all users."""
        spec, _ = self._get_watched()
        restrict_directory_permissions(spec["temp_dir"], is_private="temp_dir" in spec.get("private_dirs", ()))

    def keep_files_of_finished_jobs(self) -> None:
        spec, raylet = self._get_watched()
        if raylet:
            keep_files_of_idle_uploads(spec, LOG_MOVE_TIMEOUT_SECONDS)

    def prune_logs(self) -> None:
        """Prune the running Ray's logs, and save the logs and jobs' files that are still in ``temp_dir``."""
        spec, raylet = self._get_watched()
        if not raylet:
            return
        temp_dir, limits = spec["temp_dir"], spec.get("log_limits")
        if limits and limits["max_bytes"] and (log_dir := raylet.options.get("--log-dir")):
            prune_running_logs(log_dir, limits["max_bytes"])
        if self._archived_for_node_id != raylet.node_id:
            self._archived_for_node_id = raylet.node_id
            if list_unarchived_log_dirs(temp_dir):
                save_logs(temp_dir, spec["log_dir"], spec["keep_logs"], limits, LOG_MOVE_TIMEOUT_SECONDS)
            save_job_files(temp_dir, spec["log_dir"], LOG_MOVE_TIMEOUT_SECONDS)


def _repeat(task: Callable[[], None], interval_seconds: float) -> None:
    pause_seconds = CHECK_INTERVAL_SECONDS  # a node that has just started is busy
    while True:
        time.sleep(pause_seconds)
        start_cpu_seconds = time.thread_time()
        with suppress(OSError, MemoryError):  # a node that is short of files or memory may recover
            task()
        cpu_seconds = time.thread_time() - start_cpu_seconds
        pause_seconds = min(MAX_IDLE_SECONDS, max(interval_seconds, IDLE_TO_CPU_RATIO * cpu_seconds))
