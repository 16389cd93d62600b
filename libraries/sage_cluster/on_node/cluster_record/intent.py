"""The desired state of a cluster (its "intent"), such as which nodes should be running.

The state is a dict that is replicated on several machines. Each entry is ``[clock, step, value, author]``, where
``clock`` and ``step`` form a timestamp. When copies are merged, the newest entry for each key wins.

``clock`` is a hybrid logical clock: it follows the wall time, but always exceeds every timestamp seen so far. The
machines' clocks therefore need not be synchronised.
"""

from __future__ import annotations

import binascii
import json
import zlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    VersionedEntry = tuple[int, int, str, str]
    VersionedEntries = dict[str, VersionedEntry]

INTENT_RUN = "run"
INTENT_STOPPED = "stopped"
CLUSTER_STOP_KEY = "all nodes"
"""The key of the last stop of the whole cluster."""
EPOCH_KEY = "epoch"
"""The key of the record's creation time, which distinguishes a rebuilt cluster from an older one of the same name."""
NODE_KEY_PREFIX = "node "
NEW_HEAD_HOST_KEY = "moved to"
"""Key for the host that has replaced this cluster's head."""
FINISHED_JOB_KEY_PREFIX = "finished "
"""The key prefixes for a node's desired state and for a configured job that has succeeded."""
EMPTY_ENTRY = (0, 0, "", "")
MAX_UNPACKED_BYTES = 10_000_000


def merge_entries(*replicas: Mapping[str, VersionedEntry]) -> VersionedEntries:
    """Merge several copies of the cluster's desired state, keeping the latest entry for each key.

    A node's entry is dropped if the whole cluster was stopped after that entry was written.

    Each copy records its cluster's creation time, called the epoch. A copy with an older epoch comes from an earlier
    cluster of the same name. From such a copy, only the entries written since the newest epoch are merged.
    """
    latest_entries: VersionedEntries = {}
    latest_epoch = max((replica.get(EPOCH_KEY, EMPTY_ENTRY)[0] for replica in replicas), default=0)
    for replica in replicas:
        has_latest_epoch = replica.get(EPOCH_KEY, EMPTY_ENTRY)[0] == latest_epoch
        for key, entry in replica.items():
            if has_latest_epoch or entry[0] >= latest_epoch:
                latest_entries[key] = max(entry, latest_entries.get(key, EMPTY_ENTRY))
    cluster_stop_entry = latest_entries.get(CLUSTER_STOP_KEY, EMPTY_ENTRY)
    return {
        key: entry
        for key, entry in latest_entries.items()
        if not key.startswith(NODE_KEY_PREFIX) or entry > cluster_stop_entry
    }


def copy_with_epoch(entries: Mapping[str, VersionedEntry], epoch: int) -> VersionedEntries:
    """Return a copy of ``entries`` in which the cluster's creation time is set to ``epoch``.

    ``epoch`` is a logical timestamp. Entries that were written before that time are kept.
    """
    return {**entries, EPOCH_KEY: (epoch, 0, "", "")}


def get_node_entry(entries: Mapping[str, VersionedEntry], node_name: str) -> VersionedEntry:
    """Return the latest entry that says whether ``node_name`` should be running or stopped.

    Returns an empty entry with clock 0 if nothing is recorded.
    """
    return max(entries.get(f"{NODE_KEY_PREFIX}{node_name}", EMPTY_ENTRY), entries.get(CLUSTER_STOP_KEY, EMPTY_ENTRY))


def compute_entries_checksum(entries: Mapping[str, VersionedEntry]) -> str:
    """Return a checksum for detecting whether two copies of ``entries`` differ, or "" if there are no entries.

    The checksum covers only keys and timestamps, so it reveals nothing about the values.
    """
    keys_and_timestamps = sorted((key, *entry[:2]) for key, entry in entries.items())
    return f"{zlib.crc32(json.dumps(keys_and_timestamps).encode()):08x}" if entries else ""


def parse_entries(content: object) -> VersionedEntries:
    """Convert decoded JSON to a dict of ``(clock, step, value, author)`` tuples. Raises ValueError if malformed."""
    if not isinstance(content, dict):
        raise ValueError("it is not a mapping")  # noqa: TRY004 - the data is invalid, not the call
    for key, entry in content.items():
        has_valid_types = isinstance(entry, list) and [type(part) for part in entry] == [int, int, str, str]
        if not has_valid_types or not f"{key}{entry[2]}{entry[3]}".isprintable():  # Terminals display these strings.
            raise ValueError("it has a wrong entry")
    return {key: tuple(entry) for key, entry in content.items()}


def pack_entries(entries: Mapping[str, VersionedEntry]) -> str:
    """Encode ``entries`` as compressed JSON in base64.

    Compression lets the entries of a thousand nodes travel with every request.
    """
    return binascii.b2a_base64(zlib.compress(json.dumps(entries).encode()), newline=False).decode()


def unpack_entries(text: str) -> VersionedEntries:
    """Decode entries from compressed JSON in base64. Raises ValueError if the text is malformed."""
    try:
        return parse_entries(json.loads(zlib.decompressobj().decompress(binascii.a2b_base64(text), MAX_UNPACKED_BYTES)))
    except (zlib.error, RecursionError) as error:
        raise ValueError(str(error)) from error
