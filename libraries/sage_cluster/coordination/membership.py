"""Tracks which nodes should be running.

A node is "wanted" if an operator has started it and has not stopped or removed it. The supervisor repairs only wanted
nodes.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

from sage_cluster.errors import ConfigError, RefusedError
from sage_cluster.state.json_file import JsonFile
from sage_cluster.state.paths import StatePaths
from sage_cluster.state.writing import write_text_atomically

TRIAL_WRITE_BYTES = 128 * 1024
"""The room that a start needs beside the configuration, for the state files and their temporary copies."""


class NodeStartRecord(NamedTuple):
    """The pid of the process that last started a node, and the time of that start in monotonic seconds."""

    pid: int
    start_time: float


StartRecordsByNode = dict[str, NodeStartRecord]


class Membership:
    """The set of nodes that should be running, stored in a file next to the configuration.

    Concurrent changes are safe. A missing or unreadable file counts as an empty set, so the supervisor repairs no node
    until an operator starts it again. Stopping nodes works without the file.
    """

    def __init__(self, config_path: Path) -> None:
        path = StatePaths.for_config(config_path).wanted
        self._file: JsonFile[StartRecordsByNode] = JsonFile(
            path, _parse_start_records, {}, "nothing is repaired until a start"
        )

    def read_wanted_nodes(self) -> frozenset[str]:
        """Return the names of the nodes that should be running. The set is empty before the first start."""
        return frozenset(self.read_last_starts())

    def read_last_starts(self) -> StartRecordsByNode:
        """Return the latest `NodeStartRecord` of each node that should be running, keyed by node name."""
        return self._file.read()

    def check_can_record_starts(self) -> None:
        """Try a write, before nodes are stopped in order to start them again. Raises RefusedError.

        The caller must hold the cluster's lock.
        """
        trial_path = self._file.path.with_name(f"{self._file.path.name}.trial")
        try:
            write_text_atomically(trial_path, " " * TRIAL_WRITE_BYTES, private=True, durable=False)
        except ConfigError as error:
            raise RefusedError(
                f"{error.what}; a start could not be recorded, so nothing was stopped",
                where=str(trial_path.parent),
                fix=error.fix,
            ) from error
        trial_path.unlink(missing_ok=True)

    def mark_wanted(self, names: Iterable[str]) -> None:
        """Record that the named nodes should be running. Raises ConfigError if the state file cannot be written."""
        new_start_records = dict.fromkeys(names, NodeStartRecord(os.getpid(), time.monotonic()))
        self._file.update(lambda old_starts: {**old_starts, **new_start_records})

    def mark_unwanted(self, names: Iterable[str]) -> None:
        """Record that the named nodes should be stopped. Raises ConfigError if the state file cannot be written."""
        removed_names = set(names)
        self._file.update(
            lambda old_starts: {name: start for name, start in old_starts.items() if name not in removed_names}
        )

    def record_remote_starts_and_stops(
        self, started_names: Iterable[str], was_stopped_remotely: Callable[[str], bool]
    ) -> None:
        """Record the node starts and stops that another operator has made.

        Raises ConfigError if the state file cannot be written.
        """
        new_start_records = dict.fromkeys(started_names, NodeStartRecord(0, time.monotonic()))
        self._file.update(
            lambda old_starts: (
                {name: start for name, start in old_starts.items() if not was_stopped_remotely(name)}
                | new_start_records
            )
        )

    def mark_all_unwanted(self) -> None:
        """Record that all nodes should be stopped. This works even on a full disk. Raises ConfigError."""
        self._file.update(lambda _: {})


def _parse_start_records(content: Any) -> StartRecordsByNode:  # noqa: ANN401 - whatever a file says
    try:
        return {name: NodeStartRecord(int(pid), float(start_time)) for name, (pid, start_time) in content.items()}
    except (AttributeError, TypeError, ValueError, OverflowError) as error:
        raise ValueError("it does not list the wanted nodes") from error
