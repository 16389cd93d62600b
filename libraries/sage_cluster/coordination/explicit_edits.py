"""Gives `config set` and `config unset` precedence over the settings that are stored on the cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from sage_cluster.config.definition import JOB_SECTION, SettingKey
from sage_cluster.config_manager import ConfigManager
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.errors import ConfigError


@contextmanager
def track_explicit_edits(config_manager: ConfigManager, dotted_key: str) -> Iterator[list[SettingKey]]:
    """Make the configuration edits in a ``with`` block override the values recorded on the cluster.

    This applies to every key that the block changes in the local file. It also applies to ``dotted_key``, even if its
    value stays the same. Yields a list that is filled with the affected keys when the block ends.
    """
    shared_config = SharedConfig(config_manager)
    key_in_shared_config = dotted_key.replace("work.jobs.", f"{JOB_SECTION}.", 1)
    old_file_settings = None
    with suppress(ConfigError):  # the edit may repair the file
        old_file_settings = shared_config.compare().file_settings
    edited_keys: list[SettingKey] = []
    yield edited_keys
    if old_file_settings is not None:
        comparison = shared_config.compare()
        all_settings = old_file_settings | comparison.file_settings | comparison.newer_cluster_settings
        edited_keys += [
            key
            for key in all_settings
            if old_file_settings.get(key) != comparison.file_settings.get(key) or ".".join(key) == key_in_shared_config
        ]
        shared_config.record_explicit_edits(edited_keys)
