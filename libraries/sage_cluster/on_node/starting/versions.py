"""Finds this node's Ray and Python versions without starting Ray. All nodes must have the same versions."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.system.environment import RayEnvironment, environment_of, python_of_script, run
from sage_cluster.on_node.system.login_shell import EnvironmentNotFoundError
from sage_cluster.on_node.system.processes import get_environ_value
from sage_cluster.on_node.timeouts import describe_query_error

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import ImageCheckResponse, NodeSpec, RayAndPythonVersions, StartSpec

QUERY_TIMEOUT_SECONDS = 30.0
PYTHON_MATCH_LEVEL_VARIABLE, MATCH_LEVEL_MIN_RAY_VERSION = "RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL", (2, 51)
PYTHON_VERSION_PROGRAM = "import sys; print('.'.join(map(str, sys.version_info[:3])))"
FIND_RAY_PROGRAM = """
import importlib.util, sys
ray_spec = importlib.util.find_spec("ray")
if not ray_spec:
    sys.exit("it cannot import Ray; set python_path to a Python that can, or export PYTHONPATH in setup_commands")
"""
PYTHON_AND_RAY_VERSION_PROGRAM = f"""{PYTHON_VERSION_PROGRAM}
{FIND_RAY_PROGRAM}
found = {{}}
with open(ray_spec.submodule_search_locations[0] + "/_version.py") as file:
    exec(file.read(), found)
print(found["version"])"""
"""Reads the version from Ray's own version file, because importlib.metadata takes four times as long to load."""
CHECK_GCS_OPTION_PROGRAM = f"""{FIND_RAY_PROGRAM}
import importlib.metadata, mmap, pathlib
ray = pathlib.Path(ray_spec.origin).parent
with open(ray / "core/src/ray/gcs/gcs_server", "rb") as file:
    with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as program:
        known = program.find(sys.argv[1].encode()) >= 0
print(importlib.metadata.version("ray"), known)
"""


HEAD_VERSIONS_VARIABLE = "SAGE_CLUSTER_RAY"
"""The environment variable that records the versions a head was started with. The installed ones may change later."""


class VersionMismatchError(CannotError):
    """This node's Ray or Python version differs from the head's, or cannot be determined. Ray was not started."""


def check_versions(spec: StartSpec, environment: RayEnvironment) -> RayAndPythonVersions:
    """Check this node's Ray and Python versions. Raises VersionMismatchError on a mismatch.

    On a worker, the versions must match ``spec["head_versions"]`` if that is set. The result is an empty dict.

    On the head, the interpreter at ``python_path`` and the `ray` executable must use the same Ray and Python versions,
    because that interpreter is used to query the running cluster. The result holds the versions that the workers must
    have, or is empty if version checks are off.
    """
    if spec["role"] == "worker":
        if spec["head_versions"]:
            _check_versions_match(query_ray_versions(environment), spec["head_versions"], "the head has", environment)
        return {}
    if not spec["version_check"]:
        return {}
    versions = query_ray_versions(environment)
    if Path(environment.python).parent != Path(environment.ray).parent:
        interpreter_versions = _query_versions(environment.python, PYTHON_AND_RAY_VERSION_PROGRAM, environment)
        _check_versions_match(versions, interpreter_versions, f"{environment.python} has", environment)
    return versions


@runs_in("image")
def check_image(spec: NodeSpec) -> ImageCheckResponse:
    """Return the versions in the image in which this runs. Raises EnvironmentNotFoundError if it has no Ray."""
    try:
        return {"versions": query_ray_versions(environment_of(spec))}
    except CannotError as error:
        raise EnvironmentNotFoundError(
            f"the image {spec['container']['name']} has no usable Ray: {str(error).partition('; to have')[0]}; "
            "name an image with ray[default], or say where it is with ray_command"
        ) from error


def parse_major_minor(ray_version: str) -> tuple[int, ...]:
    """Return the major and minor numbers of a version string, such as (2, 54), or () if it cannot be parsed."""
    match = re.match(r"(\d+)\.(\d+)\.", ray_version)
    return tuple(map(int, match.groups())) if match else ()


def versions_from_environ(environ: Iterable[str]) -> RayAndPythonVersions:
    """Return the Ray and Python versions recorded in a head process's environment, or an empty dict."""
    return dict(zip(("ray", "python"), get_environ_value(environ, HEAD_VERSIONS_VARIABLE).split()))


