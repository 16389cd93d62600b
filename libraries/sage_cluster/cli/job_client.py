"""A client for Ray's Jobs API and the `ray job` command. It connects through an SSH tunnel."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from sage_cluster.errors import NodeError
from sage_cluster.on_node.ray_api.http_get import USER_AGENT
from sage_cluster.ssh.text import escape_control_characters

if TYPE_CHECKING:
    from sage_cluster.cli.call import CliInvocation
    from sage_cluster.deployment.archive import Archive
    from sage_cluster.on_node.protocol import SavedJobFiles


def get_declared_name(job: dict[str, Any]) -> str | None:
    """Return the name in the configuration's ``work`` of which a job is a run, or None for any other job."""
    identity = (job.get("metadata") or {}).get("sage_job")
    return identity.rpartition("-")[0] if identity else None


@dataclass(frozen=True)
class JobClient:
    """A client that reaches Ray's Jobs API through a forwarded local port. A failed request raises NodeError."""

    local_port: int
    timeout_seconds: float
    token: str = field(repr=False)
    keep_job_files: Callable[[str, float], Sequence[SavedJobFiles]] = lambda *_: ()

    def run_ray_job_command(self, subcommand: str, *arguments: str) -> int:
        """Run a subcommand of `ray job`, and return its exit status. Of a traceback, only the error is printed."""
        address = f"http://127.0.0.1:{self.local_port}"
        no_proxy = ",".join(filter(None, (os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "127.0.0.1")))
        environ = {**os.environ, "RAY_ADDRESS": address, "RAY_API_SERVER_ADDRESS": address, "no_proxy": no_proxy}
        environ |= {"RAY_AUTH_MODE": "token" if self.token else "disabled", "PYTHONUNBUFFERED": "1"}
        # A default login in ~/.netrc would replace the token, and the user's headers are for another cluster.
        environ |= {"NETRC": os.devnull, "RAY_JOB_HEADERS": "{}"}
        if self.token:  # older Ray clients lack token support, so they need the explicit header
            environ |= {"RAY_AUTH_TOKEN": self.token, "RAY_JOB_HEADERS": json.dumps(self._auth_headers)}
        ray_command = [sys.executable, "-P", "-m", "ray.scripts.scripts", "job", subcommand, "--address", address]
        with subprocess.Popen(
            [*ray_command, *arguments], env=environ, stderr=subprocess.PIPE, text=True, errors="replace"
        ) as process:
            lines: Iterable[str] = process.stderr or ()
            sys.stderr.writelines(lines if "--verbose" in arguments else _shorten_traceback(lines))
        return process.returncode

    def submit_job(self, request: dict[str, Any]) -> None:
        """Submit a job whose runtime environment refers to no local file."""
        self._request("POST", "jobs/", json.dumps(request).encode())

    def stop_job(self, submission_id: str) -> None:
        self._request("POST", f"jobs/{quote(submission_id, safe='')}/stop")

    def fetch_job_logs(self, submission_id: str) -> str:
        """Return a job's output as the Jobs API has it."""
        return str(
            json.loads(self._request("GET", f"jobs/{quote(submission_id, safe='')}/logs") or "{}").get("logs", "")
        )

    def list_jobs(self) -> list[dict[str, Any]]:
        """Return all jobs, oldest first."""
        return sorted(json.loads(self._request("GET", "jobs/") or "[]"), key=lambda job: job.get("start_time") or 0)

    def fetch_job(self, name: str) -> dict[str, Any] | None:
        """Return Ray's record of the job with this job ID or submission ID, or None if there is none."""
        job: dict[str, Any] | None = json.loads(self._request("GET", f"jobs/{quote(name or ' ', safe='')}") or "null")
        return job

    def is_pending(self, name: str) -> bool:
        return (self.fetch_job(name) or {}).get("status") == "PENDING"

    def read_job_output(self, name: str, line_count: int = -1) -> str:
        """Return a job's output, or its last lines, from its log file.

        Unlike the Jobs API, this does not stop at a byte that is not UTF-8. Line ends are translated as there.
        """
        if not (node_id := (self.fetch_job(name) or {}).get("driver_node_id")):
            return ""
        query = urlencode({"node_id": node_id, "filename": f"job-driver-{name}.log", "lines": line_count})
        data = self._request("GET", f"v0/logs/file?{query}") or b""
        return data.decode(errors="replace").replace("\r\n", "\n").replace("\r", "\n")

    def delete_job(self, submission_id: str) -> None:
        """Delete Ray's record of an ended job."""
        self._request("DELETE", f"jobs/{quote(submission_id, safe='')}")

    def stream_job_output(self, name: str, on_output: Callable[[str], None], is_running: Callable[[], bool]) -> bool:
        """Pass a job's output to ``on_output`` as it arrives. Return False if the stream broke off.

        The dashboard answers no pings, so ``is_running`` is called after each silence to decide whether to wait on.
        """
        import asyncio

        import aiohttp

        async def stream() -> bool:
            url = f"http://127.0.0.1:{self.local_port}/api/jobs/{quote(name, safe='')}/logs/tail"
            async with aiohttp.ClientSession(headers={"User-Agent": USER_AGENT, **self._auth_headers}) as session:
                socket = await asyncio.wait_for(session.ws_connect(url, max_msg_size=0), self.timeout_seconds)
                while True:
                    try:
                        message = await socket.receive(self.timeout_seconds)
                    except TimeoutError:
                        if is_running():
                            continue
                        return False
                    if message.type is not aiohttp.WSMsgType.TEXT:
                        return message.type is aiohttp.WSMsgType.CLOSE and message.data == aiohttp.WSCloseCode.OK
                    on_output(message.data)

        try:
            return asyncio.run(stream())
        except (aiohttp.ClientError, TimeoutError, NodeError):
            return False

    def find_submission_id(self, name: str) -> str:
        """Return a job's submission ID.

        ``name`` is a job ID, a submission ID, or the name of a job in the configuration. Raises NodeError if no
        submitted job matches.
        """
        if job := self.fetch_job(name):
            matching_jobs = [job]
        else:
            matching_jobs = [job for job in self.list_jobs() if get_declared_name(job) == name]
        if matching_jobs and not matching_jobs[-1].get("submission_id"):
            driver_info = matching_jobs[-1].get("driver_info") or {}
            pid_and_host = escape_control_characters(
                f"{driver_info.get('pid')} on {driver_info.get('node_ip_address')}"
            )
            raise NodeError(
                f"job {name} is a driver that was not submitted, so Ray can neither stop it nor show its output",
                where="head",
                fix=f"to end it, kill process {pid_and_host}",
            )
        if not matching_jobs:
            raise NodeError(
                f"there is no submitted job '{name}'",
                where="head",
                fix="see 'sage-cluster job list'; Ray forgets its jobs when the head restarts, "
                "but 'sage-cluster job logs' finds their saved output",
            )
        return str(matching_jobs[-1]["submission_id"])

    def upload_archive(self, archive: Archive) -> str:
        """Upload an archive and return its URI. The upload is skipped if Ray already has the archive."""
        name = f"_ray_pkg_{archive.name}"
        if self._request("GET", f"packages/gcs/{name}") is None:  # this also pins the package until the job starts
            self._request("PUT", f"packages/gcs/{name}", archive.data)
        return f"gcs://{name}"

    @property
    def _auth_headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token}"} if self.token else {}

    def _request(self, method: str, path: str, body: bytes | None = None) -> bytes | None:
        try:
            with closing(HTTPConnection("127.0.0.1", self.local_port, timeout=self.timeout_seconds)) as connection:
                connection.request(method, f"/api/{path}", body, {"User-Agent": USER_AGENT, **self._auth_headers})
                response = connection.getresponse()
                response_body = response.read()
        except (OSError, HTTPException) as error:
            problem = str(error)
        else:
            if response.status == HTTPStatus.OK:
                return response_body
            if response.status == HTTPStatus.NOT_FOUND and method == "GET":
                return None
            text = "".join(_shorten_traceback(response_body.decode(errors="replace").splitlines(keepends=True)))
            problem = f"status {response.status}: {text.strip()[-500:]}"
        raise NodeError(
            f"the dashboard failed at {method} /api/{path}: {escape_control_characters(problem)}",
            where="head",
            fix="see 'sage-cluster logs head --log dashboard.log'; on a slow link, raise deploy.timeout",
        )


def _shorten_traceback(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines before a traceback, and then only its text from the last exception on."""
    remaining_lines = iter(lines)
    for line in remaining_lines:
        if line.startswith("Traceback (most recent call last)"):
            text = "".join(remaining_lines)
            starts = [match.start() for match in re.finditer(r"(?m)^[\w.]+(?:Error|Exception)\b", text)]
            yield text[starts[-1] if starts else 0 :].rstrip(".\n") + "\n"
        else:
            yield line


@contextmanager
def open_job_client(call: CliInvocation) -> Iterator[JobClient]:
    """Open an SSH tunnel to the dashboard, and yield a client that uses it. Raises NodeError or SshError."""
    with closing(call.create_manager(only=["head"])) as manager, manager.head.tunnel() as port:
        yield JobClient(
            port, call.config_manager.load().deploy.timeout, manager.head.token(), manager.head.keep_job_files
        )
