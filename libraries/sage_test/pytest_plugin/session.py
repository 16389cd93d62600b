"""The lab of a pytest session."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sage_cluster import ConfigManager
from sage_lab import Lab, Topology
from sage_test.pytest_plugin.managers import BUSY_SECONDS, managers_in, require
from SageLibrary import keep_lab, lab_choice


@contextmanager
def lab_for_session(topology: Topology, name: str | None, has_failed: Callable[[], bool]) -> Iterator[Lab]:
    """The lab, chosen as suites do. Afterwards its cluster is stopped, and a lab that was built here is removed.

    KEEP_LAB keeps both as they are. Raises LabError, ValueError for an unknown KEEP_LAB, and AssertionError when the
    cluster cannot be stopped.
    """
    keep_lab.when()
    lab, is_own = lab_choice.obtain(topology, name)
    try:
        yield lab
    finally:
        if not keep_lab.is_kept(failed=has_failed()):
            try:
                with managers_in(lab, ConfigManager(lab.config_path)) as cluster:
                    require(cluster.stop_cluster(wait=BUSY_SECONDS * lab.slowdown))
            finally:
                if is_own:
                    lab.down()
