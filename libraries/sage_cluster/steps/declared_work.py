"""Runs the Serve applications and jobs that are declared in the `work` section of the configuration."""

from __future__ import annotations

import base64
import hashlib
import json
import logging
import time
from collections.abc import Sequence
from copy import deepcopy
from typing import TYPE_CHECKING, Any

from sage_cluster.config.definition import JOB_AND_SERVE_SECTIONS, extract_jobs_and_applications
from sage_cluster.config.work import read_serve_config
from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import FORMER_HEAD_KEY_PREFIX, WORK_DIGEST_KEY
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.deployment.job_secrets import add_secrets_modules
from sage_cluster.errors import ConfigError, DeploymentError, NodeError, SshError
from sage_cluster.model import NodeResult, OperationResult, WorkStatus
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.declared_work.job_retries import record_and_retry_failed_jobs
from sage_cluster.on_node.declared_work.work import (
    FALLBACK_WORK_ENV_KEY,
    HELD_STATE,
    MAX_PROBATION_FACTOR,
    WORK_CONFIG_FILE_NAME,
    apply_work,
)
from sage_cluster.on_node.declared_work.work_packages import CHUNK_ENV_KEY, store_package_chunk
from sage_cluster.on_node.protocol import ApplyWorkSpec, FailedJob, FailedJobs, JobRetrySpec, PackageUploadSpec
from sage_cluster.provisioning.releases import ReleaseTracker
from sage_cluster.steps.application_pin import ApplicationPinner
from sage_cluster.steps.application_watch import STARTING_STATES

if TYPE_CHECKING:
    from sage_cluster.deployment.archive import Archive
    from sage_cluster.deployment.local_work import PackedWorkloads

log = logging.getLogger(__name__)
START_WORK_LABEL = "start work"
UPGRADE_PROBATION_SECONDS = 20.0
"""How long a job must run on a new Python or Ray before the upgrade is kept."""
UPLOAD_CHUNK_BYTES = 8 * 1024**2
FAILURE_ADVICE_BY_WORKLOAD_KIND = {
    "application": "see 'sage-cluster dashboard'; its code needs a working_dir, or 'sage-cluster deploy'",
    "job": "see 'sage-cluster job logs NAME'; unless one of its retries succeeds, correct it and start again",
}


def load_declared_workloads(config: ConfigManager | SharedConfig) -> dict[str, Any]:
    """Return the configured jobs and Serve applications as JSON-compatible data.

    If the Serve config is given as a path, that file is read and included. Raises ConfigError.
    """
    work_config = config.load().work
    serve_config = (
        read_serve_config(config.path, work_config.serve) if isinstance(work_config.serve, str) else work_config.serve
    )
    jobs = {name: job.definition for name, job in work_config.jobs.items()}
    workloads: dict[str, Any] = json.loads(json.dumps({"serve": serve_config, "jobs": jobs}, default=str))
    return workloads


def pack_declared_workloads(config: ConfigManager | SharedConfig) -> PackedWorkloads:
    """Read the configured jobs and applications, and pack their local directories for upload.

    Raises ConfigError or DeploymentError.
    """
    from sage_cluster.deployment.local_work import pack_workload_files  # noqa: PLC0415 - it would slow down `status`

    local_config_manager = config.file if isinstance(config, SharedConfig) else config
    return pack_workload_files(
        local_config_manager, load_declared_workloads(local_config_manager), load_declared_workloads(config)
    )


def compute_workloads_digest(workloads: dict[str, Any]) -> str:
    """Return a short hash of the declared jobs and applications, or an empty string if there are none."""
    json_bytes = json.dumps(workloads, sort_keys=True).encode()
    return hashlib.sha256(json_bytes).hexdigest()[:8] if any(workloads.values()) else ""


