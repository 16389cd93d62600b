"""Builds the environment variables that let Ray import the project that is deployed on this node."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError

if TYPE_CHECKING:
    from collections.abc import Mapping

DEPLOY_DIR_NAME = "deploy"
CURRENT_LINK_NAME = "current"
PINS_DIR_NAME = "pins"
MANIFEST_FILE_NAME = "manifest.json"
PREVIOUS_RELEASE_FILE_NAME = "before"
"""File in each release that names its predecessor, skipping releases that differ only in configuration."""


def get_deploy_dir(sage_home: str) -> str:
    return os.path.join(os.path.expanduser(sage_home), DEPLOY_DIR_NAME)


def build_release_environ(sage_home: str, environ: Mapping[str, str], release: str | None = None) -> dict[str, str]:
    """Return ``PYTHONPATH`` and ``PATH`` with the directories of the deployed release prepended.

    Returns an empty dict if nothing is deployed. The paths use the release's real directory instead of the ``current``
    symlink, so that a later deployment does not affect a running Ray.

    ``release`` names the directory to use instead of the current one, or is "" for none. Raises StartError.
    """
    link = f"releases/{release}" if release else CURRENT_LINK_NAME
    release_dir = os.path.realpath(f"{get_deploy_dir(sage_home)}/{link}")
    if not sage_home or release == "" or not os.path.isdir(f"{release_dir}/site"):
        if release:
            raise StartError(f"the files of the release {release} are missing; deploy again")
        return {}
    return {
        name: ":".join(filter(None, (f"{release_dir}/{directory}", environ.get(name))))
        for name, directory in (("PYTHONPATH", "site"), ("PATH", "bin"))
    }
