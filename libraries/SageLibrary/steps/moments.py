"""An operation that runs beside the suite, and the moment in it at which something is to happen."""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta

from sage_cli.waiting import Deadline, poll
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.arguments.moment import Moment
from SageLibrary.context import Context
from SageLibrary.steps.background import BackgroundOperations
from SageLibrary.waiting import POLL_SECONDS, scaled

LONGEST_SECONDS = 60.0
END = timedelta(minutes=3)
COUNT = "cat {directory}/session_latest/logs/*.* 2>/dev/null | grep -cF -- {text} || true"


class Moments:
    """Finds the moment."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self._operations = BackgroundOperations(context)

    @contextmanager
    def during(self, operation: str, when: Moment) -> Iterator[float]:
        """Begin ``sage-cluster`` with these words, if any, and go on at the moment: so many seconds later.

        The operation is let end afterwards. InconclusiveError when the moment does not come.
        """
        written = self._written(when.log)
        began, deadline = time.monotonic(), Deadline(when.seconds + scaled(LONGEST_SECONDS))

        def has_come() -> bool:
            nonlocal written
            if when.progress:
                return when.progress in self._operations.messages()
            if when.log:  # more than at the last look, since an operation may remove old logs
                before, written = written, self._written(when.log)
                return written > before
            return time.monotonic() - began >= when.seconds

        if operation:
            self._operations.begin(*shlex.split(operation))
        try:
            if not poll(has_come, deadline, every=POLL_SECONDS):
                raise InconclusiveError(f"'{when}' did not come within {scaled(LONGEST_SECONDS):.0f} s")
            yield time.monotonic() - began
            if operation:
                self._operations.await_end(END)
        finally:
            self._operations.kill_all()

    def _written(self, text: str) -> int:
        """How many lines with this text Ray's logs have on all nodes."""
        if not text:
            return 0
        count = 0
        for node in self.context.lab.nodes:
            directory = shlex.quote(self.context.ray_directory(node.name))
            command = COUNT.format(directory=directory, text=shlex.quote(text))
            count += int(self.context.lab.run(node.name, ["sh", "-c", command]).stdout or 0)
        return count
