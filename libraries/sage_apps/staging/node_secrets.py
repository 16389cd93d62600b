"""Passes secrets to an application's processes, and erases them from the nodes.

Ray puts the ``env_vars`` of a runtime environment on its workers' command lines, in its logs and in the GCS. They
therefore hold only a marker, which a private script replaces as it starts each process.
"""

from __future__ import annotations

import glob
import json
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from robot.api import logger

from sage_apps.driver import DRIVER_DIRECTORY_PREFIX
from sage_apps.spec.secrets import Secrets
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_harness.context import Context
from sage_harness.labs.keep_lab import format_lab_removal_command
from sage_harness.redaction import REDACTION_MARKER
from sage_lab import Lab, LabError
from sage_lab.machine.namespaces import call_on_host

SECRETS_SCRIPT_NAME = "secrets.sh"
ERASE_SCRIPT = Path(__file__).parents[1] / "on_node/erase_secrets.py"
ERASE_TIMEOUT_SECONDS = 120.0
GUARD_SCRIPT = 'IFS= read -r request; read -r _; printf %s "$request" | "$0" "$@"'
"""Holds one line of input until the writer has ended. The shell's own printf has no command line."""


def render_secrets_script(variables: Mapping[str, str]) -> str:
    """Return a shell script that sets the variables, and then runs its arguments.

    A variable without the marker is left alone, because a task or deployment has set it for itself.
    """
    lines = [
        f'[ "${name}" != {shlex.quote(REDACTION_MARKER)} ] || export {name}={shlex.quote(value)}'
        for name, value in variables.items()
    ]
    return "\n".join([*lines, 'export SAGE_SECRETS_SCRIPT="$0"', 'exec "$@"\n'])


def list_output_patterns(context: Context, *application_directories: str) -> list[str]:
    """Return glob patterns for the places on a node that keep what an application has printed or written."""
    config = context.cluster.config.load()
    specs = [node.spec for node in (get_head_node(config), *get_worker_nodes(config))]
    ray_directories = {context.ray_directory(node.name) for node in context.lab.nodes}
    directories = ray_directories | {directory for spec in specs for directory in (spec["temp_dir"], spec["log_dir"])}
    return [
        *(f"{glob.escape(directory)}/*session_2*" for directory in directories),
        *(f"{glob.escape(config.worker.log_dir)}/{node.name}" for node in context.lab.nodes if node.role == "spare"),
        *(f"{DRIVER_DIRECTORY_PREFIX}*/{name}" for name in ("output", "errors")),
        *map(glob.escape, application_directories),
    ]


class SecretEraser:
    """Removes the script and its processes from all nodes, and overwrites the secrets in the paths that match.

    Call it at the end of the run. If the run is killed first, a waiting shell erases them instead.
    """

    def __init__(self, lab: Lab, secrets: Secrets, script_path: str, patterns: Sequence[str]) -> None:
        self._lab, self._secrets = lab, secrets
        self._request = json.dumps(
            {"script": script_path, "texts": sorted(secrets.printed_forms), "patterns": patterns}
        )
        self._guard = call_on_host(  # an orphan in the lab's network could not attach to the lab
            lambda: subprocess.Popen(
                ["/bin/sh", "-c", GUARD_SCRIPT, sys.executable, "-m", __name__, lab.name],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        )
        assert self._guard.stdin  # noqa: S101 - for mypy
        self._guard.stdin.write(f"{self._request}\n".encode())
        self._guard.stdin.flush()

    def __call__(self) -> None:
        """Erase the secrets. A node on which that fails is named in a warning."""
        for name, problem in _erase_on_nodes(self._lab, self._request).items():
            logger.warn(
                f"the application's secrets may remain on {name}: {self._secrets.mask(problem)}; "
                f"if the lab stays up, remove it with: {format_lab_removal_command(self._lab.name)}"
            )
        with self._guard:
            self._guard.kill()


def _erase_on_nodes(lab: Lab, request: str) -> dict[str, str]:
    """Return the problem of each node on which the erasure fails."""
    problems = {}
    for node in lab.nodes:
        argv = [node.python, "-S", "-c", ERASE_SCRIPT.read_text("utf-8")]
        try:
            if (result := node.run(argv, user="sage", timeout=ERASE_TIMEOUT_SECONDS, stdin=request)).returncode:
                problems[node.name] = result.stderr.strip() or f"status {result.returncode}"
        except LabError as error:
            problems[node.name] = str(error)
    return problems


if __name__ == "__main__":
    _erase_on_nodes(Lab.attach(sys.argv[1]), sys.stdin.read())
