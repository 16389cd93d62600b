"""A Ray hook that removes the package requirements from the runtime environment passed to ``ray.init``."""

from __future__ import annotations

from typing import Any


def without_packages(runtime_env: dict[str, Any] | None) -> dict[str, Any]:
    """Return a runtime environment without its ``pip`` and ``uv`` entries.

    Ray must not try to install these packages: they are already installed, and the nodes cannot reach a package index.
    """
    return {key: value for key, value in (runtime_env or {}).items() if key not in {"pip", "uv"}}
