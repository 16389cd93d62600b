"""Declared work on the head: Serve applications and jobs, brought to their state through the dashboard's REST APIs.

The last declaration that Ray accepted is kept on the head, so that whoever repairs the head restores that one.
"""

from __future__ import annotations

import fcntl
import json
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

from sage_cluster.on_node import cluster_files
from sage_cluster.on_node.job_runs import identity_of, read_failures, submit, success_key, write_failures
from sage_cluster.on_node.record import finished_jobs
from sage_cluster.on_node.rest_api import JOBS, SERVE, RestApi, WorkError, reason_in, run_number
from sage_cluster.on_node.serve_options import ignored_changes
from sage_cluster.on_node.sessions import session_processes
from sage_cluster.on_node.waiting import wait_until
from sage_cluster.on_node.work_packages import publish, remove_unused, reuse_uploads

if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from sage_cluster.on_node.protocol import NodeSpec, WorkRow, WorkSpec, WorkState
    from sage_cluster.on_node.sessions import Process

    Work = dict[str, Any]

FILE = "work"
RECORDED = "recorded"
"""The ``env`` key for the work in the cluster's record, used by a head that has not run it yet."""
PREVIOUS_WORK_NOTE = "the work that was accepted before stays in effect"
ACTIVE = ("PENDING", "RUNNING")
UNSETTLED = ("PENDING", "NOT_STARTED", "DEPLOYING", "DELETING", "UNHEALTHY")
POLL_SECONDS = 0.25


def apply_work(spec: WorkSpec) -> WorkState:
    """Bring the work to its declared state, and wait for it unless this ``restores`` it after a repair.

    What runs as declared is left alone. If Ray refuses the work, or cannot start a changed part, the
    previous work is put back. Raises WorkError.
    """
    raylet = next((p for p in session_processes(spec["temp_dir"]) if p.role == "raylet"), None)
    if raylet is None:
        raise WorkError("the head does not run, so the declared work was not started; start the head")
    ray, declared = RestApi(spec, raylet, spec["timeout"]), json.loads(spec["env"][FILE])
    with locked_work(spec) as stored:
        is_applied = stored.get("applied_on") == ray.node_id
        declared = stored.get("declared", declared) if spec["restores"] else declared
        if missing := reuse_uploads(declared, stored.get("declared")):
            raise WorkError(
                f"this head lacks the local files of {missing[0]}; "
                "run 'sage-cluster reconcile' with the configuration that names them"
            )
        if spec["restores"]:
            return {"work": [] if is_applied else _rows(spec, ray, declared, _change(spec, ray, declared, None))}
        previous = stored["declared"] if is_applied else json.loads(spec["env"][RECORDED]) or stored.get("declared")
        if previous and reuse_uploads(previous, stored.get("declared")):
            previous = None  # its files were lost with the former head
        working = (stored.get("working") if is_applied else None) or previous
        runs = _change_or_revert(spec, ray, declared, previous, working, is_applied=is_applied)
    rows = _settled(spec, ray, declared, runs)
    failed = _failed_change(ray, rows, runs, declared, working) if working and any(working.values()) else None
    with locked_work(spec) as stored:
        if stored.get("declared") != declared:  # this call's controller is gone, and another has taken over
            return {"work": rows}
        if not (failed and working):
            if all(row["state"] not in UNSETTLED for row in rows):
                _store(spec, ray, declared, runs)
                remove_unused(spec, raylet.address, declared, previous)
            return {"work": rows}
        runs = _change(spec, ray, working, declared)
    _settled(spec, ray, working, runs)
    part = f"{failed['kind']} {failed['name']}"
    raise WorkError(f"Ray could not start {part}: {failed['message']}\ncorrect it; {PREVIOUS_WORK_NOTE}")


