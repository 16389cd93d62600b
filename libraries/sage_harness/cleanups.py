"""Runs registered cleanup actions when the current test or suite ends. Suites need no teardown for these actions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from robot.api import logger

from sage_cluster import SageError
from sage_lab import LabError


class CleanupStack:
    """A stack of scopes that hold cleanup callbacks.

    Each suite that uses the lab has a scope, and so does the running test.
    """

    def __init__(self) -> None:
        self._scopes: list[list[Callable[[], object]]] = [[]]
        self.executed_count = 0
        """The number of cleanup callbacks that have run so far."""

    def open_scope(self) -> None:
        self._scopes.append([])

    def add(self, cleanup: Callable[[], object]) -> None:
        """Register a cleanup for the innermost scope. Cleanups run in reverse order."""
        self._scopes[-1].append(cleanup)

    @contextmanager
    def use_outermost_suite_scope(self) -> Iterator[None]:
        """Defer the cleanups that are added inside the ``with`` block until the outermost suite ends."""
        inner_scopes, self._scopes = self._scopes[2:], self._scopes[:2]
        try:
            yield
        finally:
            self._scopes += inner_scopes

    def close_scope(self) -> None:
        """Run the cleanups of the innermost scope. A failure is logged as a warning, and the rest still run."""
        cleanups = self._scopes.pop()
        self._scopes = self._scopes or [[]]
        for cleanup in reversed(cleanups):
            self.executed_count += 1
            try:
                cleanup()
            except (AssertionError, LabError, SageError) as error:
                logger.warn(f"cleaning up failed: {error}")
