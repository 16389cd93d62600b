"""Marks edits by `config set` and `config unset` as deliberate, even if the file is outdated."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from sage_cluster.config.definition import JOB, Key
from sage_cluster.config_manager import ConfigManager
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.errors import ConfigError


@contextmanager
def explicit_edit(file: ConfigManager, dotted_key: str) -> Iterator[list[Key]]:
    """Make the named key, and values changed in the block, override the cluster's. Yields a list for their keys."""
    shared, name, before = SharedConfig(file), dotted_key.replace("work.jobs.", f"{JOB}.", 1), None
    with suppress(ConfigError):  # the edit may repair the file
        before = shared.compare().own
    keys: list[Key] = []
    yield keys
    if before is not None:
        now = shared.compare()
        known = before | now.own | now.outdated
        keys += [key for key in known if before.get(key) != now.own.get(key) or ".".join(key) == name]
        shared.note_edits(keys)
