"""Pins a Serve application to one release, whichever release the raylets under its replicas run.

Serve keeps an application's pickled classes, and its replicas import everything else from their raylet's PYTHONPATH. A
pin puts one release first on the application's own PYTHONPATH. To Serve a new pin is a new version: it builds the
application again, and replaces the replicas a few at a time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.pins import BUILDER_MODULE, get_builder_directory

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any


def pin_application(application: dict[str, Any], paths: Sequence[str]) -> dict[str, Any]:
    """Return an application's config with the release at ``paths``, of which each node has one."""
    runtime_env = application.get("runtime_env") or {}
    if not paths or runtime_env.get("image_uri") or runtime_env.get("container"):  # it sees no release
        return application
    arguments = {
        "import_path": application["import_path"],
        "args": application.get("args") or {},
        "pin": [*paths],
        "python_path": _prepend_paths(runtime_env, paths)["env_vars"]["PYTHONPATH"],
    }
    pinned = {
        **application,
        "import_path": f"{BUILDER_MODULE}:build",
        "args": arguments,
        "runtime_env": _prepend_paths(runtime_env, [*paths, *map(get_builder_directory, paths)]),
    }
    if deployments := application.get("deployments"):
        pinned["deployments"] = [_pin_deployment(each, paths) for each in deployments]
    return pinned


def pin_serve_config(config: dict[str, Any], paths: Sequence[str]) -> dict[str, Any]:
    applications = [pin_application(each, paths) for each in config.get("applications", ())]
    return {**config, "applications": applications} if paths else config


def _pin_deployment(deployment: dict[str, Any], paths: Sequence[str]) -> dict[str, Any]:
    """Pin a deployment of the config whose own PYTHONPATH would replace that of its application."""
    options = deployment.get("ray_actor_options") or {}
    runtime_env = options.get("runtime_env") or {}
    if "PYTHONPATH" not in (runtime_env.get("env_vars") or {}):
        return deployment
    return {**deployment, "ray_actor_options": {**options, "runtime_env": _prepend_paths(runtime_env, paths)}}


def _prepend_paths(runtime_env: dict[str, Any], paths: Sequence[str]) -> dict[str, Any]:
    environ = runtime_env.get("env_vars") or {}
    python_path = ":".join([*paths, environ.get("PYTHONPATH", "${PYTHONPATH}")])  # Ray expands this on the node
    return {**runtime_env, "env_vars": {**environ, "PYTHONPATH": python_path}}
