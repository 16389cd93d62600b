"""A three-way comparison that decides whether a local setting was deliberately edited or is merely outdated."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pydantic import TypeAdapter

from sage_cluster.config.definition import SettingKey
from sage_cluster.coordination.intent import Intent, VersionedEntry

MAX_SETTING_HISTORY_LENGTH = 50
"""The maximum number of earlier values that are remembered for each key."""
UNAPPLIED_INITIAL_SETTINGS_KEY: SettingKey = ("origin", "unapplied")
"""Key for the settings in the cluster's first configuration file that the first operation did not apply."""
_SETTING_KEY_ADAPTER = TypeAdapter(SettingKey)
_SETTING_KEY_SET_ADAPTER = TypeAdapter(set[SettingKey])
_VALUE_AND_HISTORY_ADAPTER = TypeAdapter(tuple[Any, list[str]])


def compute_value_digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:12]


ABSENT_VALUE_DIGEST = compute_value_digest(None)


@dataclass(frozen=True)
class RecordedSetting:
    """A setting recorded on the cluster.

    ``history`` lists the digests of the setting's past and current values, oldest first.
    """

    value: Any
    history: list[str]
    clock: int
    author: str

    def is_newer_than_file_value(self, file_digest: str, baseline_digest: str, file_mtime_ms: int) -> bool:
        """Return whether the cluster's value of this setting is newer than the local configuration file's value.

        ``file_digest`` is the digest of the setting's value in the file now. ``baseline_digest`` is the same digest
        from the last time that the file was compared with the cluster's settings. It is empty if they have never been
        compared.
        """
        if self.history[-1] in (file_digest, baseline_digest):
            return False
        if not baseline_digest:
            return file_digest in (ABSENT_VALUE_DIGEST, *self.history) or file_mtime_ms < self.clock
        baseline_index = max((index for index, value in enumerate(self.history) if value == baseline_digest), default=0)
        return file_digest in (baseline_digest, *self.history[baseline_index:])

    def is_possibly_removed_from_file(self, file_digest: str, baseline_digest: str, file_mtime_ms: int) -> bool:
        """Return whether the operator may have deliberately removed this setting from the local configuration file.

        All of these conditions must hold:

        - The file lacks the setting.
        - The file has never been compared with the cluster's settings.
        - The cluster has had the setting from the beginning.
        - The file was last saved no earlier than the setting was recorded.
        """
        return (
            not baseline_digest
            and file_digest == ABSENT_VALUE_DIGEST
            and ABSENT_VALUE_DIGEST not in self.history
            and file_mtime_ms >= self.clock
        )


def infer_removed_settings(
    initial_settings_record: RecordedSetting, recorded_keys: Collection[SettingKey], baseline: Intent
) -> dict[SettingKey, RecordedSetting]:
    """Find the settings that were dropped when the cluster was rebuilt from another configuration file.

    A cluster keeps every key that it has recorded, so a key can only disappear in a rebuild. A key counts as dropped if
    it is in ``baseline`` (the local file when last used) but not in ``recorded_keys`` (the cluster now). Each dropped
    key is returned as a setting with the value None.

    The keys in ``initial_settings_record`` do not count as dropped. They are in the file from which the cluster was
    rebuilt, but the first operation did not apply them.
    """
    removed_settings = {}
    with suppress(ValueError):  # a damaged entry
        retained_keys = _SETTING_KEY_SET_ADAPTER.validate_python(initial_settings_record.value).union(
            recorded_keys, [UNAPPLIED_INITIAL_SETTINGS_KEY]
        )
        for json_key in baseline.entries:
            if (key := _SETTING_KEY_ADAPTER.validate_json(json_key)) not in retained_keys:
                history = [baseline.value(json_key), ABSENT_VALUE_DIGEST]
                removed_settings[key] = RecordedSetting(
                    None, history, initial_settings_record.clock, initial_settings_record.author
                )
    return removed_settings


def encode_setting(value: object, earlier_digests: list[str]) -> str:
    """Encode a value and the digests of its earlier versions as JSON."""
    return json.dumps([value, earlier_digests[-MAX_SETTING_HISTORY_LENGTH:]])


def decode_settings(entries: Mapping[str, VersionedEntry]) -> dict[SettingKey, RecordedSetting]:
    """Decode cache entries into `RecordedSetting` objects, skipping entries that are malformed."""
    settings = {}
    for json_key, (timestamp, _, setting_json, author) in entries.items():
        with suppress(ValueError):
            key = _SETTING_KEY_ADAPTER.validate_json(json_key)
            (value, earlier_digests) = _VALUE_AND_HISTORY_ADAPTER.validate_json(setting_json)
            if len(key) > 1 and "".join(key).isprintable():
                settings[key] = RecordedSetting(
                    value, [*earlier_digests, compute_value_digest(value)], timestamp, author
                )
    return settings
