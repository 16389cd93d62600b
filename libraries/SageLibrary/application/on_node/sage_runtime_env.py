"""Ray's hook for the runtime environment that an application gives to ``ray.init``."""

from __future__ import annotations

from typing import Any


def without_packages(runtime_env: dict[str, Any] | None) -> dict[str, Any]:
    """Remove the packages: the nodes have no package index, and the controller has installed them."""
    return {key: value for key, value in (runtime_env or {}).items() if key not in {"pip", "uv"}}
