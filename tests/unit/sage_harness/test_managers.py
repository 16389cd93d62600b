"""Which managers the suites judge, and what is said when they lack something."""

from __future__ import annotations

import sys
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

import sage_cluster
from sage_cluster import ClusterManager, ConfigManager
from sage_harness.managers.choice import (
    DEFAULT_MANAGER_MODULE,
    REQUIRED_CLUSTER_METHODS,
    REQUIRED_CONFIG_MANAGER_ATTRS,
    REQUIRED_METHODS_BY_SUBMANAGER,
    create_cluster_manager,
    create_config_manager,
)
from sage_harness.managers.definition import ManagersError

PAGE = Path(__file__).parents[3] / "docs" / "commands.md"


def report(node: str, state: str) -> None:
    """Nobody asks."""


@pytest.fixture
def other(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    module = ModuleType("other_managers")
    monkeypatch.setitem(sys.modules, "other_managers", module)
    monkeypatch.setenv("SAGE_MANAGERS", "other_managers")
    return module


def test_without_a_name_they_are_our_own(tmp_path: Path) -> None:
    assert isinstance(create_config_manager(tmp_path / "config.yaml"), ConfigManager)
    assert isinstance(create_cluster_manager(tmp_path / "config.yaml", report), ClusterManager)


def test_another_implementation_is_used(other: ModuleType, tmp_path: Path) -> None:
    class Mine(sage_cluster.ClusterManager):
        pass

    vars(other).update(ClusterManager=Mine, ConfigManager=sage_cluster.ConfigManager)
    assert isinstance(create_cluster_manager(tmp_path / "config.yaml", report), Mine)


def test_a_module_that_is_not_there_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("SAGE_MANAGERS", "not_there")
    with pytest.raises(ManagersError, match=r"the managers not_there cannot be imported: .*--pythonpath"):
        create_config_manager(tmp_path / "config.yaml")


def test_a_class_that_is_not_there_is_named(other: ModuleType, tmp_path: Path) -> None:
    with pytest.raises(ManagersError, match="the module other_managers has no class ConfigManager"):
        create_config_manager(tmp_path / "config.yaml")


def test_all_calls_that_are_not_there_are_named(other: ModuleType, tmp_path: Path) -> None:
    def made(*_: Any, **__: Any) -> SimpleNamespace:
        parts = {
            part: SimpleNamespace(**dict.fromkeys(calls)) for part, calls in REQUIRED_METHODS_BY_SUBMANAGER.items()
        }
        del parts["workers"].simulate_failure
        return SimpleNamespace(**dict.fromkeys(REQUIRED_CLUSTER_METHODS), **parts)

    vars(other).update(ClusterManager=made, ConfigManager=sage_cluster.ConfigManager)
    with pytest.raises(ManagersError, match=r"other_managers: its ClusterManager\.workers has no simulate_failure"):
        create_cluster_manager(tmp_path / "config.yaml", report)
    vars(other).update(ConfigManager=lambda _: SimpleNamespace(path=None, get=None))
    with pytest.raises(ManagersError, match="its ConfigManager has no set, get_workers_ssh_hosts, add_worker_ssh_host"):
        create_config_manager(tmp_path / "config.yaml")


def test_the_page_names_every_call() -> None:
    page = PAGE.read_text(encoding="utf-8")
    calls = [
        *REQUIRED_CONFIG_MANAGER_ATTRS,
        *REQUIRED_CLUSTER_METHODS,
        *(f"{part}.{call}" for part, calls in REQUIRED_METHODS_BY_SUBMANAGER.items() for call in calls),
    ]
    assert not [call for call in calls if f"`{call}" not in page]
    assert DEFAULT_MANAGER_MODULE in page
