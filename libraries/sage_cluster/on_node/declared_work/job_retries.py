"""Retries configured jobs that have failed, and counts their failures. This runs on the head.

A retry request names the failed run, and only a job's latest run can be retried. A duplicate request therefore has no
effect, even if it comes from another supervisor.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.cluster_record.record import read_succeeded_job_keys
from sage_cluster.on_node.declared_work.job_runs import (
    get_job_identity,
    get_job_success_key,
    read_job_failures,
    submit_job,
    write_job_failures,
)
from sage_cluster.on_node.declared_work.work import WORK_CONFIG_FILE_NAME, lock_work_config_file
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.rest_api import (
    MAX_RAY_MESSAGE_CHARACTERS,
    RayRestClient,
    get_run_number,
    remove_log_noise,
    shorten_ray_message,
)
from sage_cluster.on_node.session.sessions import find_session_processes

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import FailedJob, FailedJobs, JobRetrySpec
    from sage_cluster.on_node.session.sessions import Process

LOG_TAIL_BYTES = 200_000
EXCEPTION_LINE_PATTERN = re.compile(r"^[\w.]+(?:Error|Exception): .+", re.MULTILINE)


@runs_in("image")
def record_and_retry_failed_jobs(spec: JobRetrySpec) -> FailedJobs:
    """Record new job failures, and resubmit the runs listed in ``spec["retry"]``.

    Returns the failed jobs that were not resubmitted. Raises WorkError.
    """
    raylet = next((process for process in find_session_processes(spec["temp_dir"]) if process.role == "raylet"), None)
    failed_jobs: list[FailedJob] = []
    with lock_work_config_file(spec) as work_config:
        if raylet is None or work_config.get("applied_on") != raylet.node_id:
            return {"failed": failed_jobs, "have_all_ended": False}
        ray_api = RayRestClient(spec, raylet, spec["answer_timeout"])
        # If the response to an earlier retry was lost, that run appears only in Ray's full job list.
        latest_runs = ray_api.fetch_latest_job_runs(None if spec["retry"] else work_config.get("runs"))
        succeeded_job_keys = read_succeeded_job_keys(spec)
        submission_id_by_job = {job_identity: run["submission_id"] for job_identity, run in latest_runs.items()}
        jobs = work_config["declared"]["jobs"]
        have_all_ended = True
        for name, job in jobs.items():
            if get_job_success_key(name, job) in succeeded_job_keys:
                continue
            run = latest_runs.get(job_identity := get_job_identity(name, job))
            if not run or run["status"] != "FAILED":
                have_all_ended &= bool(run and run["status"] in ("SUCCEEDED", "STOPPED"))
                continue
            failure = _record_failure(spec, name, job_identity, run, raylet)
            if failure["run"] in spec["retry"] and not failure["is_final"] and not _is_driver_running(spec, run):
                submission_id_by_job[job_identity] = submit_job(spec, ray_api, name, job, get_run_number(run))
            else:
                failed_jobs.append(failure)
        if spec["retry"]:
            declared_job_identities = submission_id_by_job.keys() & {
                get_job_identity(name, job) for name, job in jobs.items()
            }
            cluster_files.write_json(
                spec,
                WORK_CONFIG_FILE_NAME,
                {
                    **work_config,
                    "runs": [submission_id_by_job[job_identity] for job_identity in declared_job_identities],
                },
            )
    return {"failed": failed_jobs, "have_all_ended": have_all_ended and not spec["retry"]}


def _record_failure(
    spec: JobRetrySpec, name: str, job_identity: str, run: dict[str, Any], raylet: Process
) -> FailedJob:
    failures, retry_limit, submission_id = read_job_failures(spec), spec["limits"].get(name, 0), run["submission_id"]
    last_failure = failures.get(job_identity, {})
    is_new_failure = last_failure.get("run") != submission_id
    attempt_count = last_failure.get("attempt", 0) + is_new_failure
    failure: FailedJob = {
        "name": name,
        "run": submission_id,
        "attempt": attempt_count,
        "error": _get_error_message(run, raylet) if is_new_failure else last_failure["error"],
        "is_final": attempt_count > retry_limit,
        "is_reported": submission_id in spec["reported"] or (not is_new_failure and last_failure["is_reported"]),
    }
    # A new head runs a failed job again, unless the job has used up its configured retries.
    failure_record = {**failure, "is_exhausted": 0 < retry_limit < attempt_count, "max_attempts": retry_limit + 1}
    if failure_record != last_failure:
        other_jobs_failures = {
            key: other_failure for key, other_failure in failures.items() if other_failure["name"] != name
        }
        write_job_failures(spec, {**other_jobs_failures, job_identity: failure_record})
    return failure


def _get_error_message(run: dict[str, Any], raylet: Process) -> str:
    """Return the error message for a failed job run.

    The last exception in the driver's log is put in front of Ray's message, unless that message already contains it.
    Ray's message quotes only the end of the log. After a node is lost, many unrelated lines follow the exception, so
    that message may miss the cause.
    """
    ray_message = shorten_ray_message(run.get("message"))
    path = f"{raylet.options.get('--log-dir')}/job-driver-{run['submission_id']}.log"
    with suppress(OSError), open(path, "rb") as log:
        log.seek(max(0, os.path.getsize(path) - LOG_TAIL_BYTES))
        exception_lines = EXCEPTION_LINE_PATTERN.findall(
            remove_log_noise(log.read(LOG_TAIL_BYTES).decode(errors="replace"))
        )
        if exception_lines and exception_lines[-1] not in ray_message:
            return f"{exception_lines[-1][:MAX_RAY_MESSAGE_CHARACTERS]}\n...{ray_message}"
    return ray_message


def _is_driver_running(spec: JobRetrySpec, run: dict[str, Any]) -> bool:
    """Return whether the shell that runs a job's entrypoint is still alive.

    The shell can outlive the job, because Ray marks a job as failed as soon as the job's supervisor actor dies.
    """
    return any(run["entrypoint"] in process.argv for process in find_session_processes(spec["temp_dir"]))