def _change_or_revert(
    spec: WorkSpec, ray: RestApi, declared: Work, previous: Work | None, working: Work | None, *, is_applied: bool
) -> list[str]:
    """Apply a declaration, or revert to ``previous`` on failure. ``is_applied``: this head runs ``previous``."""
    current = previous if is_applied else None
    try:
        if declared["serve"]:
            _check_options(ray, declared["serve"], current["serve"] if current else None)
        return _change(spec, ray, declared, current, working)
    except WorkError as error:
        if previous == declared:
            raise
        if ray.was_changed or (previous and not is_applied):
            try:
                _change(spec, ray, previous or {"serve": None, "jobs": {}}, declared if ray.was_changed else None)
            except WorkError as second:
                raise WorkError(f"{error}\nthe previous work was not restored either: {second}") from second
        if previous and any(previous.values()):
            raise WorkError(f"{error}; {PREVIOUS_WORK_NOTE}") from error
        raise


def _change(
    spec: WorkSpec, ray: RestApi, declared: Work, current: Work | None, working: Work | None = None
) -> list[str]:
    """Replace the ``current`` work, and store the new one once Ray has accepted it. Returns the jobs' runs."""
    publish(spec, ray, declared)
    if declared["serve"]:
        ray.call("PUT", SERVE, declared["serve"])
    elif current and current["serve"] and ray.applications():
        ray.call("PUT", SERVE, {"applications": []})
    runs = _apply_jobs(spec, ray, declared["jobs"], time.monotonic() + spec["timeout"])
    _store(spec, ray, declared, runs, working)
    return runs


def _check_options(ray: RestApi, serve: dict[str, Any], previous: dict[str, Any] | None) -> None:
    if changed := ignored_changes(serve, previous or {}, ray.call("GET", SERVE)):
        raise WorkError(
            f"Serve reads {', '.join(changed)} only when it starts, so this Serve config was not applied; "
            "apply it with 'sage-cluster restart', which ends running jobs"
        )


def _settled(spec: WorkSpec, ray: RestApi, declared: Work, runs: list[str]) -> list[WorkRow]:
    def is_settled(rows: list[WorkRow]) -> bool:
        return all(row["state"] not in UNSETTLED for row in rows)

    deadline = time.monotonic() + spec["timeout"]
    return wait_until(lambda: _rows(spec, ray, declared, runs), deadline, is_settled, every=POLL_SECONDS)


def _failed_change(ray: RestApi, rows: list[WorkRow], runs: list[str], declared: Work, working: Work) -> WorkRow | None:
    """Find a new or changed part that Ray could not start. Ray accepts the request with 200 and fails it later."""
    now, before = ((work["serve"] or {}).get("applications", ()) for work in (declared, working))
    failed = {("DEPLOY_FAILED", app.get("name", "default")) for app in now if app not in before}
    latest = ray.latest_runs(runs)
    for name, job in declared["jobs"].items():
        if job != working["jobs"].get(name) and latest.get(identity_of(name, job), {}).get("driver_exit_code") is None:
            failed.add(("FAILED", name))
    return next((row for row in rows if (row["state"], row["name"]) in failed), None)


