"""Follows a job until it ends, also across lost connections, and turns its outcome into an exit status."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from sage_cli.waiting import Deadline
from sage_cluster.errors import NodeError
from sage_cluster.on_node.log_files.log_limits import TRUNCATION_NOTICE
from sage_cluster.on_node.ray_api.rest_api import shorten_ray_message

if TYPE_CHECKING:
    from sage_cluster.cli.job_client import JobClient

UNKNOWN_OUTCOME_EXIT_STATUS = 3
EXIT_STATUS_AND_TEXT_BY_STATE = {"SUCCEEDED": (0, "succeeded"), "FAILED": (1, "failed"), "STOPPED": (4, "was stopped")}
RECONNECT_SECONDS = 120.0
REQUEST_TIMEOUT_SECONDS = 15.0
POLL_SECONDS = 2.0
COMPARED_LINE_COUNT, MAX_TAIL_LENGTH = 20, 4096
RUNTIME_ENV_CONFLICT = "Failed to merge the Job's runtime env"
SUBMISSION_MARKER_KEY = "sage_submission"
"""The key in a job's metadata that tells apart two submissions with the same id."""


class UnknownOutcomeError(NodeError):
    """Whether a job runs, or how it ended, cannot be found out."""


class JobFollower:
    """Waits for one submitted job."""

    def __init__(self, client: JobClient, submission_id: str) -> None:
        self._client, self._id = replace(client, timeout_seconds=REQUEST_TIMEOUT_SECONDS), submission_id
        self._printed_length, self._printed_tail = 0, ""

    def report_outcome(self, *, print_output: bool) -> int:
        """Wait until the job has ended, print its outcome, and return the exit status for it."""
        try:
            job = self._wait(print_output=print_output)
        except UnknownOutcomeError as error:
            click.secho(str(error), fg="red", err=True)
            return UNKNOWN_OUTCOME_EXIT_STATUS
        except KeyboardInterrupt:
            click.echo(f"the job runs on; to end it: sage-cluster job stop {self._id}", err=True)
            raise
        self._print_state(job)
        if job["status"] == "FAILED" and RUNTIME_ENV_CONFLICT in f"{job.get('message')} {self._printed_tail}":
            click.echo("if the script passes a working_dir to ray.init(), submit it with --no-upload", err=True)
        return EXIT_STATUS_AND_TEXT_BY_STATE[job["status"]][0]

    def report_state(self) -> None:
        """Print the job's present state in the words of `ray job status`."""
        self._print_state(self._fetch_job())

    def _print_state(self, job: dict[str, Any]) -> None:
        if outcome := EXIT_STATUS_AND_TEXT_BY_STATE.get(job["status"]):
            click.secho(f"Job '{self._id}' {outcome[1]}", fg="red" if outcome[0] else "green")
        else:
            click.echo(f"Status for job '{self._id}': {job['status']}")
        if job["status"] not in {"SUCCEEDED", "STOPPED"} and (message := shorten_ray_message(job.get("message"))):
            click.echo(f"Status message: {message}")

    def has_marker(self, marker: str) -> bool:
        """Return whether Ray has this job, and from the submission with ``marker``. Raises UnknownOutcomeError."""
        job = self._fetch_job_if_known()
        return job is not None and (job.get("metadata") or {}).get(SUBMISSION_MARKER_KEY) == marker

    def _wait(self, *, print_output: bool) -> dict[str, Any]:
        job = self._fetch_job()
        while print_output:
            had_ended = job["status"] in EXIT_STATUS_AND_TEXT_BY_STATE
            is_complete = self._client.stream_job_output(self._id, self._make_printer(), self._is_running)
            job = self._fetch_job()
            if job["status"] not in EXIT_STATUS_AND_TEXT_BY_STATE:
                start_time = time.monotonic()
                if is_complete:  # Ray ends the stream at a byte that is not UTF-8
                    self._print_rest()
                time.sleep(max(POLL_SECONDS, time.monotonic() - start_time))  # a long log is read less often
            elif is_complete or had_ended:
                if not self._print_rest() and not is_complete:
                    click.secho("the end of the job's output may be missing", fg="yellow", err=True)
                break
        start_time = time.monotonic()
        while job["status"] not in EXIT_STATUS_AND_TEXT_BY_STATE:
            time.sleep(min(POLL_SECONDS, 0.1 + (time.monotonic() - start_time) / 20))
            job = self._fetch_job()
        return job

    def _print_rest(self) -> bool:
        """Print what the streams have missed of the job's output. Return False if its log cannot be read."""
        try:
            if not (last_lines := self._client.read_job_output(self._id, COMPARED_LINE_COUNT)):
                return False
            if not self._printed_tail.endswith(last_lines[-MAX_TAIL_LENGTH:]):
                self._make_printer()(self._client.read_job_output(self._id))
        except NodeError:
            return False
        return True

    def _make_printer(self) -> Callable[[str], None]:
        """Return a function that prints only the new part of a stream. Ray sends each stream from the beginning."""
        received_length = 0

        def print_new_text(text: str) -> None:
            nonlocal received_length
            if not received_length and text.startswith(TRUNCATION_NOTICE.decode()):
                self._printed_length = 0  # positions in the log have changed
            new_text = text[max(0, self._printed_length - received_length) :]
            click.echo(new_text.replace("\0", ""), nl=False, color=True)  # a log that 0.5.0 pruned has a hole
            self._printed_tail = (self._printed_tail + new_text)[-MAX_TAIL_LENGTH:]
            received_length += len(text)
            self._printed_length = max(self._printed_length, received_length)

        return print_new_text

    def _is_running(self) -> bool:
        job = self._client.fetch_job(self._id)
        return job is not None and job["status"] not in EXIT_STATUS_AND_TEXT_BY_STATE

    def _fetch_job(self) -> dict[str, Any]:
        if (job := self._fetch_job_if_known()) is None:
            raise UnknownOutcomeError(
                f"Ray has no record of the job {self._id}, as happens after a restart of the head",
                where="head",
                fix="see 'sage-cluster journal', and check the job's results before you submit it again",
            )
        return job

    def _fetch_job_if_known(self) -> dict[str, Any] | None:
        deadline = None
        while True:
            try:
                return self._client.fetch_job(self._id)
            except NodeError as error:
                if deadline is None:
                    deadline = Deadline(RECONNECT_SECONDS)
                    click.secho(f"no contact with the head; trying for {RECONNECT_SECONDS:g} s", fg="yellow", err=True)
                if deadline.has_expired():
                    raise UnknownOutcomeError(
                        f"contact was lost, and the job {self._id} may still run: {error.what}",
                        where="head",
                        fix=f"before you submit it again, ask: sage-cluster job status --wait {self._id}",
                    ) from error
                time.sleep(POLL_SECONDS)
