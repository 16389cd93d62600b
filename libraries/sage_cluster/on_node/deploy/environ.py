"""Builds the environment variables that let Ray import the project that is deployed on this node."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

DEPLOY_DIR_NAME = "deploy"
CURRENT_LINK_NAME = "current"


def build_release_environ(sage_home: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Return ``PYTHONPATH`` and ``PATH`` with the directories of the deployed release prepended.

    Returns an empty dict if nothing is deployed. The paths use the release's real directory instead of the ``current``
    symlink, so that a later deployment does not affect a running Ray.
    """
    release_dir = (Path(sage_home).expanduser() / DEPLOY_DIR_NAME / CURRENT_LINK_NAME).resolve()
    if not sage_home or not (release_dir / "site").is_dir():
        return {}
    return {
        name: ":".join(filter(None, (str(release_dir / directory), environ.get(name))))
        for name, directory in (("PYTHONPATH", "site"), ("PATH", "bin"))
    }
