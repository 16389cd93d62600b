"""pytest fixtures that provide a lab, cluster managers and fault injection. See docs/python-api.md#pytest.

pytest loads this plugin in every run, even for unrelated projects. The rest of sage-cluster-lab is therefore imported
only when a fixture is used.
"""

from __future__ import annotations

import os
import time
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from sage_cluster import ClusterManager, ConfigManager, HeadManager, WorkerManager
    from sage_lab import Lab, Topology
    from sage_test.pytest_plugin.faults import FaultInjector

_LAB_STASH_KEY: pytest.StashKey[Lab] = pytest.StashKey()
_START_TIME_STASH_KEY: pytest.StashKey[float] = pytest.StashKey()


@pytest.fixture(scope="session")
def lab_name() -> str | None:
    """Return the name of the lab to use, or None for the default lab. Each pytest-xdist worker gets its own lab."""
    from sage_lab.state import default_name

    xdist_worker_id = os.environ.get("PYTEST_XDIST_WORKER")
    return f"{default_name()[:26]}-{xdist_worker_id}" if xdist_worker_id else None


@pytest.fixture(scope="session")
def lab_topology() -> Topology:
    """Return the topology of the lab to build.

    The environment variable SAGE_LAB_TOPOLOGY selects the topology. The default is a head, two workers, and a spare
    node named ``new-worker``.
    """
    from sage_harness.labs.lab_choice import choose_topology

    return choose_topology(workers=2)


@pytest.fixture(scope="session")
def lab(request: pytest.FixtureRequest, lab_topology: Topology, lab_name: str | None) -> Iterator[Lab]:
    """Provide the lab that is already running, or build one for this session. Faults are healed after each test."""
    from sage_test.pytest_plugin.session import open_session_lab

    with open_session_lab(
        lab_topology, lab_name, has_any_test_failed=lambda: bool(request.session.testsfailed)
    ) as session_lab:
        request.config.stash[_LAB_STASH_KEY] = session_lab
        yield session_lab


@pytest.fixture
def lab_network(lab: Lab) -> Iterator[None]:
    """Run the whole test inside the lab's network, so that it can reach the nodes by host name."""
    with lab.entered():
        yield


@pytest.fixture
def config_manager(lab: Lab) -> Iterator[ConfigManager]:
    """Provide the cluster's configuration.

    After the test, any workers that it added are stopped, and the configuration file is restored.
    """
    from sage_test.pytest_plugin.managers import preserve_configuration

    with preserve_configuration(lab) as manager:
        yield manager


@pytest.fixture
def cluster_manager(lab: Lab, config_manager: ConfigManager) -> Iterator[ClusterManager]:
    """Provide a ClusterManager for the lab. The cluster is not reset between tests."""
    from sage_test.pytest_plugin.managers import open_cluster_manager

    with open_cluster_manager(lab, config_manager) as manager:
        yield manager


@pytest.fixture
def head_manager(cluster_manager: ClusterManager) -> HeadManager:
    """Return the manager of the cluster's head node."""
    return cluster_manager.head


@pytest.fixture
def worker_manager(cluster_manager: ClusterManager) -> WorkerManager:
    """Return the manager of the cluster's worker nodes."""
    return cluster_manager.workers


@pytest.fixture
def running_cluster(lab: Lab, cluster_manager: ClusterManager) -> ClusterManager:
    """Start Ray on every node, and return the cluster manager."""
    from sage_test.pytest_plugin.managers import ONGOING_REPAIR_WAIT_SECONDS, assert_success

    assert_success(cluster_manager.start_cluster(wait=ONGOING_REPAIR_WAIT_SECONDS * lab.slowdown))
    return cluster_manager


@pytest.fixture
def stopped_cluster(lab: Lab, cluster_manager: ClusterManager) -> ClusterManager:
    """Stop Ray on every node, and return the cluster manager."""
    from sage_test.pytest_plugin.managers import ONGOING_REPAIR_WAIT_SECONDS, assert_success

    assert_success(cluster_manager.stop_cluster(wait=ONGOING_REPAIR_WAIT_SECONDS * lab.slowdown))
    return cluster_manager


@pytest.fixture
def faults(lab: Lab) -> FaultInjector:
    """Return an object that injects faults, for example with ``faults.inject("power cut", "worker-1")``."""
    from sage_test.pytest_plugin.faults import FaultInjector

    return FaultInjector(lab)


def pytest_configure(config: pytest.Config) -> None:
    """Under sudo, give the user the files that the session creates in the project."""
    if "SUDO_UID" in os.environ:
        from sage_cli.sudo import hand_back_at_exit, hand_back_own_files_at_exit, hand_back_project_at_exit

        hand_back_project_at_exit()
        hand_back_own_files_at_exit(config.rootpath)
        hand_back_at_exit(config.invocation_params.dir / os.environ.get("SAGE_RESULTS", "results"))


def pytest_runtest_call(item: pytest.Item) -> None:
    """Record the time at which the test starts."""
    item.stash[_START_TIME_STASH_KEY] = time.monotonic()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Save the nodes' logs and state when a test fails, before the test's faults are healed."""
    report = yield
    if report.failed and report.when == "call" and (lab := _get_lab_used_by_test(item)):
        from sage_test.pytest_plugin.evidence import save_evidence

        results_directory = item.config.invocation_params.dir / os.environ.get("SAGE_RESULTS", "results")
        report.sections.append(
            ("lab", save_evidence(lab, results_directory, item.nodeid, item.stash[_START_TIME_STASH_KEY]))
        )
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None, None, None]:
    """Heal all faults before the fixtures are torn down, because their teardown may need working nodes."""
    try:
        if lab := _get_lab_used_by_test(item):
            from sage_lab.faults import heal_all

            heal_all(lab)
    finally:
        yield


def _get_lab_used_by_test(item: pytest.Item) -> Lab | None:
    """Return this plugin's lab if the test uses it, or None otherwise.

    A project may define an unrelated fixture named ``lab``, so the fixture's value is checked as well as its name.
    """
    lab = item.config.stash.get(_LAB_STASH_KEY, None)
    uses_lab = (getattr(item, "funcargs", None) or {}).get("lab") is lab
    return lab if uses_lab else None
