"""The version of the files that the product writes. Files of its first two releases have none."""

from __future__ import annotations

from collections.abc import Mapping

FORMAT_VERSION = 3
KEY = "format_version"
STAMP: Mapping[str, int] = {KEY: FORMAT_VERSION}
"""The version entry to merge into every stored file."""
UPGRADE = "upgrade sage-cluster-lab; the file was left as it is"


def newer_format(content: object) -> str:
    """An error message if a newer release wrote this content; otherwise empty."""
    version = content.get(KEY) if isinstance(content, Mapping) else None
    if isinstance(version, int) and version > FORMAT_VERSION:
        return f"a newer release wrote it: its format is {version}, and this release reads up to {FORMAT_VERSION}"
    return ""
