"""Runs a user's job once, observes it, and saves its output."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any

from robot.api import logger

from sage_apps.dependencies.server import DependencyServer
from sage_apps.driver import STDERR_POLL_SECONDS, Driver, ProgramResult
from sage_apps.jobs.activity import ActivityMonitor, NodeActivity
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.masking import mask_content, mask_file
from sage_apps.jobs.result_files import ResultContent
from sage_apps.jobs.training import TRIAL_TITLE, TrainingHistory
from sage_apps.jobs.verdict import JobRun
from sage_apps.observers.components import HEAD_NODE_NAME, TASK_KIND, Placement, PlacementHistory
from sage_apps.session import ApplicationSession
from sage_apps.spec.job import Job
from sage_apps.spec.sources import SHARED_DIR_ENV_VAR
from sage_apps.staging.gcs_watch import GcsMonitor
from sage_apps.staging.leftovers import claim_idle_serve, clear_ray, is_gcs_running, kill_daemons
from sage_apps.staging.packages import get_site_packages_directory
from sage_apps.staging.staging import (
    NODE_SCRIPTS_DIRECTORY,
    StagedApplication,
    ensure_cluster_ready,
    get_node_names_by_address,
    kill_named_actors,
    list_cluster_nodes,
    start_gcs_monitor,
)
from sage_cli.waiting import Deadline
from sage_harness.context import Context
from sage_harness.ray_processes import find_application_processes
from sage_harness.steps.drivers import get_driver_python_path
from sage_harness.steps.faults import restore_lost_nodes
from sage_harness.waiting import scale_seconds
from sage_results.recording.events import Event
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.report.log import render_links

PARQUET_READ_TIMEOUT_SECONDS = 300.0
TASK_REPORT_INTERVAL_SECONDS = 0.1
"""How often a job's processes report their calls. With Ray's 1 s, one that ends leaves its last second unrecorded."""
TASK_REPORT_WAIT_SECONDS = 3 * TASK_REPORT_INTERVAL_SECONDS


@dataclass(frozen=True)
class RunningJob:
    """A job that is currently running.

    ``preexisting_pids_by_node`` maps each node to the Ray worker processes that were already busy before the job
    started.
    """

    context: Context
    driver: Driver
    gcs_monitor: GcsMonitor
    preexisting_pids_by_node: dict[str, set[str]]
    activity_monitor: ActivityMonitor

    def has_checkpoint_for(self, nodes: Sequence[str], since: float) -> bool:
        """Return whether the training on these nodes could resume from a checkpoint that was saved after ``since``."""
        history = TrainingHistory.from_events(self.activity_monitor.read_events())
        processes = history.find_processes_with_checkpoint(time.monotonic(), since)
        names = get_node_names_by_address(self.context)
        saved_trials = {(names.get(host), pid) for host, _, pid in (one.rpartition(":") for one in processes) if host}
        if not saved_trials:
            return bool(processes)
        trials = {
            (node, pid)
            for node in nodes
            for pid, title in self.read_process_titles(node).items()
            if title.startswith(TRIAL_TITLE)
        }
        return not trials or bool(trials & saved_trials)

    def read_process_titles(self, node: str) -> dict[str, str]:
        """Return ``{pid: process title}`` for the node's Ray processes that run this job's tasks or actors."""
        titles = find_application_processes(self.context.lab.node(node))
        return {pid: title for pid, title in titles.items() if pid not in self.preexisting_pids_by_node.get(node, ())}

    def query_placement(self, kind: str) -> Placement:
        """Return the nodes on which the job's tasks or actors are running now.

        ``kind`` selects what to look for. Tasks (`TASK_KIND`) are found in the workers' process tables, and actors in
        the GCS. Only one kind is queried, because a second query would delay the fault that the caller is about to
        inject.
        """
        if kind != TASK_KIND:
            return PlacementHistory.from_events(
                self.gcs_monitor.read_events(), {}, get_node_names_by_address(self.context)
            ).latest_placement
        workers = [node for node in self.preexisting_pids_by_node if node != HEAD_NODE_NAME]
        with ThreadPoolExecutor() as pool:
            titles = zip(workers, pool.map(self.read_process_titles, workers), strict=True)
            title_events_by_node = {
                node: [Event(0.0, "titles", node, {"titles": node_titles})] for node, node_titles in titles
            }
        return PlacementHistory.from_events([], title_events_by_node, {}).latest_placement


class JobRunner:
    """Copies a job's files and packages to the nodes, and runs the job."""

    def __init__(self, session: ApplicationSession, job: Job) -> None:
        self._session, self._context = session, session.context
        self._job = job
        job_definition_text = " ".join([job.command, *job.result_file_patterns, *job.sources.environment.values()])
        self.staged_application = StagedApplication(
            session, job.sources, needs_shared_directory=SHARED_DIR_ENV_VAR in job_definition_text
        )
        self.staged_application.environment.setdefault(
            "RAY_task_events_report_interval_ms", f"{1000 * scale_seconds(TASK_REPORT_INTERVAL_SECONDS):.0f}"
        )
        self._secrets = self.staged_application.secrets
        self._saved_states: dict[DependencyServer, str] | None = None
        self._leftovers: Mapping[str, Any] | None = None
        """The last run's actors and placement groups in Ray, or None if there is no run to clear up after."""
        self._context.cleanups.add(self._end_leftovers)

    def run(self, on_started: Callable[[RunningJob], object], timeout_seconds: float) -> JobRun:
        """Start the job, call ``on_started``, and then wait up to ``timeout_seconds`` for the job to end.

        The job's output is saved even if the run is interrupted.
        """
        context = self._context
        ensure_cluster_ready(self._session)
        claim_idle_serve(self._session)
        self._reset_state()
        preexisting_pids_by_node = {
            node.name: set(find_application_processes(node)) for node in list_cluster_nodes(context)
        }
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}running the job")
        activity_monitor, gcs_monitor = (
            ActivityMonitor(context.lab, {node: context.ray_directory(node) for node in preexisting_pids_by_node}),
            start_gcs_monitor(context),
        )
        try:
            driver = self.staged_application.start_command_on_head(
                self._job.command,
                command_environ={"_SAGE_TASK_REPORT_SECONDS": f"{scale_seconds(TASK_REPORT_WAIT_SECONDS):g}"},
                result_patterns=list(map(self.staged_application.expand_variables, self._job.result_file_patterns)),
            )
            self._session.logs.job_files = driver.output_paths
            try:
                on_started(RunningJob(context, driver, gcs_monitor, preexisting_pids_by_node, activity_monitor))
                deadline = Deadline(timeout_seconds)
                while (
                    not deadline.has_expired()
                    and driver.poll_progress(min(deadline.remaining_seconds(), STDERR_POLL_SECONDS)).is_running
                ):
                    pass
            finally:
                end_time, result = time.monotonic(), self._collect_results(driver)
        finally:
            restore_lost_nodes(context)
            activity_samples, gcs_events = activity_monitor.stop(), gcs_monitor.stop()
            self._leftovers = next((one.details for one in gcs_events if one.name == "detached"), {})
        placement = PlacementHistory.from_events(gcs_events, activity_samples, get_node_names_by_address(context))
        counts = OutcomeCounts.from_run(result.output + result.errors, gcs_events)
        task_names = (one.name for one in placement.get_peak_instance_counts() if one.kind == TASK_KIND)
        return JobRun(
            result,
            NodeActivity.from_events(activity_samples),
            placement,
            counts,
            {
                pattern: mask_content(ResultContent.from_files(pattern, files, self._read_parquet), self._secrets)
                for pattern, files in result.results.items()
            },
            end_time,
            self.staged_application.count_shared_files(),
            TrainingHistory.from_events(activity_samples),
            unrecorded_tasks=counts.select_unrecorded(task_names),
        )

    def _end_leftovers(self) -> None:
        """End the daemons, detached actors and placement groups of the last run."""
        context, leftovers, self._leftovers = self._context, self._leftovers, None
        if leftovers is None:
            return
        nodes = [node for node in list_cluster_nodes(context) if node.health().state == "running"]
        kill_daemons(nodes, self.staged_application.directory_name)
        if leftovers.get("actors") and is_gcs_running(context):
            kill_named_actors(context, leftovers["actors"])
        if leftovers.get("unnamed"):
            clear_ray(self._session, leftovers["unnamed"])

    def _reset_state(self) -> None:
        """Undo what earlier runs have stored, so that their work cannot pass for that of the next run."""
        self._end_leftovers()
        if self._saved_states is None:
            self._saved_states = {server: server.save_state() for server in self._session.dependencies.values()}
            return
        for server, name in self._saved_states.items():
            server.restore_state(name)

    def _collect_results(self, driver: Driver) -> ProgramResult:
        expanded_by_original_pattern = {
            pattern: self.staged_application.expand_variables(pattern) for pattern in self._job.result_file_patterns
        }
        result = driver.stop_and_wait(0, list(expanded_by_original_pattern.values()))
        mask = self._secrets.mask  # now, because a message may quote only the beginning of a line
        result = replace(
            result,
            output=mask(result.output),
            errors=mask(result.errors),
            results={
                name: {mask(path): data for path, data in result.results[expanded_pattern].items()}
                for name, expanded_pattern in expanded_by_original_pattern.items()
            },
        )
        self._save_results(result)
        return result

    def _read_parquet(self, file_contents: Sequence[bytes]) -> list[list[str] | None]:
        argv = [
            get_driver_python_path(self._context),
            "-c",
            (NODE_SCRIPTS_DIRECTORY / "parquet_rows.py").read_text("utf-8"),
            get_site_packages_directory(self._context.lab),
        ]
        encoded_files = json.dumps([base64.b64encode(file).decode() for file in file_contents])
        process = self._context.lab.run(
            "head", argv, user="sage", timeout=scale_seconds(PARQUET_READ_TIMEOUT_SECONDS), stdin=encoded_files
        )
        return [None for _ in file_contents] if process.returncode else list(json.loads(process.stdout))

    def _save_results(self, result: ProgramResult) -> None:
        """Save the output and the result files of a run, and link them in the log."""
        output = result.output + result.errors
        self._session.logs.job_output = output
        self._context.timeline.record_output(f"job {self._job.command}", output)
        jobs_directory = self._context.get_results_directory() / "jobs"
        directory = jobs_directory / f"{len(list(jobs_directory.glob('*'))) + 1:03d}"
        files = {"stdout.txt": result.output.encode(), "stderr.txt": result.errors.encode()}
        for result_files in result.results.values():
            files |= {
                f"results/{self._to_relative_result_path(name)}": mask_file(data, self._secrets, self._read_parquet)
                for name, data in result_files.items()
            }
        for name, data in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(data)
        linked_files = {name: f"jobs/{directory.name}/{name}" for name in list(files)[:12]}
        logger.info(render_links(f"status {result.status} after {result.seconds:.1f} s", linked_files), html=True)

    def _to_relative_result_path(self, name: str) -> Path:
        """Convert a result file's path on the node to a relative path that stays inside the run's directory."""
        parts = PurePosixPath(
            name.removeprefix(self.staged_application.expand_variables(f"${SHARED_DIR_ENV_VAR}"))
        ).parts
        return Path(*(part for part in parts if part not in {"/", ".."}))
