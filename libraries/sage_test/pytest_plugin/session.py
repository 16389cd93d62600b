"""Set up and tear down the lab that a pytest session uses."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sage_cluster import ConfigManager
from sage_harness.labs import keep_lab, lab_choice
from sage_lab import Lab, Topology
from sage_test.pytest_plugin.managers import ONGOING_REPAIR_WAIT_SECONDS, assert_success, open_cluster_manager


@contextmanager
def open_session_lab(
    topology: Topology, lab_name: str | None, has_any_test_failed: Callable[[], bool]
) -> Iterator[Lab]:
    """Yield the lab for a pytest session. An existing lab is reused if possible, and otherwise a new one is built.

    On exit, the cluster is stopped, and the lab is removed if this session built it. With KEEP_LAB=1, the cluster and
    the lab stay up. With KEEP_LAB=on-fail, they stay up only if ``has_any_test_failed()`` is true.

    Raises LabError if the lab cannot be set up, ValueError if KEEP_LAB is invalid, and AssertionError if the cluster
    cannot be stopped.
    """
    keep_lab.read_keep_lab_mode()
    lab, owns_lab = lab_choice.attach_or_build_lab(topology, lab_name)
    try:
        yield lab
    finally:
        if not keep_lab.should_keep_lab(has_failed_tests=has_any_test_failed()):
            try:
                with open_cluster_manager(lab, ConfigManager(lab.config_path)) as cluster:
                    assert_success(cluster.stop_cluster(wait=ONGOING_REPAIR_WAIT_SECONDS * lab.slowdown))
            finally:
                if owns_lab:
                    lab.down()
