"""Selects the cluster manager under test.

The manager can be sage_cluster, another module with the same API, or a YAML file that lists shell commands.
"""

from __future__ import annotations

import importlib
import os
from pathlib import Path
from typing import Any, cast

from robot.libraries.BuiltIn import BuiltIn, RobotNotRunningError

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.progress import ProgressCallback
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.managers.definition import ManagersError

DEFAULT_MANAGER_MODULE = "sage_cluster"
YAML_SUFFIXES = (".yaml", ".yml")
"""The file name suffixes that identify a cluster manager as a YAML file rather than a Python module."""
REQUIRED_CONFIG_MANAGER_ATTRS = (
    "path",
    "get",
    "set",
    "get_workers_ssh_hosts",
    "add_worker_ssh_host",
    "remove_worker_ssh_host",
)
REQUIRED_CLUSTER_METHODS = (
    "start_cluster",
    "stop_cluster",
    "restart_cluster",
    "scale_cluster",
    "status_cluster",
    "close",
)
REQUIRED_METHODS_BY_SUBMANAGER = {
    "head": ("start", "stop", "dashboard"),
    "workers": ("start_workers", "stop_workers", "restart_workers", "execute_remote_command", "simulate_failure"),
}


def get_selected_manager() -> str:
    """Return the module name or file path of the cluster manager under test.

    The Robot variable ``MANAGERS`` takes precedence over the environment variable ``SAGE_MANAGERS``. The default is
    sage_cluster.
    """
    try:
        robot_variable_value = BuiltIn().get_variable_value("${MANAGERS}")
    except RobotNotRunningError:
        robot_variable_value = None
    return str(robot_variable_value or os.environ.get("SAGE_MANAGERS") or DEFAULT_MANAGER_MODULE)


def require_own_managers(part: str) -> None:
    """Raise GapError before a step that tests a part of sage_cluster, unless those are the managers under test."""
    if (name := get_selected_manager()) != DEFAULT_MANAGER_MODULE:
        raise GapError(f"this step tests sage-cluster's {part}, and not the managers {name}", MANAGERS_GAP)


def create_config_manager(config_path: Path) -> ConfigManager:
    """Create the ConfigManager of the implementation under test.

    Raises ManagersError if the implementation lacks a required class or method, and GapError for a file of commands.
    """
    if get_selected_manager().endswith(YAML_SUFFIXES):
        raise GapError(
            f"the managers {Path(get_selected_manager()).stem} are commands, without a ConfigManager", MANAGERS_GAP
        )
    manager: ConfigManager = _import_manager_class("ConfigManager")(config_path)
    _require_methods(manager, "ConfigManager", REQUIRED_CONFIG_MANAGER_ATTRS)
    return manager


def create_cluster_manager(config_path: Path, report: ProgressCallback) -> ClusterManager:
    """Create the ClusterManager of the implementation under test.

    During an operation, ``report`` is called with a node's name and its new state. Raises ManagersError if the
    implementation lacks a required class or method.
    """
    if get_selected_manager().endswith(YAML_SUFFIXES):
        return cast(
            ClusterManager, CommandBasedManager(Path(get_selected_manager()), ConfigManager(config_path), report)
        )
    manager: ClusterManager = _import_manager_class("ClusterManager")(create_config_manager(config_path), report=report)
    _require_methods(manager, "ClusterManager", (*REQUIRED_CLUSTER_METHODS, *REQUIRED_METHODS_BY_SUBMANAGER))
    for submanager_name, method_names in REQUIRED_METHODS_BY_SUBMANAGER.items():
        _require_methods(getattr(manager, submanager_name), f"ClusterManager.{submanager_name}", method_names)
    return manager


def _import_manager_class(name: str) -> Any:  # noqa: ANN401 - a third-party class; the callers check its methods
    try:
        module = importlib.import_module(get_selected_manager())
    except ImportError as error:
        raise ManagersError(
            f"the managers {get_selected_manager()} cannot be imported: {error}; add --pythonpath DIRECTORY"
        ) from error
    if not hasattr(module, name):
        raise ManagersError(f"the module {module.__name__} has no class {name}; see docs/commands.md#a-python-module")
    return getattr(module, name)


def _require_methods(manager: object, class_name: str, method_names: tuple[str, ...]) -> None:
    missing_methods = [method_name for method_name in method_names if not hasattr(manager, method_name)]
    if missing_methods:
        raise ManagersError(
            f"{get_selected_manager()}: its {class_name} has no {', '.join(missing_methods)}; see "
            "docs/commands.md#a-python-module"
        )
