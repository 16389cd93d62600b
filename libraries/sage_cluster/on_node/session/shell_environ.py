"""Passes Ray's environment variables to the shell that `sage-cluster ssh` opens. The values never leave the node."""

from __future__ import annotations

import json
import os
import re
import shlex
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.session.authentication import get_auth_environ
from sage_cluster.on_node.session.sessions import find_session_processes

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import EnvironResponse, LoginSpec, NodeSpec

ENVIRON_OUTPUT_FD = 3
EXCLUDED_VARIABLE_PATTERN = re.compile(
    r"(SAGE_CLUSTER_|SSH_|XDG_SESSION_|LC_).*|"
    r"BASH.*|SHELLOPTS|SHLVL|(OLD)?PWD|E?UID|PPID|TERM|LANG|DISPLAY|KRB5CCNAME|_"
)
"""Matches the variables that the shell must not inherit.

They either belong to the login that started Ray, or would make `stop` mistake the shell for a Ray process.
"""


@runs_in("image")
def store_login_settings(spec: LoginSpec) -> EnvironResponse:
    """Keep ``spec`` in a private file for the `export_environ` of the login that follows. Raises CannotError."""
    try:
        state_files.write_state_file(spec["temp_dir"], spec["settings_file"], json.dumps(spec))
    except OSError as error:
        raise CannotError(f"{error.filename} cannot be written: {error.strerror}; free some space there") from error
    return {"variables": {}}


def _take_login_settings(spec: LoginSpec) -> NodeSpec:
    """Return the settings that `store_login_settings` has left, and delete them. Without any, return ``spec``."""
    settings: NodeSpec = spec
    if name := spec["settings_file"]:
        with suppress(OSError, ValueError), open(state_files.find_state_path(spec["temp_dir"], name)) as file:
            settings = json.load(file)
        state_files.remove_state_file(spec["temp_dir"], name)
    return settings


@runs_in("image")
def export_environ(spec: LoginSpec) -> EnvironResponse:
    """Write Ray's environment variables to file descriptor 3 as shell `export` commands.

    The result has no variables, because it is sent to the controller and their values must stay on the node. Raises
    EnvironmentNotFoundError.
    """
    settings = _take_login_settings(spec)
    raylet = next((process for process in find_session_processes(spec["temp_dir"]) if process.role == "raylet"), None)
    if raylet:
        environ = dict(entry.split("=", 1) for entry in raylet.environ if "=" in entry)
        environ |= {**get_auth_environ(spec["temp_dir"]), "RAY_ADDRESS": raylet.gcs_address}
        if environ.get("LD_PRELOAD", "").endswith("/ray/core/libjemalloc.so"):  # Ray adds it for the raylet only
            del environ["LD_PRELOAD"]
    else:
        environ = _build_configured_environ(settings)
    with open(ENVIRON_OUTPUT_FD, "wb", closefd=False) as export_file:
        for name, value in environ.items():
            if name.isascii() and name.isidentifier() and not EXCLUDED_VARIABLE_PATTERN.fullmatch(name):
                export_file.write(os.fsencode(f"export {name}={shlex.quote(value)}\n"))
    return {"variables": {}}


def _build_configured_environ(spec: NodeSpec) -> dict[str, str]:
    from sage_cluster.on_node.deploy.environ import build_release_environ
    from sage_cluster.on_node.system.environment import environment_of

    environment = environment_of(spec)
    environ = {**os.environ, **environment.environ}
    environ["PATH"] = f"{os.path.dirname(environment.ray)}:{environ.get('PATH', os.defpath)}"
    return environ | build_release_environ(spec["sage_home"], environ)
