"""Console output for `sage-test try`: periodic progress lines during the run, and a summary at the end."""

from __future__ import annotations

import threading

from rich.text import Text
from robot import result, running

from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.row_messages import SETUP_FAILURE_PREFIX
from sage_results.recording.verdict import TEST_NOT_RUN_PATTERN, determine_test_outcome
from sage_test.running.progress import TEXT_STYLE_BY_TEST_STATUS, Progress

PROGRESS_LINE_INTERVAL_SECONDS = 10.0


class TrialProgress(Progress):
    """A Robot console that prints only the verdict of each test, because a detailed summary follows the run.

    If the output is not a terminal, the current step is also printed at regular intervals.
    """

    shows_time_estimate = False  # earlier runs had the same test names, but other applications

    def __init__(self) -> None:
        super().__init__()
        self._suite_ended = threading.Event()
        self._current_step = "setting up the lab"

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        super().start_suite(data, result)
        if not self._live_display:
            threading.Thread(target=self._print_progress_periodically, name="heartbeat", daemon=True).start()

    def start_test(self, data: running.TestCase, result: result.TestCase) -> None:
        super().start_test(data, result)
        self._current_step = "waiting for the cluster"
        if result.parent and result.parent.has_setup and result.parent.setup.failed:
            self._current_test, self._current_step = "", "cleaning up"

    def log_message(self, message: result.Message) -> None:
        if (text := message.message or "").startswith(KEYWORD_PROGRESS_PREFIX):
            self._current_step = self._live_step_text = text.removeprefix(KEYWORD_PROGRESS_PREFIX)

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        self._current_test, self._current_step = "", "cleaning up"
        self._tracker.record_test_end(result)
        if not result.message.startswith(SETUP_FAILURE_PREFIX) and not TEST_NOT_RUN_PATTERN.match(result.message):
            outcome = determine_test_outcome(result.status, result.message)
            self._print(
                Text.assemble(f"{data.name}: ", (outcome.value, TEXT_STYLE_BY_TEST_STATUS.get(result.status, "")))
            )

    def end_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        del data
        self._suite_ended.set()
        self._stop_live_display()
        if result.has_teardown and result.teardown.failed:
            self._print(Text(f"cleaning up failed: {result.teardown.message}", style="bold red"))
        self._print(Text(f"\nfinished in {self._tracker.elapsed_time_text}"))

    def result_file(self, kind: str, path: object) -> None:
        """Print none of Robot's files: the summary names the report, which links to the log."""

    def _print_progress_periodically(self) -> None:
        while not self._suite_ended.wait(PROGRESS_LINE_INTERVAL_SECONDS):
            self._print(
                Text(
                    f"  [{self._tracker.elapsed_time_text}] "
                    f"{': '.join(filter(None, (self._current_test, self._current_step)))}"
                )
            )
