"""Wait for the right time to inject a fault, optionally while a cluster operation runs in the background."""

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
from SageLibrary.waiting import POLL_SECONDS, scale_seconds

TRIGGER_TIMEOUT_SECONDS = 60.0
BACKGROUND_OPERATION_TIMEOUT = timedelta(minutes=3)
COUNT_LOG_LINES_COMMAND = "cat {directory}/session_latest/logs/*.* 2>/dev/null | grep -cF -- {text} || true"


class TriggerWaiter:
    """Waits for the trigger that starts a fault.

    A trigger is a delay, a progress message of a cluster operation (such as a node draining), or text that appears in
    Ray's logs.
    """

    def __init__(self, context: Context) -> None:
        self.context = context
        self._operations = BackgroundOperations(context)

    @contextmanager
    def wait_for_trigger(self, operation: str, trigger: Moment, extra_timeout_seconds: float = 0.0) -> Iterator[float]:
        """Wait for ``trigger``, and then run the ``with`` block. Yield the number of seconds waited.

        ``operation`` is an optional ``sage-cluster`` command. It is started in the background before the wait, and
        awaited after the block. Raises InconclusiveError if the trigger does not occur in time.
        """
        log_match_count = self._count_matching_log_lines(trigger.log_text)
        timeout_seconds = trigger.delay_seconds + scale_seconds(TRIGGER_TIMEOUT_SECONDS) + extra_timeout_seconds
        start_time, deadline = time.monotonic(), Deadline(timeout_seconds)

        def has_trigger_occurred() -> bool:
            nonlocal log_match_count
            if trigger.progress_message:
                return trigger.progress_message in self._operations.read_progress_output()
            if trigger.log_text:  # compare with the last poll, since an operation may remove old logs
                previous_match_count, log_match_count = (
                    log_match_count,
                    self._count_matching_log_lines(trigger.log_text),
                )
                return log_match_count > previous_match_count
            return time.monotonic() - start_time >= trigger.delay_seconds

        if operation:
            self._operations.start(*shlex.split(operation))
        try:
            if not poll(has_trigger_occurred, deadline, interval_seconds=POLL_SECONDS):
                raise InconclusiveError(f"'{trigger}' did not come within {timeout_seconds:.0f} s")
            yield time.monotonic() - start_time
            if operation:
                self._operations.await_last_result(BACKGROUND_OPERATION_TIMEOUT)
        finally:
            self._operations.kill_all()

    def _count_matching_log_lines(self, text: str) -> int:
        """Count the lines with this text in Ray's logs on all nodes."""
        if not text:
            return 0
        count = 0
        for node in self.context.lab.nodes:
            directory = shlex.quote(self.context.ray_directory(node.name))
            command = COUNT_LOG_LINES_COMMAND.format(directory=directory, text=shlex.quote(text))
            count += int(self.context.lab.run(node.name, ["sh", "-c", command]).stdout or 0)
        return count
