"""A Ray hook that adapts a driver to the lab when it calls ``ray.init``."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable
from functools import cache, wraps
from types import ModuleType
from typing import Any

SECRET_MARKER = "[secret]"  # noqa: S105 - it stands in for one
BURST_SECONDS = 0.01
"""Kills that follow each other this closely, as in a loop over a pool, share one wait."""


def without_packages(runtime_env: dict[str, Any] | None) -> dict[str, Any]:
    """Return a runtime environment without its ``pip`` and ``uv`` entries.

    Ray must not try to install these packages: they are already installed, and the nodes cannot reach a package index.
    """
    _separate_raylet_messages()
    if seconds := float(os.environ.get("_SAGE_TASK_REPORT_SECONDS", "0")):
        _let_actors_report(seconds)
    return _protect_secrets({key: value for key, value in (runtime_env or {}).items() if key not in {"pip", "uv"}})


def _protect_secrets(runtime_env: dict[str, Any]) -> dict[str, Any]:
    """Let the script deliver the secrets, even if the driver passes them on in ``env_vars`` or names its own Python."""
    script, job_config = os.environ.get("SAGE_SECRETS_SCRIPT"), os.environ.get("RAY_JOB_CONFIG_JSON_ENV_VAR")
    if not script or not job_config:
        return runtime_env
    variables = dict(runtime_env.get("env_vars") or {})
    for name, value in json.loads(job_config)["runtime_env"]["env_vars"].items():
        if value == SECRET_MARKER and variables.get(name) == os.environ.get(name):
            variables[name] = SECRET_MARKER
    if (python := runtime_env.get("py_executable")) and script not in python:
        runtime_env = {**runtime_env, "py_executable": f"bash {script} {python}"}
    return {**runtime_env, "env_vars": variables}


@cache
def _let_actors_report(seconds: float) -> None:
    """Make the driver wait for the next report of calls before it kills an actor, disconnects or ends abruptly.

    Only the caller of a call reports its end to the GCS. It does so on a timer, and a killed process drops the rest.
    Ray can neither force that report nor tell whether one is due, so there is no condition to wait for.
    """
    worker: Any = sys.modules["ray._private.worker"]
    last_end, driver_pid = -seconds, os.getpid()

    def delay(end_actors: Callable[..., object]) -> Callable[..., object]:
        @wraps(end_actors)  # a task that refers to it is then pickled with Ray's own function
        def delayed(*arguments: object, **options: object) -> object:
            nonlocal last_end
            if os.getpid() == driver_pid and time.monotonic() - last_end > BURST_SECONDS:
                time.sleep(seconds)
            try:
                return end_actors(*arguments, **options)
            finally:
                last_end = time.monotonic()

        return delayed

    abrupt_ends = (os._exit, os.execv, os.execve)  # these skip Ray's exit handler
    _replace_in_all_modules({id(end): delay(end) for end in (worker.kill, worker.disconnect, *abrupt_ends)})


def _replace_in_all_modules(replacement_by_id: dict[int, Callable[..., object]]) -> None:
    """Replace functions under every global name, since a job may have run ``from os import _exit`` already."""
    for module in list(sys.modules.values()):
        if issubclass(type(module), ModuleType):
            names = object.__getattribute__(module, "__dict__")  # vars() would load a lazy module
            for name, value in list(names.items()):
                if id(value) in replacement_by_id:
                    names[name] = replacement_by_id[id(value)]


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