def versions_to_environ(versions: RayAndPythonVersions) -> dict[str, str]:
    """Return an environment variable that records the given Ray and Python versions."""
    return {HEAD_VERSIONS_VARIABLE: f"{versions['ray']} {versions['python']}"} if versions else {}


def query_ray_versions(environment: RayEnvironment) -> RayAndPythonVersions:
    """Return the Ray and Python versions that the `ray` executable uses.

    The interpreter in the executable's shebang line is asked first, because that is fast. The fallback is `ray
    --version`, which takes a second or more. Raises VersionMismatchError if the versions cannot be determined.
    """
    python = python_of_script(environment.ray, environment.environ.get("PATH"))
    if python:
        with suppress(VersionMismatchError):  # Old Ray releases have no _version.py.
            return _query_versions(python, PYTHON_AND_RAY_VERSION_PROGRAM, environment)
    output = _run_version_command([*environment.activate, environment.ray, "--version"], environment).split()
    if not Path(environment.python).exists():
        raise VersionMismatchError(
            f"{environment.ray} is a wrapper, and no Python is at {environment.python}; set python_path to the Python "
            "that it runs"
        )
    return {**_query_versions(environment.python, PYTHON_VERSION_PROGRAM, environment), "ray": output[-1]}


def get_unsupported_option_reason(environment: RayEnvironment, option: str) -> str:
    """Check whether the installed GCS supports ``option``. Returns "" if it does.

    Otherwise returns a phrase that names the Ray version, for use in an error message. The check searches the GCS
    binary for the option's name, because the GCS silently ignores unknown options in its environment. Raises
    VersionMismatchError if the installation cannot be queried.
    """
    output = _run_version_command([environment.python, "-c", CHECK_GCS_OPTION_PROGRAM, option], environment)
    version, _, search_result = output.strip().partition(" ")
    return "" if search_result == "True" else f"Ray {version} has not"


def _check_versions_match(
    local_versions: RayAndPythonVersions,
    required_versions: RayAndPythonVersions,
    requirement_phrase: str,
    environment: RayEnvironment,
) -> None:
    if local_versions == required_versions:
        return
    only_python_patch_differs = local_versions["ray"] == required_versions["ray"] and parse_major_minor(
        local_versions["python"]
    ) == parse_major_minor(required_versions["python"])
    can_use_minor_match_level = (
        only_python_patch_differs and parse_major_minor(local_versions["ray"]) >= MATCH_LEVEL_MIN_RAY_VERSION
    )
    if can_use_minor_match_level and {**os.environ, **environment.environ}.get(PYTHON_MATCH_LEVEL_VARIABLE) == "minor":
        return
    hint = (
        f"; or allow another patch level with {PYTHON_MATCH_LEVEL_VARIABLE}: minor in env"
        if can_use_minor_match_level
        else ""
    )
    raise VersionMismatchError(
        f"Ray {local_versions['ray']} on Python {local_versions['python']} would run here, "
        f"but {requirement_phrase} Ray {required_versions['ray']} on Python "
        f"{required_versions['python']}; nothing was started. "
        "All nodes need the same Ray and Python versions: install them, or "
        f"let ray_command, python_path or conda_env name the right one{hint}. To have both installed, set "
        "cluster.python_version and cluster.ray_version"
    )


def _query_versions(python: str, program: str, environment: RayEnvironment) -> RayAndPythonVersions:
    return dict(zip(("python", "ray"), _run_version_command([python, "-c", program], environment).split()))


def _run_version_command(argv: list[str], environment: RayEnvironment) -> str:
    command = " ".join(argv[-2:]) if argv[-1] == "--version" else argv[0]
    try:
        result = run(argv, environment.environ, QUERY_TIMEOUT_SECONDS * environment.timeout_factor)
    except (OSError, subprocess.TimeoutExpired) as error:
        reason = describe_query_error(error)
        raise VersionMismatchError(f"the version of Ray cannot be determined: {command}: {reason}") from error
    if result.returncode:
        reason = (result.stderr.strip().splitlines() or ["no reason given"])[-1]
        raise VersionMismatchError(f"the version of Ray cannot be determined: {command}: {reason}")
    if not result.stdout.strip():
        raise VersionMismatchError(
            f"the version of Ray cannot be determined: {command} printed nothing; check ray_command and python_path"
        )
    return result.stdout
