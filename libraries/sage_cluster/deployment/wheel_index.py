"""Stores an index file next to each cached wheel, so that the wheel is unpacked and verified only once.

Nodes still check the digest of every file that they receive.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

from sage_cli.atomic_file import replace_file
from sage_cluster.deployment.wheel import FileRange, PackageFile, Wheel, read_wheel

INDEX_FILE_SUFFIX = ".index-2.json"
"""The suffix of index files. Increase the number in it if the index format or the result of `read_wheel` changes."""


def read_cached_wheel(path: Path) -> Wheel:
    """Load a cached wheel's metadata from its index file.

    If the index is missing or stale, verify the wheel and write a new index. Raises DeploymentError.
    """
    index_path, stat_signature = path.with_suffix(INDEX_FILE_SUFFIX), None
    with suppress(OSError, ValueError, LookupError, TypeError):
        file_stat = path.stat()
        stat_signature = [file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns]
        index_data = json.loads(index_path.read_bytes())
        if index_data["signature"] == stat_signature:
            return _deserialize_wheel(path, index_data)
    wheel = read_wheel(path)
    with suppress(OSError):  # a full or read-only cache only costs time
        index_text = json.dumps({**_serialize_wheel(wheel), "signature": stat_signature})
        replace_file(index_path, index_text.encode(), durable=False)  # a damaged index is written again
    return wheel


def _serialize_wheel(wheel: Wheel) -> dict[str, Any]:
    members = []
    for file in wheel.members:
        offset = cast(FileRange, file.iter_chunks).offset
        members.append(
            (file.path, file.digest, file.size, file.executable, file.transfer_size, file.is_deflated, offset)
        )
    return {**vars(wheel), "path": wheel.path.name, "members": members}


def _deserialize_wheel(path: Path, index_data: dict[str, Any]) -> Wheel:
    wheel_path = str(path)
    members = tuple(
        PackageFile(
            name, digest, size, executable, transfer_size, is_deflated, FileRange(wheel_path, offset, transfer_size)
        )
        for name, digest, size, executable, transfer_size, is_deflated, offset in index_data["members"]
    )
    requires, imports, entry_points = (tuple(index_data[key]) for key in ("requires", "imports", "entry_points"))
    return Wheel(
        path, index_data["name"], index_data["version"], requires, members, imports, entry_points, index_data["scripts"]
    )
