"""With PAUSE_ON_FAIL=1, pauses the run at a failed step so that the user can inspect the lab."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

import psutil
from robot import running
from robot.api import logger
from robot.model import BodyItem  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.context import Context
from sage_harness.labs import keep_lab


class PauseListener:
    """Pauses after each failed step, before the test's teardown."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context

    def end_body_item(self, data: BodyItem, result: BodyItem) -> None:
        """If a top-level test step (a keyword, FOR or IF) has failed, pause until the user presses Enter."""
        if not (keep_lab.should_pause_on_failure() and result.failed and isinstance(data.parent, running.TestCase)):
            return
        login_commands = ""
        if self._context.has_lab:
            lab = self._context.lab
            suspect_nodes = keep_lab.find_suspect_nodes(
                [result.message], [node.name for node in lab.nodes], self._context.timeline.get_latest_states()
            )
            login_commands = f"\n{keep_lab.format_login_commands(lab.name, suspect_nodes)}"
        with self._suspend_supervisor():
            step_name = result.name if result.type in result.KEYWORD_TYPES else result.type.partition("/")[0]
            logger.warn(
                f"'{step_name}' failed: {result.message}\nThe run is paused; press Enter to continue.{login_commands}"
            )
            sys.__stdin__.readline()  # type: ignore[union-attr]  # stdin exists

    @contextmanager
    def _suspend_supervisor(self) -> Iterator[None]:
        """Suspend the supervisor during the pause, so that it cannot repair nodes while the user inspects them."""
        supervision = getattr(self._context.cluster, "supervision", None) if self._context.has_lab else None
        if not (supervision and supervision.is_running()):
            yield
            return
        process = psutil.Process(supervision.pid())
        process.suspend()
        try:
            yield
        finally:
            process.resume()
