"""The version of the files that the product writes. Files of its first two releases have none."""

from __future__ import annotations

from collections.abc import Mapping

FORMAT_VERSION = 3
KEY = "format_version"
STAMP: Mapping[str, int] = {KEY: FORMAT_VERSION}
"""To be merged into whatever is written."""
UPGRADE = "upgrade sage-cluster-lab; the file was left as it is"


def newer_format(content: object) -> str:
    """Why this release must not use what a file holds; empty unless a newer release wrote it."""
    version = content.get(KEY) if isinstance(content, Mapping) else None
    if isinstance(version, int) and version > FORMAT_VERSION:
        return f"a newer release wrote it: its format is {version}, and this release reads up to {FORMAT_VERSION}"
    return ""
