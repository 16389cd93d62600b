"""A Ray hook that adapts a driver to the lab when it calls ``ray.init``."""

from __future__ import annotations

import sys
from typing import Any


def without_packages(runtime_env: dict[str, Any] | None) -> dict[str, Any]:
    """Return a runtime environment without its ``pip`` and ``uv`` entries.

    Ray must not try to install these packages: they are already installed, and the nodes cannot reach a package index.
    """
    _separate_raylet_messages()
    return {key: value for key, value in (runtime_env or {}).items() if key not in {"pip", "uv"}}


def _separate_raylet_messages() -> None:
    """Make the driver print the raylets' messages to standard error, with Ray's prefix on every line.

    Ray prints them to standard output and marks only their first line, so the rest looks like the job's own output.
    """
    worker: Any = sys.modules.get("ray._private.worker")
    if not (print_logs := getattr(worker, "print_worker_logs", None)):
        return

    def print_separately(data: dict[str, Any], stream: object, *arguments: object, **options: object) -> None:
        if data.get("pid") == "raylet":
            data, stream = {**data, "lines": "\n".join(data["lines"]).splitlines()}, sys.stderr
        print_logs(data, stream, *arguments, **options)

    worker.print_worker_logs = print_separately
