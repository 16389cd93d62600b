"""Declared work on the head: Serve applications and jobs, brought to their state through the dashboard's REST APIs.

The declaration is kept on the head, so that whoever repairs it restores what the last operator declared.
"""

from __future__ import annotations

import json
import shlex
import time
import zlib
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING

from sage_cluster.on_node import cluster_files
from sage_cluster.on_node.authentication import kept_token
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.http_get import OK, SENDER
from sage_cluster.on_node.ray_view import dashboard_host
from sage_cluster.on_node.record import FINISHED, finished_jobs
from sage_cluster.on_node.sessions import session_processes
from sage_cluster.on_node.waiting import wait_until

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import NodeSpec, WorkRow, WorkSpec, WorkState
    from sage_cluster.on_node.sessions import Process

FILE = "work"
SERVE = "/api/serve/applications/"
JOBS = "/api/jobs/"
NOT_FOUND = 404
NOT_IMPLEMENTED = 501
ACTIVE = ("PENDING", "RUNNING")
UNSETTLED = ("PENDING", "NOT_STARTED", "DEPLOYING", "DELETING", "UNHEALTHY")
MESSAGE_CHARACTERS = 1000
POLL_SECONDS = 0.25


class WorkError(CannotError):
    """Ray did not accept the declared work, or did not answer; the message has its reason."""


def apply_work(spec: WorkSpec) -> WorkState:
    """Bring the work to its declared state, and wait for it unless this ``restores`` it after a repair.

    What runs as declared is left alone. Raises WorkError.
    """
    deadline = time.monotonic() + spec["timeout"]
    raylet = next((p for p in session_processes(spec["temp_dir"]) if p.role == "raylet"), None)
    if raylet is None:
        raise WorkError("the head does not run, so the declared work was not started; start the head")
    stored = cluster_files.read(spec, FILE)
    if spec["restores"] and stored.get("applied_on") == raylet.node_id:
        return {"work": []}
    declared = stored["declared"] if spec["restores"] and stored else json.loads(spec["env"][FILE])
    had_serve = bool(stored.get("has_serve")) and stored["applied_on"] in ("", raylet.node_id)
    _store(spec, declared, has_serve=had_serve or bool(declared["serve"]), applied_on="")
    ray = _Ray(spec, raylet, spec["timeout"])
    if declared["serve"]:
        ray.call("PUT", SERVE, declared["serve"])
    elif had_serve and ray.applications():
        ray.call("PUT", SERVE, {"applications": []})
    runs = _apply_jobs(spec, ray, declared["jobs"], deadline)
    _store(spec, declared, has_serve=bool(declared["serve"]), applied_on=raylet.node_id, runs=runs)
    if spec["restores"]:
        return {"work": _rows(spec, ray, declared, runs)}

    def is_settled(rows: list[WorkRow]) -> bool:
        return all(row["state"] not in UNSETTLED for row in rows)

    return {"work": wait_until(lambda: _rows(spec, ray, declared, runs), deadline, is_settled, every=POLL_SECONDS)}


def work_rows(spec: NodeSpec, raylet: Process) -> list[WorkRow]:
    """The state of the work that was declared last. Raises WorkError.

    A head that has not got it yet is not asked: the first question about Serve makes its dashboard load Serve.
    """
    stored = cluster_files.read(spec, FILE)
    ray = _Ray(spec, raylet, spec["answer_timeout"] / 6) if stored.get("applied_on") == raylet.node_id else None
    return _rows(spec, ray, stored["declared"], stored.get("runs")) if stored else []


