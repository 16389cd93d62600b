"""Caches the stat signatures of verified files, so that unchanged files need not be hashed again.

A stat signature is a file's inode, size and modification time. Only the current release's cache is trusted, because
only that release is known to have been flushed to disk. A power cut can damage an unflushed file without changing its
signature.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path

SIGNATURES_FILE_NAME = "signatures.json"


def get_stat_signature(path: str, dir_fd: int | None = None) -> str:
    """Return a string with a file's inode, size and modification time, or "" if the file is missing.

    The ctime is left out, because it changes with each new hard link.
    """
    try:
        file_stat = os.lstat(path, dir_fd=dir_fd)
    except (FileNotFoundError, NotADirectoryError):
        return ""
    return f"{file_stat.st_ino} {file_stat.st_size} {file_stat.st_mtime_ns}"


class StatSignatures:
    """The stat signatures (inode, size and modification time) of a deployed release's files.

    ``files`` covers the installed files and is keyed by path. ``blobs`` covers the uploaded files and is keyed by
    digest. ``key`` identifies the manifest and the Python that the release was built for.
    """

    def __init__(self, key: str, files: dict[str, str], blobs: dict[str, str]) -> None:
        self.key = key
        self.files = files
        self.blobs = blobs

    @classmethod
    def read(cls, release_dir: Path) -> StatSignatures:
        """Load the file signatures saved in a release directory. The result is empty if they cannot be read."""
        try:
            return cls(**json.loads((release_dir / SIGNATURES_FILE_NAME).read_bytes()))
        except (OSError, ValueError, TypeError):
            return cls("", {}, {})

    def write(self, release_dir: Path) -> None:
        with suppress(OSError):  # Missing signatures only slow down the next deployment.
            (release_dir / SIGNATURES_FILE_NAME).write_text(json.dumps(vars(self)), encoding="utf-8")

    def all_files_match(self, release_dir: Path) -> bool:
        """Return whether all files in ``release_dir`` are unchanged since their signatures were recorded."""
        release_dir_fd = os.open(release_dir, os.O_RDONLY)
        try:
            return all(
                get_stat_signature(path, release_dir_fd) == saved_signature
                for path, saved_signature in self.files.items()
            )
        finally:
            os.close(release_dir_fd)
