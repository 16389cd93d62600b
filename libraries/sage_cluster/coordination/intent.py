"""Represents the operators' decisions (the intent), such as which nodes should run, and caches them locally."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from sage_cluster.coordination.membership import Membership
from sage_cluster.errors import ConfigError, NewerFormatError
from sage_cluster.on_node.cluster_record.intent import (
    CLUSTER_STOP_KEY,
    EMPTY_ENTRY,
    EPOCH_KEY,
    INTENT_RUN,
    INTENT_STOPPED,
    NEW_HEAD_HOST_KEY,
    NODE_KEY_PREFIX,
    compute_entries_checksum,
    copy_with_epoch,
    get_node_entry,
    merge_entries,
    parse_entries,
)
from sage_cluster.state.json_file import JsonFile
from sage_cluster.state.paths import StatePaths
from sage_cluster.state.writing import get_file_version

VersionedEntry = tuple[int, int, str, str]
REPAIRS_PAUSED_KEY = "paused"
"""Key for the time at which repairs were paused."""
FORMER_HEAD_KEY_PREFIX = "former head "
"""Key prefix, followed by a host. The value is the SSH port of a replaced head that is not yet stopped."""
UNFINISHED_OPERATIONS_KEY = "unfinished"
"""Key for the list of operations that have not ended; see `sage_cluster.coordination.unfinished`."""
WORK_DIGEST_KEY = "work"
"""Key for the digest of the declared jobs and applications."""
SUPERVISOR_CONFIG_DIGEST_KEY = "service"
"""Key for the digest of the configuration of the supervisor on the head."""
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Intent:
    """A snapshot of the cluster's desired state, such as which nodes should run.

    Each key has a value, a version and an author. An empty value is equivalent to a missing key.
    """

    entries: Mapping[str, VersionedEntry] = field(default_factory=dict)

    def value(self, key: str) -> str:
        return self.entries.get(key, EMPTY_ENTRY)[2]

    def version(self, key: str) -> tuple[int, int]:
        return self.entries.get(key, EMPTY_ENTRY)[:2]

    def author(self, key: str) -> str:
        return self.entries.get(key, EMPTY_ENTRY)[3]

    def values_with_prefix(self, prefix: str) -> dict[str, str]:
        """Return the non-empty values whose keys start with ``prefix``, with the prefix removed from the keys."""
        return {
            key.removeprefix(prefix): entry[2]
            for key, entry in self.entries.items()
            if key.startswith(prefix) and entry[2]
        }

    def get_node_entry(self, node_name: str) -> VersionedEntry:
        return get_node_entry(self.entries, node_name)

    def is_marked_stopped(self, node_name: str) -> bool:
        return self.get_node_entry(node_name)[2] == INTENT_STOPPED

    @property
    def wanted_node_names(self) -> set[str]:
        return {node for node, value in self.values_with_prefix(NODE_KEY_PREFIX).items() if value == INTENT_RUN}

    def should_file_override_settings(self, file_mtime_ms: int) -> bool:
        """Return whether a new configuration file should replace the settings recorded on the cluster.

        The file replaces them if both of these conditions hold:

        - The file was saved after the cluster was stopped. ``file_mtime_ms`` is its modification time.
        - No settings have been recorded on the cluster since.
        """
        cluster_stop_timestamp = self.version(CLUSTER_STOP_KEY)[0]
        if (
            not 0 < cluster_stop_timestamp <= file_mtime_ms
            or self.value(NEW_HEAD_HOST_KEY)
            or self.value(UNFINISHED_OPERATIONS_KEY)
        ):
            return False
        # Release 0.2.0 records no settings when it starts a node. Such a start can be recognised because it leaves the
        # list of unfinished operations unchanged.
        unfinished_list_timestamp = self.version(UNFINISHED_OPERATIONS_KEY)[0]
        return all(
            self.get_node_entry(node)[0] > max(file_mtime_ms, unfinished_list_timestamp)
            for node in self.wanted_node_names
        )

    @cached_property
    def checksum(self) -> str:
        return compute_entries_checksum(self.entries)

    @property
    def latest_timestamp(self) -> int:
        return max((entry[0] for entry in self.entries.values()), default=0)


class SharedStateCache:
    """A local cache of a cluster's shared state, stored in a private file that several processes can use.

    The cache also holds entries that have not been sent to the cluster yet. If the file cannot be written, the entries
    are kept in memory.
    """

    def __init__(self, path: Path) -> None:
        self._file: JsonFile[dict[str, dict[str, VersionedEntry]]] = JsonFile(
            path, _parse_entries_by_cluster, {}, "the nodes' copies are used instead"
        )
        self._unsaved_entries: dict[str, dict[str, VersionedEntry]] = {}
        self._change_count = 0
        self._cached_reads: dict[str, tuple[object, Intent]] = {}
        self._lock = threading.Lock()

    def get_revision(self) -> object:
        """Return a value that changes whenever the cached entries change."""
        return get_file_version(self._file.path), self._change_count

    def read(self, head_host: str) -> Intent:
        """Return the cached entries of a cluster. ``head_host`` is the host name of its head."""
        current_revision, (last_read_revision, intent) = (
            self.get_revision(),
            self._cached_reads.get(head_host, (None, Intent())),
        )
        if current_revision != last_read_revision:  # cached, because an operation reads the entries for every node
            intent = Intent(
                merge_entries(self._file.read().get(head_host, {}), self._unsaved_entries.get(head_host, {}))
            )
            self._cached_reads[head_host] = current_revision, intent
        return intent

    def add(
        self,
        head_host: str,
        entries: Mapping[str, VersionedEntry],
        on_change: Callable[[Intent, Intent], None] = lambda *_: None,
    ) -> None:
        """Merge entries into the cache.

        If any entry is new, ``on_change`` is called with the old and the new contents while the cache is locked.
        """
        current_entries = self.read(head_host).entries
        if not entries or merge_entries(current_entries, entries) == current_entries:
            return

        def merge_into_cache(
            entries_by_cluster: dict[str, dict[str, VersionedEntry]],
        ) -> dict[str, dict[str, VersionedEntry]]:
            old_entries = merge_entries(entries_by_cluster.get(head_host, {}), self._unsaved_entries.get(head_host, {}))
            new_entries = merge_entries(old_entries, entries)
            on_change(Intent(old_entries), Intent(new_entries))
            return {**entries_by_cluster, head_host: new_entries}

        with self._lock:
            self._prepare_directory()
            try:
                self._file.update(merge_into_cache)
            except NewerFormatError:
                raise
            except ConfigError as error:
                log.debug("the intent is not saved: %s", error)
                self._unsaved_entries[head_host] = merge_entries(self._unsaved_entries.get(head_host, {}), entries)
            self._change_count += 1

    def store_creation_time_if_missing(self, head_host: str, timestamp: int) -> None:
        """Store the creation time of the cluster's shared state, unless it is already stored.

        The stored time is ``timestamp``, unless a cached entry is older. In that case, the oldest entry's timestamp is
        stored.
        """
        if EPOCH_KEY not in (entries := self.read(head_host).entries):
            oldest_timestamp = min((entry[0] for entry in entries.values() if entry[0]), default=timestamp)
            self.add(head_host, copy_with_epoch(entries, min(timestamp, oldest_timestamp)))

    def _prepare_directory(self) -> None:
        """Prepare the cache directory before a write. The default implementation does nothing."""


class SharedConfigCache(SharedStateCache):
    """The local cache of the cluster's shared configuration.

    The cache may contain secrets, so a .gitignore file excludes its directory from git and from Ray's uploads.
    """

    def __init__(self, config_path: Path) -> None:
        super().__init__(StatePaths.for_config(config_path).definition)

    def _prepare_directory(self) -> None:
        with suppress(OSError):  # .gitignore already exists, or the cache write will fail too
            self._file.path.parent.mkdir(mode=0o700, exist_ok=True)
            with self._file.path.with_name(".gitignore").open("x") as file:
                file.write("*\n")


class IntentCache(SharedStateCache):
    """The local cache of the operators' decisions, such as which nodes should run."""

    def __init__(self, config_path: Path) -> None:
        super().__init__(StatePaths.for_config(config_path).intent)
        self._membership = Membership(config_path)

    def merge_remote_entries(self, head_host: str, entries: Mapping[str, VersionedEntry]) -> None:
        """Merge entries received from the cluster, and update the local list of nodes that should be running."""
        self.add(head_host, entries, self._update_wanted_nodes)

    def _update_wanted_nodes(self, old_intent: Intent, new_intent: Intent) -> None:
        def has_entry_changed(node: str) -> bool:
            return new_intent.get_node_entry(node) != old_intent.get_node_entry(node)

        if any(
            key in (CLUSTER_STOP_KEY, EPOCH_KEY) or key.startswith(NODE_KEY_PREFIX)
            for key, _ in new_intent.entries.items() - old_intent.entries.items()
        ):
            wanted_node_names = new_intent.wanted_node_names
            self._membership.record_remote_starts_and_stops(
                filter(has_entry_changed, wanted_node_names),
                lambda node: has_entry_changed(node) and node not in wanted_node_names,
            )


def _parse_entries_by_cluster(content: Any) -> dict[str, dict[str, VersionedEntry]]:  # noqa: ANN401 - whatever a file says
    if not isinstance(content, dict):
        raise ValueError("it does not have the operators' intent")  # noqa: TRY004 - a wrong content
    return {cluster: parse_entries(entries) for cluster, entries in content.items()}
