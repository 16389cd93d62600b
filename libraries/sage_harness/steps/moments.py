"""Wait for the right time to inject a fault, optionally while a cluster operation runs in the background."""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta

from sage_cli.waiting import Deadline, poll
from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.observers.log_search import LogOffsets
from sage_harness.steps.background import BackgroundOperations
from sage_harness.vocabulary.moment import Moment
from sage_harness.waiting import POLL_SECONDS, scale_seconds
from sage_results.recording.verdict import InconclusiveError

TRIGGER_TIMEOUT_SECONDS = 60.0
BACKGROUND_OPERATION_TIMEOUT = timedelta(minutes=3)


class TriggerWaiter:
    """Waits for the trigger that starts a fault.

    A trigger is a delay, a progress message of a cluster operation (such as a node draining), or text that appears in
    Ray's logs. With ``job_logs``, the job's output counts too, and so does every line since the job's start.
    """

    def __init__(self, context: Context, job_logs: LogOffsets | None = None) -> None:
        self.context, self._job_logs = context, job_logs
        self._operations = BackgroundOperations(context)

    @contextmanager
    def wait_for_trigger(self, operation: str, trigger: Moment, extra_timeout_seconds: float = 0.0) -> Iterator[float]:
        """Wait for ``trigger``, and then run the ``with`` block. Yield the number of seconds waited.

        ``operation`` is an optional ``sage-cluster`` command. It is started in the background before the wait, and
        awaited after the block. Raises InconclusiveError if the trigger does not occur in time, and AssertionError if
        the operation fails.
        """
        logs, nodes = self._job_logs or LogOffsets(), []
        if trigger.log_text:
            nodes = [(node, self.context.ray_directory(node.name)) for node in self.context.lab.nodes]
        for node, directory in nodes:
            if node.name not in logs.log_sizes_by_node:
                logs.save_log_sizes(node, directory)
        timeout_seconds = trigger.delay_seconds + scale_seconds(TRIGGER_TIMEOUT_SECONDS) + extra_timeout_seconds
        start_time, deadline = time.monotonic(), Deadline(timeout_seconds)

        def has_trigger_occurred() -> bool:
            if trigger.progress_message:
                return trigger.progress_message in self._operations.read_progress_output()
            if trigger.log_text:
                return any(logs.search_new_lines(node, directory, trigger.log_text) for node, directory in nodes)
            return time.monotonic() - start_time >= trigger.delay_seconds

        if operation:
            self._operations.start(*shlex.split(operation))
        try:
            if not poll(has_trigger_occurred, deadline, interval_seconds=POLL_SECONDS):
                raise InconclusiveError(f"'{trigger}' did not come within {timeout_seconds:.0f} s")
            yield time.monotonic() - start_time
            if operation and not (result := self._operations.await_last_result(BACKGROUND_OPERATION_TIMEOUT)).success:
                raise make_operation_error(f"'{operation}' failed under the fault:\n{result.message}", result)
        finally:
            self._operations.kill_all()
