"""Precompile the host's Python packages to bytecode, for use by container nodes.

pip writes bytecode when it installs a package, but uv and Poetry do not. The nodes mount the environment read-only, so
they cannot write bytecode themselves. Every Ray process would then compile all of its imports again.
"""

from __future__ import annotations

import os
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path

from sage_lab.machine import commands
from sage_lab.progress import ProgressCallback

_MIN_BYTECODE_COVERAGE = 0.9
"""The fraction of Ray's modules that must have bytecode. It is below 1, because invalid files never get any."""
_COMPILE_TIMEOUT_SECONDS = 1800.0


def compile_packages_if_needed(report: ProgressCallback) -> None:
    """Write bytecode (``.pyc`` files) for all packages in the site-packages directory that contains Ray.

    Does nothing if Ray's modules already have bytecode, or if the directory is read-only.
    """
    ray_spec = find_spec("ray")
    if not ray_spec or not ray_spec.origin:
        return
    ray_directory = Path(ray_spec.origin).parent
    site_packages = ray_directory.parent
    if _has_bytecode(ray_directory) or not os.access(site_packages, os.W_OK):
        return
    report(f"compiling the packages in {site_packages}; this is needed only once")
    # Files that belong to root would keep the environment's owner from upgrading or deleting it.
    site_packages_stat = site_packages.stat()
    run_as_owner_prefix = [
        "setpriv",
        f"--reuid={site_packages_stat.st_uid}",
        f"--regid={site_packages_stat.st_gid}",
        "--keep-groups",
        "--pdeathsig=keep",
    ]
    argv = [sys.executable, "-I", "-m", "compileall", "-qq", str(site_packages)]
    # The exit status is ignored, because many packages contain templates that are not valid Python.
    commands.run_unchecked([*run_as_owner_prefix, *argv], timeout=_COMPILE_TIMEOUT_SECONDS)
    if not _has_bytecode(ray_directory):
        report(f"the packages could not be compiled, so Ray will start slowly. Run as root: {shlex.join(argv)}")


def _has_bytecode(package_directory: Path) -> bool:
    file_names = [name for _, _, names in os.walk(package_directory) for name in names]
    source_count = sum(name.endswith(".py") for name in file_names)
    bytecode_count = sum(name.endswith(f".{sys.implementation.cache_tag}.pyc") for name in file_names)
    return bytecode_count >= _MIN_BYTECODE_COVERAGE * source_count
