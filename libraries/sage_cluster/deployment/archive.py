"""Packs a working directory or a module as a zip file for Ray."""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import zipfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.file_selection import UploadOptions
from sage_cluster.deployment.source_tree import (
    SourceTree,
    make_upload_too_large_error,
    select_upload_files,
    summarize_omitted_paths,
)
from sage_cluster.errors import DeploymentError

MAX_ARCHIVE_BYTES = 100 * 1024**2
"""The largest request that Ray's dashboard accepts."""


@dataclass(frozen=True)
class Archive:
    """A zip file in memory. ``omission_summary`` has one line for each reason why files were omitted."""

    data: bytes
    omission_summary: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """A file name derived from the archive's content hash.

        Ray caches working directories by name, so the name must change whenever the content does.
        """
        return f"{hashlib.sha256(self.data).hexdigest()[:16]}.zip"


def pack_archive(
    source: Path, config: ConfigManager | None = None, excludes: Sequence[str] = (), *, is_module: bool = False
) -> Archive:
    """Zip a file or a directory. Secrets, caches and ignored files in a directory are omitted.

    ``excludes`` is the ``excludes`` list of a Ray runtime environment. If ``is_module`` is true, the directory
    itself becomes the top-level entry of the archive. Raises DeploymentError.
    """
    if not isinstance(excludes, list | tuple) or not all(isinstance(pattern, str) for pattern in excludes):
        raise DeploymentError(
            "'excludes' of the runtime environment is not a list of patterns",
            where=str(source),
            fix='write it like ["*.csv", "/tmp/"]',
        )
    buffer, member_prefix = io.BytesIO(), f"{Path(os.path.normpath(source.absolute())).name}/" if is_module else ""
    try:
        if source.is_file():
            tree = SourceTree(source.parent, (source.name,), ())
        else:
            tree = select_upload_files(
                source, UploadOptions(ray_excludes=excludes, include_data_files=True, config=config)
            )
        with zipfile.ZipFile(buffer, "w") as archive:
            for relative_path in tree.files:
                _add_file(archive, tree.root / relative_path, member_prefix + relative_path)
                if buffer.tell() > MAX_ARCHIVE_BYTES:
                    break
            # Add a marker file, because Ray strips the top-level directory if it is the archive's only entry.
            archive.writestr(zipfile.ZipInfo(".sage-working-dir"), b"")
    except (OSError, UnicodeError) as error:
        raise DeploymentError(
            f"the directory cannot be packed: {error}", where=str(source), fix="correct the path, or exclude that file"
        ) from error
    if buffer.tell() > MAX_ARCHIVE_BYTES:
        raise make_upload_too_large_error(tree.root, tree.files, f"{MAX_ARCHIVE_BYTES >> 20} MiB after compression")
    return Archive(buffer.getvalue(), summarize_omitted_paths(tree.omitted_paths))


def _add_file(archive: zipfile.ZipFile, path: Path, member_name: str) -> None:
    """Add a file to a zip archive. The timestamp is omitted, so that the archive is reproducible."""
    member = zipfile.ZipInfo(member_name)
    member.external_attr = (path.stat().st_mode & ~0o022) << 16
    member.compress_type = zipfile.ZIP_DEFLATED
    with path.open("rb") as source, archive.open(member, "w") as target:
        shutil.copyfileobj(source, target)
