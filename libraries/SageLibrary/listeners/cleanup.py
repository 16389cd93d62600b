"""A Robot listener that runs the cleanup callbacks of each test."""

from __future__ import annotations

from typing import TYPE_CHECKING

from robot import result, running

if TYPE_CHECKING:
    from sage_apps.session import ApplicationSession


class CleanupListener:
    """Runs a test's cleanup callbacks when the test ends.

    Register this listener after the listeners that collect evidence of failures.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, session: ApplicationSession) -> None:
        self._session = session

    def start_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._session.context.cleanups.open_scope()

    def end_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._session.context.cleanups.close_scope()

    def close(self) -> None:
        """Erase the applications' secrets from a lab that no suite has torn down."""
        self._session.erase_secrets()
