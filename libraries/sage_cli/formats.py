"""Defines and checks the format version number that is stored in saved files.

Files written by the first two releases of sage-cluster-lab have no version number.
"""

from __future__ import annotations

from collections.abc import Mapping

VERSION = "0.8.0"
"""The number of this release."""
FORMAT_VERSION = 3
CONFIG_FORMAT_VERSION = 4
"""The format of a new configuration file. Releases that read up to 3 would take its omitted keys to mean no token.

The other files keep their format, so that a running supervisor of such a release goes on with its repairs.
"""
FORMAT_VERSION_KEY = "format_version"
FORMAT_VERSION_ENTRY: Mapping[str, int] = {FORMAT_VERSION_KEY: FORMAT_VERSION}
"""The version entry to merge into every stored file."""
UPGRADE_ADVICE = "upgrade sage-cluster-lab; the file was left as it is"


def describe_unsupported_format(content: object, newest: int = FORMAT_VERSION) -> str:
    """Return an error message if a file's format is too new for this version of sage-cluster-lab.

    Return an empty string if the format is supported.
    """
    version = content.get(FORMAT_VERSION_KEY) if isinstance(content, Mapping) else None
    if isinstance(version, int) and version > newest:
        return f"a newer release wrote it: its format is {version}, and this release reads up to {newest}"
    return ""
