"""Gives a release a path without the node's own number, which a pinned Serve application can name on every node."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import PINS_DIR_NAME, get_deploy_dir
from sage_cluster.on_node.errors import CannotError

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import PinLinkResponse, PinLinkSpec


def link_pinned_release(spec: PinLinkSpec) -> PinLinkResponse:
    """Link a pin's name to the directory ``spec["release"]``, and return its site directory. Raises CannotError."""
    directory = f"{os.path.realpath(get_deploy_dir(spec['sage_home']))}/{PINS_DIR_NAME}"
    link = f"{directory}/{spec['pin_name']}"
    try:
        if not os.path.isdir(f"{link}/site"):
            os.makedirs(directory, exist_ok=True)
            with suppress(FileNotFoundError):
                os.unlink(link)
            os.symlink(f"../releases/{spec['release']}", link)
    except OSError as error:
        raise CannotError(f"{link} cannot be made: {error.strerror}; make room there, then try again") from error
    return {"path": f"{link}/site"}
