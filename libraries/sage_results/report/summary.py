"""Summaries of a finished run: Markdown for a CI job page, JSON for programs, and GitHub annotations."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

from sage_cli.formats import FORMAT_VERSION_ENTRY
from sage_results.recording.metadata import describe_not_checked, describe_not_run, format_row_count
from sage_results.recording.requirements import RequirementAnswer, count_answers
from sage_results.recording.rows import ROW_LABEL_REGEX, split_failures
from sage_results.recording.text import to_plain_text_lines
from sage_results.recording.verdict import (
    EXIT_STATUS_BY_OUTCOME,
    UNSUCCESSFUL_OUTCOMES,
    Outcome,
    compute_overall_verdict,
    explain_verdict,
)
from sage_results.report.finished_test import MAX_REASON_LENGTH, FinishedTest
from sage_results.report.markdown import escape_markdown

FILE_AND_LINE_PATTERN = re.compile(r"(.+?\.robot):(\d+)")


@dataclass(frozen=True)
class SignOff:
    """The managers that runs tested, the answers to the requirements, and what became of earlier failures."""

    managers: str = ""
    answers: Sequence[RequirementAnswer] = ()
    last_failures: Sequence[str] = ()
    metadata: dict[str, str] = field(default_factory=dict)


NO_SIGN_OFF = SignOff()


def format_outcome_counts(tests: Sequence[FinishedTest]) -> str:
    """Format the number of tests with each outcome, such as "12 passed, 1 failed"."""
    counts = Counter(test.outcome for test in tests)
    text = ", ".join(f"{counts[outcome]} {outcome.value}" for outcome in Outcome if counts[outcome]) or "no tests"
    return text + format_row_count(sum(len(test.rows_not_run) for test in tests))


def describe_labs(tests: Sequence[FinishedTest]) -> str:
    """Describe the labs that these tests ran on. Return an empty string if none was recorded."""
    return "; ".join(dict.fromkeys(test.lab for test in tests if test.lab))


def list_not_checked(tests: Sequence[FinishedTest]) -> list[str]:
    """Return a line for each check that steps of these tests could not make."""
    return describe_not_checked((test.short_name, test.not_checked) for test in tests)


def list_not_run(tests: Sequence[FinishedTest]) -> list[str]:
    """Return a line for each skipped test and each row that was not run, with the reason."""
    return [
        line
        for test in tests
        for line in describe_not_run(
            test.short_name, test.message if test.outcome is Outcome.SKIPPED else None, test.rows_not_run
        )
    ]


def list_remarkable_tests(tests: Sequence[FinishedTest]) -> list[tuple[FinishedTest, str]]:
    """Return the tests that neither passed at once nor were skipped, each with its reason in one line."""
    remarkable = [test for test in tests if test.outcome not in {Outcome.PASSED, Outcome.SKIPPED}]
    return [
        (test, ": ".join([*(test.tickets if test.outcome is Outcome.KNOWN else ()), test.failure_summary]))
        if test.message or not test.flaky
        else (test, "it passed at a later attempt")
        for test in remarkable
    ]


def format_results_as_json(tests: Sequence[FinishedTest], sign_off: SignOff = NO_SIGN_OFF) -> str:
    """Format test results as a JSON object.

    Its keys are ``verdict``, ``status`` (the exit status), ``lab``, ``managers``, ``counts`` (tests per outcome),
    ``metadata``, ``last_failures``, ``requirements`` and ``tests``.
    """
    verdict = compute_overall_verdict(test.outcome for test in tests)
    content: dict[str, Any] = {
        **FORMAT_VERSION_ENTRY,
        "verdict": verdict.value,
        "status": EXIT_STATUS_BY_OUTCOME[verdict],
        "lab": describe_labs(tests) or None,
        "counts": dict(Counter(test.outcome.value for test in tests)),
        "managers": sign_off.managers or None,
        "metadata": sign_off.metadata,
        "last_failures": sign_off.last_failures,
        "requirements": [
            {**asdict(answer), "tests": [{"name": name, "result": result} for name, result in answer.tests]}
            for answer in sign_off.answers
        ],
        "tests": [
            {
                "name": test.name,
                "outcome": test.outcome,
                "seconds": round(test.seconds, 3),
                "flaky": test.flaky,
                "message": test.message,
                "place": test.place,
                "tags": test.tags,
                "run": test.run or None,
                "lab": test.lab or None,
                "tickets": test.tickets,
                "documentation": test.documentation,
                "not_checked": test.not_checked,
                "rows_not_run": test.rows_not_run,
                "rows": [asdict(row) for row in test.rows],
            }
            for test in tests
        ],
    }
    return json.dumps(content, indent=1) + "\n"


def format_results_as_markdown(tests: Sequence[FinishedTest], title: str, sign_off: SignOff = NO_SIGN_OFF) -> str:
    """Format test results as Markdown.

    The text gives the verdict and the test counts, followed by a table of the unsuccessful and flaky tests.
    """
    verdict = compute_overall_verdict(test.outcome for test in tests)
    explanation = explain_verdict(tests)
    lines = [
        f"## {escape_markdown(title)}: {verdict.value}",
        "",
        f"{explanation[:1].upper()}{explanation[1:]}. {format_outcome_counts(tests)}.",
    ]
    if labs := describe_labs(tests):
        lines += ["", f"Lab {escape_markdown(labs)}."]
    if sign_off.managers:
        lines += ["", f"Managers: {escape_markdown(sign_off.managers)}."]
    for name, value in sign_off.metadata.items():
        lines += ["", escape_markdown(f"{name}: {value}")]
    if remarkable := list_remarkable_tests(tests):
        lines += ["", "| test | outcome | seconds | why | notes |", "|---|---|---|---|---|"]
    for test, reason in remarkable:
        why = "passed at a later attempt" if test.flaky else reason[:MAX_REASON_LENGTH]
        notes = "; ".join(filter(None, test.documentation.splitlines()))
        cells = (test.label, test.outcome.value, f"{test.seconds:.0f}", why, notes)
        lines.append(f"| {' | '.join(map(escape_markdown, cells))} |")
    if not_run := list_not_run(tests):
        lines += ["", *(f"- not run: {escape_markdown(line)}" for line in not_run)]
    if not_checked := list_not_checked(tests):
        lines += ["", *(f"- not checked: {escape_markdown(line)}" for line in not_checked)]
    if sign_off.last_failures:
        lines += [
            "",
            "Failures of the last run:",
            "",
            *(f"- {escape_markdown(line)}" for line in sign_off.last_failures),
        ]
    if sign_off.answers:
        lines += [
            "",
            f"Requirements: {count_answers(sign_off.answers)}.",
            "",
            "| requirement | result | tests |",
            "|---|---|---|",
        ]
        for answer in sign_off.answers:
            texts = (f"{answer.name} {answer.text}", answer.state, answer.details)
            lines.append(f"| {' | '.join(map(escape_markdown, texts))} |")
    return "\n".join([*lines, ""])


def format_github_annotations(tests: Sequence[FinishedTest]) -> Iterator[str]:
    """Yield a GitHub Actions error annotation for each failure, with the file and line where it occurred.

    In a table-driven test, this is the line of the failed row. Otherwise, it is the first line of the test.

    See https://docs.github.com/actions/reference/workflow-commands-for-github-actions
    """
    for test in tests:
        for failure in split_failures(test.message) if test.outcome in UNSUCCESSFUL_OUTCOMES else ():
            row_label_match = re.match(ROW_LABEL_REGEX, failure)
            row_location_match = FILE_AND_LINE_PATTERN.match(row_label_match[0]) if row_label_match else None
            file, line_number = row_location_match.groups() if row_location_match else test.place.rpartition(":")[::2]
            properties = {"file": file, "line": line_number, "title": test.name}
            formatted_properties = ",".join(
                f"{name}={_escape_annotation_property(value)}" for name, value in properties.items() if value
            )
            message = "\n".join(to_plain_text_lines(failure[row_label_match.end() :] if row_label_match else failure))
            yield f"::error {formatted_properties}::{_escape_annotation_message(message)}"


def _escape_annotation_message(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")


def _escape_annotation_property(text: str) -> str:
    return _escape_annotation_message(text).replace(":", "%3A").replace(",", "%2C")
