"""Show the progress of a Robot run on the console.

One line is printed for each test. On a terminal, a live status display appears below those lines. To use this module,
pass ``--console sage_test.running.progress.Progress`` to robot.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable
from copy import copy
from pathlib import Path
from typing import TYPE_CHECKING, cast

from rich.console import Console, Group, RenderableType
from rich.file_proxy import FileProxy
from rich.live import Live
from rich.text import Text
from robot import result, running
from robot.libraries.BuiltIn import BuiltIn, RobotNotRunningError
from robot.output import Message  # type: ignore[import-untyped]  # it has no type hints
from robot.output.console import BaseConsole  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.waiting import scale_seconds
from sage_results.recording.metadata import read_rows_not_run
from sage_results.recording.progress import CONTROLLER_LABEL
from sage_results.recording.text import to_console_text
from sage_results.recording.verdict import UNSUCCESSFUL_OUTCOMES, Outcome, determine_test_outcome
from sage_results.report.colours import get_state_colour
from sage_results.report.finished_test import FinishedTest
from sage_results.report.summary import format_outcome_counts
from sage_test.running.durations import (
    estimate_duration,
    estimate_time_factor,
    find_recording_files,
    format_duration,
    format_test_count,
    read_recorded_durations,
    read_slowdown_of_next_lab,
)

if TYPE_CHECKING:
    from sage_harness.observers.timeline import Timeline
    from SageLibrary.library import SageLibrary

STATUS_REFRESHES_PER_SECOND = 2
MAX_TEST_MESSAGE_LINES = 12
LARGE_RUN_TEST_COUNT, SLOWEST_TESTS_TO_LIST = 10, 5
"""If a run has more than LARGE_RUN_TEST_COUNT tests, its slowest tests are listed at the end."""
TEXT_STYLE_BY_TEST_STATUS = {"PASS": "green", "FAIL": "bold red", "SKIP": "yellow"}


class ProgressTracker:
    """Tracks how many tests of a run have finished, and estimates the remaining time.

    ``elapsed_seconds`` is how long the run has already taken when the tracker is created. The estimate ignores suite
    setups, because they are short compared with the tests.
    """

    def __init__(
        self, tests: Iterable[running.TestCase], results_directory: Path | None, elapsed_seconds: float = 0.0
    ) -> None:
        durations = read_recorded_durations(find_recording_files(results_directory) if results_directory else [])
        estimates = {test.full_name: estimate_duration(durations, test) for test in tests}
        self._pending_test_durations = {name: estimate.seconds for name, estimate in estimates.items()}
        """The estimated duration of each test that has not started yet."""
        never_run_here_count = sum(not estimate.known for estimate in estimates.values())
        self._unmeasured_tests_note = (
            f" ({never_run_here_count} of them never ran here, a guess)" if never_run_here_count else ""
        )
        self._has_measurements = any(estimate.measured for estimate in estimates.values())
        self._test_count = len(self._pending_test_durations)
        self._start_time = time.monotonic() - elapsed_seconds
        self._expected_test_end_time = 0.0
        """The monotonic time at which the running test is expected to end."""
        self._outcomes: list[Outcome] = []
        self.slowdown = 1.0

    @property
    def time_estimate_text(self) -> str:
        """Return a message with the number of tests and their total duration, as estimated from earlier runs."""
        if not self._has_measurements:
            return f"{format_test_count(self._test_count)}; no time estimate until they have run here once"
        return (
            f"{format_test_count(self._test_count)}, "
            f"about {format_duration(self._pending_seconds)} minutes{self._unmeasured_tests_note}"
        )

    @property
    def _pending_seconds(self) -> float:
        return sum(self._pending_test_durations.values()) * estimate_time_factor(self.slowdown)

    @property
    def elapsed_time_text(self) -> str:
        return format_duration(time.monotonic() - self._start_time)

    def record_test_start(self, test: running.TestCase) -> None:
        seconds = self._pending_test_durations.pop(test.full_name, 0.0) * estimate_time_factor(self.slowdown)
        self._expected_test_end_time = time.monotonic() + seconds

    def record_test_end(self, test: result.TestCase) -> None:
        self._expected_test_end_time = 0.0
        self._outcomes.append(determine_test_outcome(test.status, test.message))

    def format_status_line(self) -> str:
        failure_note = "".join(
            f", {count} {one}" for one in UNSUCCESSFUL_OUTCOMES if (count := self._outcomes.count(one))
        )
        text = (
            f"{len(self._outcomes)} of {self._test_count} tests finished{failure_note}; {self.elapsed_time_text} so far"
        )
        if not self._has_measurements:
            return text
        seconds_left = max(0.0, self._expected_test_end_time - time.monotonic()) + self._pending_seconds
        return f"{text}, about {format_duration(seconds_left)} to go{self._unmeasured_tests_note}"


class Progress(BaseConsole):  # type: ignore[misc]  # it has no type hints
    """A Robot console that prints each test's status and duration, and the reason for a failure or skip.

    On a terminal, it also shows a live status display of up to three lines. They give the overall progress, the current
    test and step, and the state of each node. Redirected output has no live display and no colours.
    """

    shows_time_estimate = True

    def __init__(self) -> None:
        super().__init__()
        self._rich_console = Console(file=sys.__stdout__, highlight=False, markup=False, emoji=False, soft_wrap=True)
        self._live_display: Live | None = None
        self._timeline: Timeline | None = None
        self._tracker: ProgressTracker
        self._current_test = self._live_step_text = ""
        self._test_start_time = 0.0
        self._keyword_depth = 0
        self._test_durations: list[tuple[float, str]] = []

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        """Print a heading if the suite has tests of its own. For the root suite, start tracking progress."""
        if result.parent is None:
            results_directory = str(BuiltIn().get_variable_value("${OUTPUT DIR}", "results"))
            startup_seconds = time.time() - result.start_time.timestamp() if result.start_time else 0.0
            self._tracker = ProgressTracker(
                data.all_tests, Path(results_directory) if self.shows_time_estimate else None, startup_seconds
            )
            self._tracker.slowdown = read_slowdown_of_next_lab()
            if self.shows_time_estimate:
                self._print(Text(self._tracker.time_estimate_text, style="dim"))
            if self._rich_console.is_terminal and not self._rich_console.is_dumb_terminal:
                self._live_display = Live(
                    get_renderable=self._render_status,
                    console=self._rich_console,
                    refresh_per_second=STATUS_REFRESHES_PER_SECOND,
                    transient=True,
                    redirect_stdout=False,
                    redirect_stderr=False,
                    vertical_overflow="crop",
                )
                self._live_display.start()
                # Robot writes a keyword's console lines there, and they would continue the display's last line.
                sys.__stdout__ = FileProxy(self._rich_console, self._rich_console.file)  # type: ignore[misc,assignment]
        if data.tests:
            self._print(Text(f"\n{data.full_name}", style="bold"))

    def start_test(self, data: running.TestCase, result: result.TestCase) -> None:
        del result
        self._current_test, self._test_start_time, self._keyword_depth = data.name, time.monotonic(), 0
        if (slowdown := scale_seconds(1)) > self._tracker.slowdown:  # a new lab is measured in the suite's setup
            self._tracker.slowdown = slowdown
            if self.shows_time_estimate:
                self._print(Text(f"with a slowdown of {slowdown:g}: {self._tracker.time_estimate_text}", style="dim"))
        self._tracker.record_test_start(data)

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """Print the status, duration and name, followed by the reason for a failure or skip."""
        self._current_test = self._live_step_text = ""
        self._tracker.record_test_end(result)
        duration_seconds = time.monotonic() - self._test_start_time
        self._test_durations.append((duration_seconds, data.name))
        outcome = determine_test_outcome(result.status, result.message)
        label = outcome.upper() if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE, Outcome.KNOWN} else result.status
        line = Text.assemble(
            (f"{label:4}", TEXT_STYLE_BY_TEST_STATUS.get(result.status, "")),
            f" {duration_seconds:6.1f} s  {data.name}",
        )
        self._print(line)
        for row in read_rows_not_run(result):
            self._print(Text(f"               not run: {row}"))
        if result.status != "PASS":
            message_lines = result.message.strip().splitlines()
            truncation_note = (
                [f"... {len(message_lines) - MAX_TEST_MESSAGE_LINES} lines more in the log"]
                if len(message_lines) > MAX_TEST_MESSAGE_LINES
                else []
            )
            self._print(
                Text(
                    "\n".join(
                        f"               {line}" for line in [*message_lines[:MAX_TEST_MESSAGE_LINES], *truncation_note]
                    )
                )
            )

    def start_keyword(self, data: running.Keyword, result: result.Keyword) -> None:
        """Show a top-level keyword and its arguments in the live status display. Nested keywords are not shown."""
        del result
        self._keyword_depth += 1
        if self._keyword_depth == 1:
            self._timeline = self._timeline or _get_timeline()
            self._live_step_text = "  ".join([data.name or "", *map(str, data.args)])

    def end_keyword(self, data: running.Keyword, result: result.Keyword) -> None:
        del data, result
        self._keyword_depth -= 1
        if self._keyword_depth == 0:
            self._live_step_text = ""

    def end_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        """Report a failed suite setup or teardown. After the root suite, stop the live display and print totals."""
        if result.message:
            self._print(Text(f"{data.full_name}: {result.message.strip()}", style="bold red"))
        if result.parent is None:
            self._stop_live_display()
            totals_text = format_outcome_counts([FinishedTest.from_robot_test(test) for test in result.all_tests])
            self._print(Text(f"\n{totals_text}, in {self._tracker.elapsed_time_text}"))
            if len(self._test_durations) > LARGE_RUN_TEST_COUNT:
                slowest_test_labels = (
                    f"{seconds:.0f} s {name}"
                    for seconds, name in sorted(self._test_durations, reverse=True)[:SLOWEST_TESTS_TO_LIST]
                )
                self._print(Text(f"slowest: {'; '.join(slowest_test_labels)}", style="dim"))

    def message(self, msg: Message) -> None:
        """Print a warning or error without disturbing the live status display."""
        if self._live_display and msg.level in {"WARN", "ERROR"} and msg.console and msg.message is not None:
            self._print(Text(f"[ {msg.level} ] {msg.message}", style="yellow"))
        elif msg.level in {"WARN", "ERROR"}:
            plain = copy(msg)
            plain.message = to_console_text(msg.message or "")
            super().message(plain)
        else:
            super().message(msg)

    def _stop_live_display(self) -> None:
        if self._live_display:
            sys.__stdout__ = self._rich_console.file  # type: ignore[misc,assignment]
            self._live_display.stop()
            self._live_display = None

    def _print(self, text: Text) -> None:
        plain = to_console_text(text.plain)
        self._rich_console.print(text if plain == text.plain else Text(plain, style=text.style))
        if self._rich_console.file:
            self._rich_console.file.flush()

    def _render_status(self) -> RenderableType:
        lines = [Text(self._tracker.format_status_line(), no_wrap=True, overflow="ellipsis")]
        if self._live_step_text:
            current_test_prefix = (
                f"{self._current_test}  {int(time.monotonic() - self._test_start_time)} s  "
                if self._current_test
                else ""
            )
            lines.append(
                Text(to_console_text(current_test_prefix + self._live_step_text), no_wrap=True, overflow="ellipsis")
            )
        node_state_parts: list[str | tuple[str, str]] = []
        for node, state in (self._timeline.get_latest_states() if self._timeline else {}).items():
            if node != CONTROLLER_LABEL:
                node_state_parts += [f"{node} ", (state, get_state_colour(state)), "  "]
        if node_state_parts:
            lines.append(Text.assemble(*node_state_parts, no_wrap=True, overflow="ellipsis"))
        return Group(*lines)


class PartProgress(Progress):
    """The console of one of several processes that share a terminal. It prints only their tests and errors."""

    shows_time_estimate = False

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        if result.parent is None:
            self._tracker = ProgressTracker(data.all_tests, None)

    def end_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        if result.message:
            self._print(Text(f"{data.full_name}: {result.message.strip()}", style="bold red"))

    def result_file(self, *_: object) -> None:
        """Name no file, because the whole run has its own."""


def _get_timeline() -> Timeline | None:
    """Return the timeline that tracks the nodes' states, or None if no suite has imported SageLibrary yet."""
    try:
        return cast("SageLibrary", BuiltIn().get_library_instance("SageLibrary")).context.timeline
    except (RobotNotRunningError, RuntimeError):
        return None
