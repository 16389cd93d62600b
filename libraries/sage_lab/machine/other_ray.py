"""Installs additional Ray releases, each in its own cached environment."""

from __future__ import annotations

import os
import platform
import shutil
import sys
from pathlib import Path

from sage_lab.errors import LabError
from sage_lab.machine import commands, lock

RAY_CACHE_DIRECTORY = Path("/var/cache/sage-lab")
_INSTALLED_MARKER_FILE_NAME = "complete"
_INSTALL_TIMEOUT_SECONDS = 900.0
_PRINT_VERSIONS_SCRIPT = "import importlib.metadata as m, platform; print(m.version('ray'), platform.python_version())"


def get_python_environment_path(release: str, lab_environment: str = sys.prefix) -> str:
    """Return the path of the Python environment for a Ray release, even if it is not installed yet.

    Each Python version has a separate environment. ``lab_environment`` is the one that the nodes have mounted.
    """
    ray_version, python_version = _read_ray_and_python_versions(lab_environment)
    return lab_environment if release == ray_version else f"{RAY_CACHE_DIRECTORY}/ray-{release}-python{python_version}"


def _read_ray_and_python_versions(environment: str) -> tuple[str, str]:
    from importlib.metadata import version  # noqa: PLC0415 - only needed here

    if environment == sys.prefix:
        return version("ray"), platform.python_version()
    output = commands.run([f"{environment}/bin/python", "-I", "-c", _PRINT_VERSIONS_SCRIPT]).stdout
    ray_version, python_version = output.split()[-2:]
    return ray_version, python_version


def install(release: str, lab_environment: str = sys.prefix) -> None:
    """Install a Ray release with pip unless it is already cached. Raises LabError if pip fails."""
    directory = Path(get_python_environment_path(release, lab_environment))
    if directory == Path(lab_environment):
        return
    RAY_CACHE_DIRECTORY.mkdir(mode=0o755, parents=True, exist_ok=True)
    with lock.hold_file_lock(directory.with_name(f"{directory.name}.lock"), timeout_seconds=_INSTALL_TIMEOUT_SECONDS):
        if (directory / _INSTALLED_MARKER_FILE_NAME).exists():
            return
        python = sys.executable if lab_environment == sys.prefix else f"{lab_environment}/bin/python"
        commands.run([python, "-m", "venv", "--clear", str(directory)])
        # With the user's PYTHONPATH, pip would leave out what is there, and the nodes would lack it.
        pip = [f"{directory}/bin/python", "-I", "-m", "pip"]
        argv = [*pip, "install", "--quiet", "--disable-pip-version-check", "--no-user", f"ray[default]=={release}"]
        result = commands.run_unchecked(argv, timeout=_INSTALL_TIMEOUT_SECONDS, environment=os.environ)
        if result.returncode != 0:
            shutil.rmtree(directory)
            raise LabError(
                f"Ray {release} cannot be installed: {result.stderr.strip()[-1000:]}",
                where="pip",
                fix=f"choose a release with a wheel for Python {platform.python_version()}, and check that pip works",
            )
        (directory / _INSTALLED_MARKER_FILE_NAME).touch()
