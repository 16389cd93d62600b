"""Converts the controller's state files of earlier releases to today's format as they are read."""

from __future__ import annotations

import os
import re
import socket
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar, cast

from sage_cluster.on_node.protocol import LockHolder
from sage_cluster.operation import Kind
from sage_cluster.state.holder import MAX_PID, get_process_start_time

if TYPE_CHECKING:
    from sage_cluster.state.paths import StatePaths

HolderT = TypeVar("HolderT", bound=LockHolder)


def migrate_paths(config_path: Path, paths: StatePaths) -> StatePaths:
    """Return ``paths``, adapted to the state files that release 0.1.0 left for the configuration file.

    That release named the files after the configuration file's stem, and did not follow symbolic links.
    """
    unresolved = Path(os.path.realpath(config_path.parent), config_path.name)
    old_paths = paths.from_base_name(unresolved, unresolved.stem)
    has_same_stem_yaml_file = unresolved.suffix != ".yaml" and os.path.lexists(unresolved.with_suffix(".yaml"))
    if old_paths == paths or has_same_stem_yaml_file or not _has_journal(old_paths):
        return paths
    # A supervisor of that release may still hold its lock, so that cluster keeps using the old paths.
    return replace(paths, legacy_journal=old_paths.journal) if _has_journal(paths) else old_paths


def migrate_event_name(name: str) -> str:
    """Return today's name of a journal event."""
    return "interrupted" if name == "torn" else name


def migrate_holder(holder: HolderT) -> HolderT:
    """Return the holder of a lock or lease with its operation's kind. Releases before 0.3.0 recorded only a label."""
    label = holder["operation"]
    kind = Kind.REPAIR if label.startswith("repair ") else Kind.OTHER
    return cast(HolderT, {"kind": Kind.SERVICE if label == "supervise as a service" else kind, **holder})


def parse_pid_only_lock(text: str, lock_file_stat: os.stat_result) -> LockHolder | None:
    """Return the holder of a supervisor's lock of release 0.1.0, which contains only a pid, or None for other text.

    An unrelated process may have the same pid by now, so the holder counts as alive only if /proc shows that the
    process holds the file lock.
    """
    if not re.fullmatch(r"[0-9]{1,7} *", text) or not 0 < (pid := int(text)) <= MAX_PID:
        return None
    process_start_ticks = get_process_start_time(pid)
    return {
        "operation": "supervise",
        "pid": pid,
        "start": process_start_ticks if process_start_ticks and _holds_lock(pid, lock_file_stat) else -1,
        "host": socket.gethostname(),
        "since": datetime.fromtimestamp(lock_file_stat.st_mtime, UTC).isoformat(timespec="milliseconds"),
    }


def _has_journal(paths: StatePaths) -> bool:
    return os.path.lexists(paths.journal) or os.path.lexists(paths.rotated_journal)


def _holds_lock(pid: int, lock_file_stat: os.stat_result) -> bool:
    with suppress(OSError):
        for descriptor_link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):  # the descriptor may have been closed in the meantime
                fdinfo_path = Path(f"/proc/{pid}/fdinfo/{descriptor_link.name}")
                if os.path.samestat(descriptor_link.stat(), lock_file_stat) and " WRITE " in fdinfo_path.read_text(
                    encoding="utf-8"
                ):
                    return True
    return False
