"""Finds the configuration file when none is named."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

DEFAULT_CONFIG_PATHS = ("~/.sage/config.yaml", "~/.sage/cluster.yaml")
"""The default locations of the configuration file, in order of preference.

If neither file exists, the first path is used. The second path is the default of newer SAGE releases.
"""


def find_default_path() -> str:
    """Return the first default location that exists, or else the first of all."""
    existing_paths = (path for path in DEFAULT_CONFIG_PATHS if os.path.exists(os.path.expanduser(path)))  # noqa: PTH110, PTH111 - these never raise
    return next(existing_paths, DEFAULT_CONFIG_PATHS[0])


def suggest_project_file(missing_path: Path) -> str:
    """Return advice to use SAGE's config/cluster.yaml, if it exists and the default file is the missing one.

    That file is never read unasked: it names commands to run, and the current directory may be a stranger's clone.
    """
    if str(missing_path) != os.path.abspath(os.path.expanduser(DEFAULT_CONFIG_PATHS[0])):  # noqa: PTH100, PTH111 - these never raise
        return ""
    try:
        cwd = Path.cwd()
        roots = [one for one in (cwd, *cwd.parents) if (one / ".git").exists() or (one / "pyproject.toml").exists()]
        files = [file for root in (*roots[:1], cwd) if (file := root / "config/cluster.yaml").is_file()]
    except OSError:
        return ""
    return f"to use SAGE's file, run 'sage-cluster --config {shlex.quote(str(files[0]))} ...'; or " if files else ""