@contextmanager
def locked_work(spec: NodeSpec) -> Iterator[dict[str, Any]]:
    """Yield the stored work under a lock, since an interrupted controller's call may still run. Raises WorkError."""
    try:
        with open(f"{cluster_files.make_directory(spec)}/{FILE}.lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield cluster_files.read(spec, FILE)
    except OSError as error:
        raise WorkError(
            f"the declared work cannot be kept in {cluster_files.directory_of(spec)}: {error.strerror}; make room there"
        ) from error


def work_rows(spec: NodeSpec, raylet: Process) -> list[WorkRow]:
    """The state of the work that was declared last. Raises WorkError.

    A head without applied work is not queried, because the first Serve query makes its dashboard load Serve.
    """
    stored = cluster_files.read(spec, FILE)
    ray = RestApi(spec, raylet, spec["answer_timeout"] / 6) if stored.get("applied_on") == raylet.node_id else None
    return _rows(spec, ray, stored["declared"], stored.get("runs")) if stored else []


def _apply_jobs(spec: WorkSpec, ray: RestApi, declared: dict[str, Any], deadline: float) -> list[str]:
    """Stop outdated jobs and submit missing ones. Returns the submission id of each declared job's latest run."""
    wanted = {identity_of(name, job): job for name, job in declared.items()}

    def outdated() -> list[str]:
        active = (job for job in ray.jobs() if job["status"] in ACTIVE)
        return [job["submission_id"] for job in active if job["metadata"]["sage_job"] not in wanted]

    for submission in outdated():
        ray.call("POST", f"{JOBS}{submission}/stop")
    if left := wait_until(outdated, deadline, lambda found: not found, every=POLL_SECONDS):
        raise WorkError(f"the job {left[0]} did not stop in time, so no job was submitted; try again")
    submitted = ray.jobs()
    finished = finished_jobs(spec)  # after listing, so a job that ends in between is not missed
    latest, failures = {}, read_failures(spec)
    for identity, job in wanted.items():
        runs = [run for run in submitted if run["metadata"]["sage_job"] == identity]
        states = [run["status"] for run in runs]
        if runs:
            latest[identity] = runs[-1]["submission_id"]
        success = success_key(identity.rpartition("-")[0], job)
        if success in finished or {*ACTIVE, "SUCCEEDED"} & set(states) or (states and spec["restores"]):
            continue
        if spec["restores"] and failures.get(identity, {}).get("is_exhausted"):
            continue
        latest[identity] = submit(spec, ray, identity.rpartition("-")[0], job, run_number(runs[-1]) if runs else 0)
        if not spec["restores"] and failures.pop(identity, None):  # an operator's start renews the retries
            write_failures(spec, failures)
    return list(latest.values())


def _rows(spec: NodeSpec, ray: RestApi | None, declared: dict[str, Any], runs: list[str] | None) -> list[WorkRow]:
    rows: list[WorkRow] = []
    deployed = ray.applications() if ray and declared["serve"] else {}
    for application in (declared["serve"] or {}).get("applications", ()):
        name = application.get("name", "default")
        found = deployed.get(name, {})
        rows.append(_row("application", name, found.get("status", "NOT_STARTED"), found.get("message")))
    latest = ray.latest_runs(runs) if ray and declared["jobs"] else {}
    finished, failures = finished_jobs(spec), read_failures(spec)
    for name, job in declared["jobs"].items():
        run = latest.get(identity_of(name, job), {})
        state = "SUCCEEDED" if success_key(name, job) in finished else run.get("status", "NOT_STARTED")
        row = _row("job", name, state, run.get("message"))
        if failure := failures.get(identity_of(name, job)):
            was_retried = state == "SUCCEEDED" or run.get("submission_id", failure["run"]) != failure["run"]
            if not was_retried and (run or failure["is_exhausted"]):  # without a run, it failed on an earlier head
                row["state"], row["message"] = "FAILED", failure["error"]
            row["attempts"], row["last_error"] = failure["attempt"] + was_retried, failure["error"]
        elif state != "NOT_STARTED":
            row["attempts"] = 1
        rows.append(row)
    return rows


def _row(kind: str, name: str, state: str, message: str | None) -> WorkRow:
    detail = "" if state in ("RUNNING", "SUCCEEDED") else reason_in(message)
    return {"kind": kind, "name": name, "state": state, "message": detail}


def _store(spec: NodeSpec, ray: RestApi, declared: Work, runs: list[str], working: Work | None = None) -> None:
    """Store accepted work, with the last ``working`` one until it has deployed. Release 0.2.0 reads has_serve."""
    content = {"declared": declared, "has_serve": bool(declared["serve"]), "applied_on": ray.node_id, "runs": runs}
    cluster_files.write(spec, FILE, {**content, "working": working})
