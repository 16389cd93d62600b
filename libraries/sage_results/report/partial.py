"""The results of a run that has not ended. Robot's own output is unreadable until the end."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from robot import result

from sage_results.recording.recording import Recording
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import InconclusiveError, Outcome
from sage_results.report.page import REPORT_FILE_NAME, render_report

PARTIAL_SUFFIX = ".partial"
PLACEHOLDER_NAME = "Rest Of The Run"
"""The name of an inconclusive test that stands for the missing tests and teardowns, so that no reader sees a pass."""


def get_partial_path(output_path: Path) -> Path:
    """Return the path of the partial results that belong to Robot's output file."""
    return output_path.with_name(output_path.name + PARTIAL_SUFFIX)


def is_output_complete(output_path: Path) -> bool:
    """Return whether Robot has written this output.xml to its end."""
    return output_path.exists() and output_path.read_bytes().rstrip().endswith(b"</robot>")


def find_readable_output(output_path: Path) -> Path:
    """Return the partial results if the run has left only those, and otherwise ``output_path``."""
    partial_path = get_partial_path(output_path)
    return partial_path if partial_path.exists() and not is_output_complete(output_path) else output_path


def write_partial_output(suite: result.TestSuite, planned_count: int, output_path: Path) -> None:
    """Atomically save the finished tests of the top-level ``suite`` in Robot's format, without their steps."""
    copy = _copy_without_steps(suite)
    copy.tests.create(PLACEHOLDER_NAME, status="FAIL", message=_describe_interruption(suite.test_count, planned_count))
    temporary_path = get_partial_path(output_path).with_suffix(".new")
    result.Result(suite=copy).save(temporary_path)
    temporary_path.replace(get_partial_path(output_path))


def write_partial_report(run: Run, planned_count: int, directory: Path) -> None:
    """Atomically write the report of the tests recorded so far. The history is not changed."""
    message = _describe_interruption(len(run.tests), planned_count)
    rest = RecordedTest(PLACEHOLDER_NAME, run.suite, Outcome.INCONCLUSIVE, message, Recording(0, 0), [], source="")
    finished = [replace(test, log="") for test in run.tests]  # any log.html is an earlier run's
    page = render_report(replace(run, tests=[*finished, rest]), [], directory)
    directory.mkdir(parents=True, exist_ok=True)
    temporary_path = directory / f"{REPORT_FILE_NAME}.new"
    temporary_path.write_text(page, encoding="utf-8")
    temporary_path.replace(directory / REPORT_FILE_NAME)


def _describe_interruption(count: int, planned_count: int) -> str:
    return (
        f"{InconclusiveError.__name__}: the run was interrupted, or is still running; "
        f"these are the results of {count} of its {planned_count} tests"
    )


def _copy_without_steps(suite: result.TestSuite) -> result.TestSuite:
    copy = result.TestSuite(suite.name, metadata=suite.metadata, source=suite.source, start_time=suite.start_time)
    copy.suites = [_copy_without_steps(child) for child in suite.suites]
    copy.tests = [test.copy(body=[], setup=None, teardown=None) for test in suite.tests]
    return copy