class _Ray:
    """The REST APIs of the head with this raylet."""

    def __init__(self, spec: NodeSpec, raylet: Process, timeout: float) -> None:
        self.head = raylet.node_id[:12]
        self._place = dashboard_host(spec, raylet.address), spec["dashboard_port"]
        self._timeout = timeout
        self._headers = {"User-Agent": SENDER, "Content-Type": "application/json"}
        if token := kept_token(spec["temp_dir"]):
            self._headers["Authorization"] = f"Bearer {token}"

    def call(self, method: str, path: str, content: object = None) -> Any:  # noqa: ANN401 - Ray's JSON
        connection = HTTPConnection(*self._place, timeout=self._timeout)
        try:
            connection.request(method, path, None if content is None else json.dumps(content), self._headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
            if response.status == NOT_FOUND and method == "GET" and path.startswith(JOBS) and path != JOBS:
                return None
            if response.status == OK:
                return json.loads(text) if text else None
        except (OSError, HTTPException, ValueError) as error:
            raise WorkError(
                f"the dashboard did not answer {method} {path}: {error}; "
                "see 'sage-cluster logs head --log dashboard.log'"
            ) from error
        finally:
            connection.close()
        if response.status == NOT_IMPLEMENTED and path == SERVE:
            raise WorkError(
                "the Ray here lacks the packages of Serve; install 'ray[serve]' on all nodes, or put it into "
                "deploy.requirements, deploy and restart"
            )
        raise WorkError(f"Ray refused {method} {path}: {text[-MESSAGE_CHARACTERS:].strip()}; correct the section work")

    def applications(self) -> dict[str, Any]:
        return dict(self.call("GET", SERVE).get("applications") or {})

    def jobs(self) -> list[dict[str, Any]]:
        """The declared jobs submitted to this head, oldest first. Those of an earlier head ended with it."""
        own = [job for job in self.call("GET", JOBS) if (job.get("metadata") or {}).get("sage_head") == self.head]
        return sorted(own, key=_number)

    def latest_runs(self, runs: list[str] | None) -> dict[str, dict[str, Any]]:
        """The latest run of each declared job, by the job's identity. ``runs`` has their submission ids, if known.

        Ray's list has no pages, and takes seconds on a cluster that has run thousands of jobs.
        """
        found = self.jobs() if runs is None else [self.call("GET", f"{JOBS}{run}") for run in runs]
        return {job["metadata"]["sage_job"]: job for job in found if job}


def _apply_jobs(spec: WorkSpec, ray: _Ray, declared: dict[str, Any], deadline: float) -> list[str]:
    """Stop outdated jobs and submit missing ones. Returns the submission id of each declared job's latest run."""
    wanted = {_identity(name, job): job for name, job in declared.items()}

    def outdated() -> list[str]:
        active = (job for job in ray.jobs() if job["status"] in ACTIVE)
        return [job["submission_id"] for job in active if job["metadata"]["sage_job"] not in wanted]

    for submission in outdated():
        ray.call("POST", f"{JOBS}{submission}/stop")
    if left := wait_until(outdated, deadline, lambda found: not found, every=POLL_SECONDS):
        raise WorkError(f"the job {left[0]} did not stop in time, so no job was submitted; try again")
    submitted = ray.jobs()
    finished = finished_jobs(spec)  # after Ray's list: a job that ends in between is in one of the two
    latest = {}
    for identity, job in wanted.items():
        runs = [run for run in submitted if run["metadata"]["sage_job"] == identity]
        states = [run["status"] for run in runs]
        if runs:
            latest[identity] = runs[-1]["submission_id"]
        if identity in finished or {*ACTIVE, "SUCCEEDED"} & set(states) or (states and spec["restores"]):
            continue
        # The job itself records its success: the head may die before anybody has asked Ray.
        mark = shlex.quote(f"{cluster_files.directory_of(spec)}/{FINISHED}{identity}")
        # Ray refuses a second job with this id, whoever submits it. Earlier runs may have been deleted.
        latest[identity] = f"{identity}-{ray.head}-{_number(runs[-1]) + 1 if runs else 1}"
        request = {
            "entrypoint": f"(\n{job['entrypoint']}\n) && {{ touch {mark} && sync {mark} || true; }}",
            "submission_id": latest[identity],
            "runtime_env": job["runtime_env"],
            "metadata": {"sage_job": identity, "sage_head": ray.head},
        }
        ray.call("POST", JOBS, request)
    return list(latest.values())


def _number(run: dict[str, Any]) -> int:
    return int(run["submission_id"].rpartition("-")[2])


def _rows(spec: NodeSpec, ray: _Ray | None, declared: dict[str, Any], runs: list[str] | None) -> list[WorkRow]:
    rows: list[WorkRow] = []
    deployed = ray.applications() if ray and declared["serve"] else {}
    for application in (declared["serve"] or {}).get("applications", ()):
        name = application.get("name", "default")
        found = deployed.get(name, {})
        rows.append(_row("application", name, found.get("status", "NOT_STARTED"), found.get("message")))
    latest = ray.latest_runs(runs) if ray and declared["jobs"] else {}
    finished = finished_jobs(spec)
    for name, job in declared["jobs"].items():
        run = latest.get(_identity(name, job), {})
        state = "SUCCEEDED" if _identity(name, job) in finished else run.get("status", "NOT_STARTED")
        rows.append(_row("job", name, state, run.get("message")))
    return rows


def _row(kind: str, name: str, state: str, message: str | None) -> WorkRow:
    detail = "" if state in ("RUNNING", "SUCCEEDED") else (message or "").strip()[-MESSAGE_CHARACTERS:]
    return {"kind": kind, "name": name, "state": state, "message": detail}


def _identity(name: str, job: dict[str, Any]) -> str:
    """A job with another definition is another job."""
    return f"{name}-{zlib.crc32(json.dumps(job, sort_keys=True).encode()):08x}"


def _store(
    spec: NodeSpec, declared: dict[str, Any], *, has_serve: bool, applied_on: str, runs: list[str] | None = None
) -> None:
    content = {"declared": declared, "has_serve": has_serve, "applied_on": applied_on, "runs": runs}
    try:
        cluster_files.write(spec, FILE, content)
    except OSError as error:
        raise WorkError(
            f"the declared work cannot be kept in {cluster_files.directory_of(spec)}: {error.strerror}; make room there"
        ) from error
