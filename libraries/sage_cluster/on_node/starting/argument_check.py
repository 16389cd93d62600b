"""Lets this node's own Ray validate the arguments of `ray start`, without starting anything."""

from __future__ import annotations

import json
import re
import subprocess
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.authentication import AUTH_DISABLED_ENVIRON
from sage_cluster.on_node.starting.launcher import get_ray_launcher_argv
from sage_cluster.on_node.starting.ray_arguments import get_option_value
from sage_cluster.on_node.starting.versions import VersionMismatchError, get_unsupported_option_reason
from sage_cluster.on_node.system.environment import RayEnvironment, run

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sage_cluster.on_node.protocol import StartSpec

ANSI_COLOUR_PATTERN = re.compile(r"\x1b\[[0-9;]*m")
REJECTION_MARKER = "sage-cluster-refused:"
IMPORT_ERROR_MARKER = "sage-cluster-import-error:"
ARGUMENT_CHECK_SCRIPT = f"""
import gc, os, sys
gc.disable()
del sys.path[0]
is_running = sys.argv.pop(1) == "True"
os.environ.pop("RAY_START_HOOK", None)
if is_running:
    os.environ["RAY_OBJECT_STORE_ALLOW_SLOW_STORAGE"] = "1"
sys.modules.update(dict.fromkeys(("ray.serve.scripts", "ray.dashboard.modules.job.cli", "ray.util.state.state_cli")))
try:
    import ray.scripts.scripts
except Exception as error:
    sys.exit(print("{IMPORT_ERROR_MARKER}", type(error).__name__ + ":", error))
import click
from ray._private import node, services
from ray._private.resource_and_label_spec import ResourceAndLabelSpec
from ray.scripts.scripts import cli_logger, start

def validate(self, params, head=False, **_):
    assert head or not params._system_config, "--system-config is valid only on the head"
    params.update_pre_selected_port()
    memory = 1 if is_running else params.memory
    spec = ResourceAndLabelSpec(
        num_cpus=params.num_cpus, num_gpus=params.num_gpus, memory=memory,
        object_store_memory=params.object_store_memory, resources=params.resources, labels=params.labels,
    ).resolve(is_head=head, node_ip_address=params.node_ip_address)
    if params.object_store_memory or params.plasma_directory:
        services.determine_plasma_store_config(spec.object_store_memory, "/", plasma_directory=params.plasma_directory)
    if place := params.object_spilling_directory:
        place = os.path.abspath(place)
        while not os.path.exists(place):
            place = os.path.dirname(place)
        assert os.access(place, os.W_OK), "--object-spilling-directory: cannot write to " + place
    os._exit(0)

node.Node.__init__ = validate
services.start_ray_process = None
services.find_bootstrap_address = lambda *_: None
messages = []
cli_logger._error = lambda text, *values, **_: messages.append(text.format(*values) if values else text)
try:
    start.main(sys.argv[1:], standalone_mode=False)
except (click.ClickException, ValueError, AssertionError) as error:
    print("{REJECTION_MARKER}", *messages or [getattr(error, "format_message", error.__str__)()])
"""
"""A Python program that runs `ray start` but exits just before Ray would create the node.

Failures that are unrelated to the arguments, such as a changed Ray API, are ignored. If Ray is already running, free
memory is not checked, because that Ray releases its memory before the next start.
"""


def check_arguments(spec: StartSpec, environment: RayEnvironment, command: Sequence[str], is_ray_running: bool) -> None:
    """Raise StartError if Ray cannot be imported, or would reject the arguments of this `ray start` command."""
    python_argv = get_ray_launcher_argv(environment, environment.environ)[:1]
    if not python_argv:  # a wrapper may change the arguments
        return
    argv = [
        *environment.shell_state,
        *environment.activate,
        *python_argv,
        "-c",
        ARGUMENT_CHECK_SCRIPT,
        str(is_ray_running),
        *command[2:],
    ]
    with suppress(OSError, subprocess.TimeoutExpired):
        result = run(argv, {**environment.environ, **AUTH_DISABLED_ENVIRON}, spec["answer_timeout"], cwd=None)
        if import_error := result.stdout.partition(IMPORT_ERROR_MARKER)[2].strip():
            raise StartError(f"Ray cannot be imported here; repair its Python environment: {import_error[:2000]}")
        rejection_reason = " ".join(
            ANSI_COLOUR_PATTERN.sub("", result.stdout.partition(REJECTION_MARKER)[2]).split()
        ) or _get_system_config_error(spec, environment)
        if rejection_reason:
            raise StartError(
                f"'ray start' would refuse this node's ray_args or resources; correct them: {rejection_reason}"
            )


def _get_system_config_error(spec: StartSpec, environment: RayEnvironment) -> str:
    """Return an error message if --system-config has a key that Ray does not know, and "" otherwise.

    The GCS would abort on such a key.
    """
    with suppress(ValueError, TypeError, VersionMismatchError):
        for key in json.loads(get_option_value(spec["ray_args"], "--system-config") or "{}"):
            if get_unsupported_option_reason(environment, key):
                return f"--system-config has the unknown key {key}"
    return ""
