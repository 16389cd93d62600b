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


def get_python_environment_path(release: str) -> str:
    """Return the path of the Python environment for a Ray release, even if it is not installed yet.

    Each Python version has a separate environment.
    """
    from importlib.metadata import version  # noqa: PLC0415 - only needed here

    return (
        sys.prefix
        if release == version("ray")
        else f"{RAY_CACHE_DIRECTORY}/ray-{release}-python{platform.python_version()}"
    )


def install(release: str) -> None:
    """Install a Ray release with pip unless it is already cached. Raises LabError if pip fails."""
    directory = Path(get_python_environment_path(release))
    if directory == Path(sys.prefix):
        return
    RAY_CACHE_DIRECTORY.mkdir(mode=0o755, parents=True, exist_ok=True)
    with lock.hold_file_lock(directory.with_name(f"{directory.name}.lock"), timeout_seconds=_INSTALL_TIMEOUT_SECONDS):
        if (directory / _INSTALLED_MARKER_FILE_NAME).exists():
            return
        commands.run([sys.executable, "-m", "venv", "--clear", str(directory)])
        argv = [f"{directory}/bin/pip", "install", "--quiet", "--disable-pip-version-check", f"ray[default]=={release}"]
        result = commands.run_unchecked(argv, timeout=_INSTALL_TIMEOUT_SECONDS, environment=os.environ)
        if result.returncode != 0:
            shutil.rmtree(directory)
            raise LabError(
                f"Ray {release} cannot be installed: {result.stderr.strip()[-1000:]}",
                where="pip",
                fix=f"choose a release with a wheel for Python {platform.python_version()}, and check that pip works",
            )
        (directory / _INSTALLED_MARKER_FILE_NAME).touch()
