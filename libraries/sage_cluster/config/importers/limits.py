"""Size limits for imported files. The limits apply after host ranges and variables have been expanded."""

from __future__ import annotations

from sage_cluster.errors import ConfigError

MAX_HOSTS = 10_000
MAX_INVENTORY_VALUES = 1_000_000
MAX_VALUE_LENGTH = 1024
"""The maximum length of a host, port, user or path, in characters."""


def check_limit(file_name: str, count: int, limit: int, unit: str) -> None:
    """Raise ConfigError if ``count`` exceeds ``limit``, reporting that the file is too large to import."""
    if count > limit:
        raise ConfigError(
            f"is too large to import: it has more than {limit} {unit}",
            where=file_name,
            fix="import a copy that has only this cluster's machines and settings",
        )
