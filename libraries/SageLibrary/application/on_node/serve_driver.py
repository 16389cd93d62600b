"""Deploys the Ray Serve config in SAGE_SERVE_CONFIG, and writes each change of its status as a line of JSON.

It shuts Serve down when the file ``enough`` appears beside it.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import sys
import time
from pathlib import Path
from typing import Any

POLL_SECONDS = 0.5
HERE = Path(__file__).absolute().parent


def status_of(serve: Any) -> dict[str, Any]:  # noqa: ANN401 - the module ray.serve
    """Each application with its state and message, and those of its deployments with their replicas by state."""

    def state(value: Any) -> str:  # noqa: ANN401 - one of Ray's enums, or text
        return str(getattr(value, "value", value))

    return {
        name: {
            "state": state(application.status),
            "message": application.message,
            "deployments": {
                name: {
                    "state": state(deployment.status),
                    "message": deployment.message,
                    "replicas": {state(key): count for key, count in deployment.replica_states.items() if count},
                }
                for name, deployment in application.deployments.items()
            },
        }
        for name, application in serve.status().applications.items()
    }


def main() -> None:
    config = HERE / "serve.json"
    config.write_text(os.environ.pop("SAGE_SERVE_CONFIG"), encoding="utf-8")
    del os.environ["RAY_JOB_CONFIG_JSON_ENV_VAR"]  # each application has its own runtime environment
    events = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # Ray prints the output of replicas here
    serve: Any = importlib.import_module("ray.serve")
    command_line: Any = importlib.import_module("ray.serve.scripts")
    command_line.cli(["run", "--non-blocking", str(config)], standalone_mode=False)
    written = None
    try:
        while not (HERE / "enough").exists():
            if (status := status_of(serve)) != written:
                with contextlib.suppress(OSError):  # on a full disk, the next round tries again
                    events.write(
                        json.dumps({"monotonic": time.monotonic(), "event": "status", "status": status}) + "\n"
                    )
                    written = status
            time.sleep(POLL_SECONDS)
    finally:
        serve.shutdown()
        sys.stderr.flush()


if __name__ == "__main__":
    main()
