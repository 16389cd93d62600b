"""Hands a job to Ray: directly, or through `ray job submit` if Ray's client has to read or check a part of it."""

from __future__ import annotations

import json
import os
import shlex
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import click
import yaml

from sage_cluster.cli.job_client import JobClient
from sage_cluster.cli.job_outcome import (
    SUBMISSION_MARKER_KEY,
    UNKNOWN_OUTCOME_EXIT_STATUS,
    JobFollower,
    UnknownOutcomeError,
)
from sage_cluster.errors import NodeError, SshError

_JSON_OPTIONS = ("entrypoint_resources", "entrypoint_label_selector")


@dataclass(frozen=True)
class Submission:
    """``options`` are those of `ray job submit`, with underscores."""

    id: str
    command: tuple[str, ...]
    runtime_env: dict[str, Any]
    metadata: dict[str, Any]
    options: dict[str, Any]
    verbosity: int

    def send(self, client: JobClient) -> int:
        """Submit the job. Return 0 if Ray has it, or else print the reason and return an exit status."""
        exit_status = self._run_ray_client(client) if self._needs_ray_client() else self._post(client)
        try:
            if exit_status and JobFollower(client, self.id).has_marker(self.metadata[SUBMISSION_MARKER_KEY]):
                return 0
        except UnknownOutcomeError as error:
            click.secho(str(error), fg="red", err=True)
            return UNKNOWN_OUTCOME_EXIT_STATUS
        return exit_status

    def name_written_files(self, client: JobClient, job_seconds: float) -> None:
        """Have the files that the ended job wrote on the head kept, and print where they are."""
        scheme, _, archive = str(self.runtime_env.get("working_dir")).partition("://")
        with suppress(NodeError, SshError):  # the job's outcome stands, and the node's watch keeps them too
            for place in client.keep_job_files(archive.removesuffix(".zip"), job_seconds) if scheme == "gcs" else ():
                click.echo(f"files that the job wrote are on the head, in {place['path']}", err=True)

    def _needs_ray_client(self) -> bool:
        """Return whether that client is worth its start, which takes longer than all else that `submit` does."""
        has_client_options = self.verbosity or any(not name.startswith("entrypoint_") for name in self.options)
        is_plain = all(_is_plain(key, value) for key, value in self.runtime_env.items())
        return bool(has_client_options or not is_plain or "RAY_JOB_SUBMIT_HOOK" in os.environ)

    def _post(self, client: JobClient) -> int:
        request = {name: json.loads(value) if name in _JSON_OPTIONS else value for name, value in self.options.items()}
        request |= {"submission_id": self.id, "entrypoint": shlex.join(self.command), "metadata": self.metadata}
        try:
            client.submit_job({**request, "runtime_env": self.runtime_env})
        except NodeError as error:
            click.secho(f"the job was not accepted: {error.what}", fg="red", err=True)
            return 1
        click.secho(f"Job '{self.id}' submitted successfully", fg="green")
        return 0

    def _run_ray_client(self, client: JobClient) -> int:
        options = [f"--{name.replace('_', '-')}={value}" for name, value in self.options.items()]
        options += [f"--metadata-json={json.dumps(self.metadata)}", f"--submission-id={self.id}", "--no-wait"]
        options += ["--verbose"] * self.verbosity
        # The variables go into a private file, since other users can read a command line.
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            yaml.safe_dump(self.runtime_env, file)
            file.flush()
            return client.run_ray_job_command("submit", *options, "--runtime-env", file.name, "--", *self.command)


def _is_plain(key: str, value: object) -> bool:
    """Return whether Ray's client would pass this field of a runtime environment on as it is."""
    if key == "working_dir":
        return isinstance(value, str) and value.startswith("gcs://")
    if key == "env_vars":
        return isinstance(value, dict) and all(isinstance(text, str) for item in value.items() for text in item)
    is_list_of_text = isinstance(value, list) and all(isinstance(item, str) for item in value)
    if key == "py_modules":
        return is_list_of_text and all(item.startswith("gcs://") for item in value)  # type: ignore[attr-defined]
    return is_list_of_text and key in {"excludes", "pip"}