class DeclaredWork:
    """Runs a cluster's configured jobs and Serve applications.

    Callers must hold the cluster's lock to start or retry any of them.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._coordinator = context.coordinator
        self._nodes = context.nodes

    def start_workloads(self, *, remove_if_empty: bool) -> OperationResult:
        """Start the configured jobs and applications, wait until they run, and return a result for each.

        If the configuration has no jobs or applications, ``remove_if_empty`` decides what happens to those that were
        started earlier. They are removed if it is true, and keep running otherwise.
        """
        workloads, start_time = load_declared_workloads(self._context.config), time.monotonic()
        digest = compute_workloads_digest(workloads)
        if not digest and not (remove_if_empty and self._coordinator.intent.value(WORK_DIGEST_KEY)):
            return OperationResult(START_WORK_LABEL)
        self._context.report("work", "starting")
        try:
            has_dashboard = self._context.config.load().head.dashboard
            if has_dashboard and workloads["serve"]:
                ApplicationPinner(self._context).pin_if_nodes_differ()
            statuses = (
                self._submit_workloads_to_head(self._upload_directories(), is_restore=False) if has_dashboard else []
            )
        except (ConfigError, DeploymentError, NodeError, SshError) as error:
            self._context.report("work", "starting failed")
            return OperationResult(START_WORK_LABEL, error=str(error), error_kind=error.kind)
        self._coordinator.record_intent({WORK_DIGEST_KEY: digest})
        self._coordinator.record_applied_edits(lambda key: key[0] in JOB_AND_SERVE_SECTIONS)
        self._context.report("work", "running" if all(status.is_well for status in statuses) else "starting failed")
        return OperationResult(
            START_WORK_LABEL,
            tuple(_to_node_result(status, time.monotonic() - start_time) for status in statuses),
        )

    def restore_workloads(self) -> list[WorkStatus]:
        """Submit the cluster's jobs and applications again after a head repair, and return their statuses.

        This method does not wait for them to start. Returns an empty list if they have already been submitted since the
        head last started. Raises NodeError or SshError.
        """
        try:
            fallback_workloads = self._get_recorded_workloads() or load_declared_workloads(self._context.config)
        except ConfigError:  # the head has its own copy, unless its disk was replaced
            fallback_workloads = {"serve": None, "jobs": {}}
        if fallback_workloads["serve"]:
            ApplicationPinner(self._context).pin_if_nodes_differ()
        return self._submit_workloads_to_head(_with_secrets_modules(fallback_workloads), is_restore=True)

    def poll_and_retry_failed_jobs(
        self, *, reported_run_ids: Sequence[str] = (), run_ids_to_retry: Sequence[str] = ()
    ) -> list[FailedJob]:
        """Return the configured jobs whose latest run failed. Raises NodeError or SshError.

        The runs in ``run_ids_to_retry`` are submitted again. To retry runs, the caller must hold the cluster's lock.
        The runs in ``reported_run_ids`` are marked as reported, so that no failure is reported twice.
        """
        return self.poll_jobs(reported_run_ids, run_ids_to_retry)["failed"]

    def poll_jobs(self, reported_run_ids: Sequence[str] = (), run_ids_to_retry: Sequence[str] = ()) -> FailedJobs:
        """Like `poll_and_retry_failed_jobs`, but also return whether all jobs have ended.

        Raises NodeError or SshError.
        """
        config, recorded_workloads = self._context.config.load(), self._get_recorded_workloads()
        if recorded_workloads and not recorded_workloads["jobs"]:
            return {"failed": [], "have_all_ended": True}
        retry_limits = (
            {name: job.get("retries", 0) for name, job in recorded_workloads["jobs"].items()}
            if recorded_workloads
            else {}
        )
        head = get_head_node(config)
        spec: JobRetrySpec = {
            **head.spec,
            "env": {},
            "limits": retry_limits,
            "reported": [*reported_run_ids],
            "retry": [*run_ids_to_retry],
        }
        if run_ids_to_retry:
            self._coordinator.check_lease_held()
        return self._nodes.call(head, record_and_retry_failed_jobs, spec, 4 * config.cluster.answer_timeout)

    def _upload_directories(self) -> dict[str, Any]:
        """Upload the local directories of the jobs and applications to the head.

        Returns the job and application definitions, with each directory replaced by its URI.
        """
        packed_workloads = pack_declared_workloads(self._context.config)
        for (path, *_), archive in packed_workloads.archives.items():
            for line in archive.omission_summary:
                log.warning("not uploaded from %s: %s", path, line)
            self._send_archive(archive)
        return packed_workloads.work_settings

    def _send_archive(self, archive: Archive) -> None:
        config = self._context.config.load()
        head, timeout = get_head_node(config), config.deploy.timeout
        spec: PackageUploadSpec = {
            **head.spec,
            "env": {},
            "package": archive.name,
            "size": len(archive.data),
            "offset": 0,
        }
        if self._nodes.call(head, store_package_chunk, spec, timeout)["is_complete"]:
            return
        for offset in range(0, len(archive.data), UPLOAD_CHUNK_BYTES):
            spec["offset"] = offset
            spec["env"] = {CHUNK_ENV_KEY: base64.b64encode(archive.data[offset : offset + UPLOAD_CHUNK_BYTES]).decode()}
            self._nodes.call(head, store_package_chunk, spec, timeout)

    def _get_recorded_workloads(self) -> dict[str, Any] | None:
        """Return the jobs and applications that are recorded in the cluster's shared state.

        Returns None if sage-cluster 0.2.0 started them, because that version stores them only on the head.
        """
        workloads = extract_jobs_and_applications(
            {key: entry.value for key, entry in self._context.config.compare().recorded_settings.items()}
        )
        return workloads if any(workloads.values()) or not self._coordinator.intent.value(WORK_DIGEST_KEY) else None

    def _submit_workloads_to_head(self, workloads: dict[str, Any], *, is_restore: bool) -> list[WorkStatus]:
        config = self._context.config.load()
        head, timeout = get_head_node(config), config.work.timeout
        recorded = self._get_recorded_workloads()
        workloads_json_by_env_key = {
            WORK_CONFIG_FILE_NAME: _serialise_without_retry_limits(workloads),
            FALLBACK_WORK_ENV_KEY: _serialise_without_retry_limits(recorded and _with_secrets_modules(recorded)),
        }
        selection = self._context.config.compare().environment_selection
        is_upgrade = selection is not None and not selection.is_proven and selection.previous is not None
        probation_seconds = min(UPGRADE_PROBATION_SECONDS, timeout) if is_upgrade and not is_restore else 0.0
        spec: ApplyWorkSpec = {
            **head.spec,
            "env": workloads_json_by_env_key,
            "timeout": timeout,
            "restores": is_restore,
            "holds_jobs": bool(self._coordinator.intent.values_with_prefix(FORMER_HEAD_KEY_PREFIX)),
            "probation": probation_seconds,
            "pin": [*ReleaseTracker(self._context, config).record.pin.paths],
        }
        self._coordinator.check_lease_held()
        timed_phase_count = 1 if is_restore else 3  # for old jobs to stop, for the work, and for a rollback
        wait_seconds = timed_phase_count * timeout + MAX_PROBATION_FACTOR * probation_seconds
        response = self._nodes.call(head, apply_work, spec, wait_seconds + 2 * config.cluster.answer_timeout)
        return [WorkStatus(**row) for row in response["work"]]


def _with_secrets_modules(workloads: dict[str, Any]) -> dict[str, Any]:
    """Return a copy whose secrets the head takes from an earlier upload. Without one, the work is not started."""
    add_secrets_modules(copy := deepcopy(workloads))
    return copy


def _serialise_without_retry_limits(workloads: dict[str, Any] | None) -> str:
    """Serialise jobs and applications as JSON.

    Retry limits are omitted, so that a job with a changed limit still counts as the same job.
    """
    if workloads is None:
        return "null"
    jobs = {name: {key: job[key] for key in job.keys() - {"retries"}} for name, job in workloads["jobs"].items()}
    return json.dumps({**workloads, "jobs": jobs})


def _to_node_result(status: WorkStatus, elapsed_seconds: float) -> NodeResult:
    name = f"{status.kind} {status.name}"
    if status.is_well or status.state == HELD_STATE:
        return NodeResult(name, True, status.state.lower(), elapsed_seconds)
    error = NodeError(
        f"Ray calls it {status.state}: {status.message or 'no reason given'}",
        where=name,
        fix=FAILURE_ADVICE_BY_WORKLOAD_KIND[status.kind],
        timed_out=status.state in ("PENDING", *STARTING_STATES),
    )
    return NodeResult(name, False, "starting", elapsed_seconds, str(error), error_kind=error.kind)
