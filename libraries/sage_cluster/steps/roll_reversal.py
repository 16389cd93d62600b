"""Gives the workers of a failed rolling restart the release and the settings that they had before it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from sage_cluster.config.definition import SECTIONS_AFFECTING_WORKERS, WORKER_ENTRY_SECTION, SettingKey
from sage_cluster.context import ClusterContext
from sage_cluster.provisioning.releases import ReleaseTracker


class RollReversal:
    """The workers' releases and settings before a roll. Create it before the first worker is restarted."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._releases = ReleaseTracker(context, context.config.load())
        self._running, self._settings = self._releases.record.running, self._read_settings()

    def select_changed(self, restarted_names: Sequence[str]) -> list[str]:
        """Return those of the restarted workers that got another release or other settings."""
        keys, running = self._find_changed_settings(), self._releases.record.running
        return [
            name
            for name in restarted_names
            if not running.get(name).matches(self._running.get(name))
            or any(key[0] != WORKER_ENTRY_SECTION or key[1] == name for key in keys)
        ]

    def record_attempted_settings(self, names: Collection[str]) -> None:
        """Count the settings with which these workers failed to start as changed. Only a start records them."""
        self._context.coordinator.record_applied_edits(
            lambda key: key[0] in SECTIONS_AFFECTING_WORKERS or (key[0] == WORKER_ENTRY_SECTION and key[1] in names)
        )

    @contextmanager
    def former_settings(self) -> Iterator[None]:
        """Record the former settings again. After the block, the file's values are pending edits once more."""
        changed = self._find_changed_settings()
        self._context.coordinator.update_shared_config(changed)
        try:
            yield
        finally:
            self._context.config.mark_edited(changed)

    def restore_release(self, name: str, still_changed_names: Sequence[str]) -> None:
        """Record the former release of a worker. It must be stopped, or its raylet's release would be adopted again."""
        now = self._releases.record.running
        running = self._running.assign({other: now.get(other) for other in still_changed_names if other != name})
        self._releases.update(lambda record: replace(record, running=running))

    def _find_changed_settings(self) -> dict[SettingKey, Any]:
        return {
            key: self._settings.get(key)
            for key, value in self._read_settings().items()
            if value != self._settings.get(key)
            # Without its entry, a new worker would be no member.
            and (key[0] in SECTIONS_AFFECTING_WORKERS or (key[0] == WORKER_ENTRY_SECTION and self._settings.get(key)))
        }

    def _read_settings(self) -> dict[SettingKey, Any]:
        return {key: entry.value for key, entry in self._context.config.compare().recorded_settings.items()}
