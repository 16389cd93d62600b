"""Reports the version, platform and installed packages of the Python that runs Ray on this node."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.store import DeployError
from sage_cluster.on_node.system.environment import RayEnvironment, run
from sage_cluster.on_node.timeouts import describe_query_error

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import PythonInfo

PYTHON_INFO_MARKER = "sage-cluster-facts:"
PYTHON_INFO_PROGRAM = f"""
import os, sys
found = [{PYTHON_INFO_MARKER!r}, sys.implementation.name, sys.version.split()[0], *sys.path]
os.write(1, os.fsencode("\\n" + "\\0".join(found) + "\\n"))
"""
WHEEL_TAG_BY_IMPLEMENTATION = {"cpython": "cp", "pypy": "pp"}
LIBC_VERSION_CONFSTR_KEY = "CS_GNU_LIBC_VERSION"
QUERY_TIMEOUT_SECONDS = 60.0


def query_python_info(environment: RayEnvironment) -> PythonInfo:
    """Query this environment's Python for its version, platform and packages. Raises DeployError."""
    argv = [*environment.activate, environment.python, "-c", PYTHON_INFO_PROGRAM]
    try:
        result = run(argv, environment.environ, QUERY_TIMEOUT_SECONDS * environment.timeout_factor)
    except (OSError, subprocess.TimeoutExpired) as error:
        reason = describe_query_error(error)
        raise DeployError(f"cannot get the version of {environment.python}: {reason}") from error
    for line in result.stdout.splitlines():
        if line.startswith(PYTHON_INFO_MARKER):
            _, implementation, version, *directories = line.split("\0")
            return {
                "python": version,
                "implementation": WHEEL_TAG_BY_IMPLEMENTATION.get(implementation, implementation),
                "machine": os.uname().machine,
                "libc": (os.confstr(LIBC_VERSION_CONFSTR_KEY) or "")
                if LIBC_VERSION_CONFSTR_KEY in os.confstr_names
                else "",
                "installed": list_installed_packages(directories),
            }
    raise DeployError(f"{environment.python} ended with status {result.returncode}: {result.stderr[-2000:]}")


def list_installed_packages(directories: list[str]) -> list[tuple[str, str]]:
    """Return the name and version of each Python package that is installed in these directories.

    If a package occurs twice, the first occurrence is used. The data comes from the names of the `*.dist-info` and
    `*.egg-info` entries, because importlib.metadata takes ten times as long. Leftovers of an interrupted uninstall,
    such as a directory without METADATA or one that starts with a tilde, are ignored.
    """
    version_by_package: dict[str, str] = {}
    for directory in filter(None, directories):
        for metadata_path in Path(directory).glob("[0-9A-Za-z]*.*-info"):
            if metadata_path.suffix == ".egg-info" or (metadata_path / "METADATA").exists():
                name, version, *_ = f"{metadata_path.stem}-".split("-")
                version_by_package.setdefault(name, version)
    return sorted(version_by_package.items())
