"""The directory and the ports with which a node's Ray was started. They hold until an operator stops the node."""

from __future__ import annotations

from pydantic import BaseModel

from sage_cluster.config import values

PLACE_KEY_PREFIX = "place of "
"""The prefix, followed by a role and a name, of a place's key in the cluster's record. A stop leaves an empty value."""


class Place(BaseModel, frozen=True):
    """``is_private`` says whether other users are kept out of ``temp_dir``. Only a head has ports."""

    temp_dir: values.TempDir
    is_private: bool = False
    head_port: values.Port | None = None
    dashboard_port: values.Port | None = None


def get_place_key(role: str, name: str) -> str:
    return f"{PLACE_KEY_PREFIX}{role} {name}"
