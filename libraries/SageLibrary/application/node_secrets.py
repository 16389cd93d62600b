"""Passes secrets to an application's processes, and erases them from the nodes.

Ray puts the ``env_vars`` of a runtime environment on its workers' command lines, in its logs and in the GCS. They
therefore hold only a marker, which a private script replaces as it starts each process.
"""

from __future__ import annotations

import glob
import json
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from robot.api import logger

from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_lab import Lab, LabError
from SageLibrary.application.spec.secrets import Secrets
from SageLibrary.context import Context
from SageLibrary.keep_lab import format_lab_removal_command
from SageLibrary.redaction import REDACTION_MARKER
from SageLibrary.work.driver import DRIVER_DIRECTORY_PREFIX

SECRETS_SCRIPT_NAME = "secrets.sh"
ERASE_SCRIPT = Path(__file__).parent / "on_node/erase_secrets.py"
ERASE_TIMEOUT_SECONDS = 120.0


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


def erase_secrets(lab: Lab, secrets: Secrets, script_path: str, patterns: Sequence[str]) -> None:
    """Remove the script and its processes from all nodes, and overwrite the secrets in the paths that match.

    A node on which that fails is named in a warning.
    """
    request = json.dumps({"script": script_path, "texts": sorted(secrets.printed_forms), "patterns": patterns})
    for node in lab.nodes:
        argv = [node.python, "-S", "-c", ERASE_SCRIPT.read_text("utf-8")]
        try:
            result = node.run(argv, user="sage", timeout=ERASE_TIMEOUT_SECONDS, stdin=request)
            problem = (result.stderr.strip() or f"status {result.returncode}") if result.returncode else ""
        except LabError as error:
            problem = str(error)
        if problem:
            logger.warn(
                f"the application's secrets may remain on {node.name}: {secrets.mask(problem)}; "
                f"if the lab stays up, remove it with: {format_lab_removal_command(lab.name)}"
            )
