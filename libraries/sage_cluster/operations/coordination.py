"""What operations need from the other controllers of their cluster; `sage_cluster.coordination` provides it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class Coordination:
    """That of a controller which is alone."""

    @contextmanager
    def hold(self, operation: str, wait: float) -> Iterator[None]:  # noqa: ARG002 - nobody is waited for
        """Exclude other controllers for an operation, after up to ``wait`` seconds. Raises ClusterBusyError."""
        yield

    def confirm(self) -> None:
        """Raise NodeError when the running operation has lost the cluster to another controller."""

    def version_to_start(self, node: str) -> list[int]:  # noqa: ARG002
        """The version of the intent by which a node is started now; empty without one."""
        return []

    def version_to_stop(self, node: str) -> list[int]:  # noqa: ARG002
        """The version of the intent by which a node is stopped now; empty when it is to run again."""
        return []
