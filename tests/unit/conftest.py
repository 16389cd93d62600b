"""Settings for all unit tests."""

from __future__ import annotations

import gc

import pytest
from hypothesis import HealthCheck, is_hypothesis_test, settings

from sage_cluster.config import exposure
from sage_cluster.on_node.session import state_files
from tests.support.witnesses import Witnesses, await_late_requests

# How long an example takes says more about the machine's other work than about the code.
settings.register_profile("project", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("project")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Measure no coverage in property tests and slow tests, where tracing would take most of the time."""
    for item in items:
        if is_hypothesis_test(getattr(item, "obj", None)) or item.get_closest_marker("slow"):
            item.add_marker(pytest.mark.no_cover)


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning thousands of collected tests again and again."""
    gc.freeze()
    gc.set_threshold(20_000)


@pytest.fixture(scope="session", autouse=True)
def _files_of_nodes(tmp_path_factory):
    """Programs for nodes run on this machine here: they must not touch its user's state, or its Ray's address."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(state_files, "STATE_ROOT", str(tmp_path_factory.mktemp("state")))
        patch.setattr(exposure, "TOKENS_DIRECTORY", str(tmp_path_factory.mktemp("tokens")))
        patch.setenv("RAY_TMPDIR", str(tmp_path_factory.mktemp("ray")))
        yield


@pytest.fixture(autouse=True)
def witnesses():
    """Every operation asks the witnesses first, and no test may reach for a machine that a configuration names."""
    with pytest.MonkeyPatch.context() as patch:
        yield Witnesses(patch)
        await_late_requests()  # one would reach the next test's cluster
