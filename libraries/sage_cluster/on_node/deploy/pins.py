"""Gives a release a path without the node's own number, which a pinned Serve application can name on every node."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import PINS_DIR_NAME, get_deploy_dir
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import PinLinkResponse, PinLinkSpec

BUILDER_DIR_NAME, BUILDER_MODULE = "builder", "sage_pinned_application"
BUILDER_SOURCE = """
import pkgutil

from ray.dag.py_obj_scanner import _PyObjScanner
from ray.serve import Application
from ray.serve._private.api import call_user_app_builder_with_args_if_necessary


def build(arguments):
    root = pkgutil.resolve_name(arguments["import_path"])
    root = call_user_app_builder_with_args_if_necessary(root, arguments["args"])
    pending, seen = [root, getattr(root, "_ingress_request_router", None)], {id(None)}
    while pending:
        if id(application := pending.pop()) not in seen:
            seen.add(id(application))
            deployment = application._bound_deployment = pin(application._bound_deployment, arguments)
            scanner = _PyObjScanner(source_type=Application)
            pending += scanner.find_nodes((deployment.init_args, deployment.init_kwargs))
            scanner.clear()
    return root


def pin(deployment, arguments):
    options = deployment.ray_actor_options or {}
    runtime_env = options.get("runtime_env") or {}
    if "runtime_env" not in options or runtime_env.get("image_uri") or runtime_env.get("container"):
        return deployment
    environ = runtime_env.get("env_vars") or {}
    own = environ.get("PYTHONPATH")
    environ = {**environ, "PYTHONPATH": ":".join([*arguments["pin"], own]) if own else arguments["python_path"]}
    return deployment.options(ray_actor_options={**options, "runtime_env": {**runtime_env, "env_vars": environ}})
"""
"""Builds a user's application, and pins each deployment that has a runtime environment of its own in its code.

Serve gives such a deployment none of the application's variables. It would if the config listed the deployment, but
only the build knows a release's deployments.
"""


def get_builder_directory(pin_path: str) -> str:
    """Return the directory of the builder's module on the node that has a pinned release at ``pin_path``."""
    return os.path.normpath(f"{pin_path}/../../../{BUILDER_DIR_NAME}")


@runs_in("image")
def link_pinned_release(spec: PinLinkSpec) -> PinLinkResponse:
    """Link a pin's name to the directory ``spec["release"]``, and return its site directory. Raises CannotError."""
    directory = f"{os.path.realpath(get_deploy_dir(spec['sage_home']))}/{PINS_DIR_NAME}"
    link = f"{directory}/{spec['pin_name']}"
    try:
        if not os.path.isdir(f"{link}/site"):
            os.makedirs(directory, exist_ok=True)
            with suppress(FileNotFoundError):
                os.unlink(link)
            os.symlink(f"../releases/{spec['release']}", link)
        _write_builder(Path(get_builder_directory(f"{link}/site"), f"{BUILDER_MODULE}.py"))
    except OSError as error:
        raise CannotError(f"{link} cannot be made: {error.strerror}; make room there, then try again") from error
    return {"path": f"{link}/site"}


def _write_builder(path: Path) -> None:
    if not path.exists() or path.read_text() != BUILDER_SOURCE:
        path.parent.mkdir(exist_ok=True)
        temporary = path.with_suffix(f".{os.getpid()}")  # Serve may be importing the module
        temporary.write_text(BUILDER_SOURCE)
        temporary.replace(path)
