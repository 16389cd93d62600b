"""Parse and check job promises. A promise is a requirement, such as ``same output``, that must hold under a fault.

Promises are checked by comparing a run under the fault with a fault-free run.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import timedelta
from typing import Self

from sage_apps.driver import ProgramResult
from sage_apps.jobs.result_files import ResultContent
from sage_apps.judge.promise import Promise
from sage_apps.observers.job_output import ANSI_ESCAPE_PATTERN, FORWARDED_LINE_PREFIX_PATTERN
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.times import parse_timedelta

SAME_OUTPUT_PHRASE = "same output"
FINISH_WITHIN_PHRASE = "finish within"
_NUMBER_PATTERN = re.compile(r"-?\d[\d.,]*")
_TIME_PATTERN = re.compile(
    r"\d[\d.,]* ?(?:[mnuµ]?s|secs?|seconds?|min(?:ute)?s?|h|hours?|\w*/s(?:ec)?)\b|\d+:\d\d[\d:.]*"
    r"|\b(?:took|elapsed|time|duration|seconds|latency|throughput)\W{1,3}[\d.,]+",
    re.IGNORECASE,
)
"""Matches a duration, a time of day or a rate. Rounded, these can be equal in two runs without faults."""


@dataclass(frozen=True)
class JobPromise:
    """A requirement that a job must meet under a fault.

    ``same output`` means that the job must print the same output as in a fault-free run. ``finish within 60 s`` sets a
    time limit.
    """

    phrase: str
    time_limit: timedelta | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a requirement such as ``finish within 60 s``. Raises ValueError if the text is not recognised."""
        phrase = normalise_name(text)
        if phrase == SAME_OUTPUT_PHRASE:
            return cls(phrase)
        if match := re.fullmatch(rf"{FINISH_WITHIN_PHRASE} (.+)", phrase):
            limit = parse_timedelta(match[1])
            return cls(f"{FINISH_WITHIN_PHRASE} {limit.total_seconds():g} s", limit)
        examples = [SAME_OUTPUT_PHRASE, f"{FINISH_WITHIN_PHRASE} 60 s"]
        raise ValueError(
            f"unknown promise '{text}'{format_suggestion(text, examples)} Promises of a job are: {', '.join(examples)}"
        )

    def __str__(self) -> str:
        return self.phrase


class ApplicationPromise(str):
    """A requirement that a job or a service must meet under a fault."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a requirement for a job or a service. Raises ValueError if the text is not recognised."""
        is_job_promise = normalise_name(text).split()[:1] in (
            SAME_OUTPUT_PHRASE.split()[:1],
            FINISH_WITHIN_PHRASE.split()[:1],
        )
        return cls((JobPromise if is_job_promise else Promise).parse(text))


def extract_driver_output(result: ProgramResult, baseline_lines: Collection[str] | None = None) -> list[str]:
    """Return the lines that the job's driver printed, excluding lines that Ray forwarded from other processes.

    Forwarded lines are recognised by a prefix such as ``(raylet)``. A raylet's messages go to standard error, unless
    the job sets its own RAY_RUNTIME_ENV_HOOK; then only their first line is marked. If ``baseline_lines`` (the output
    of a fault-free run) is given, such a message is assumed to continue until the next of those lines.
    """
    lines, is_in_raylet_message = [], False
    for line in filter(str.strip, ANSI_ESCAPE_PATTERN.sub("", result.output).splitlines()):
        if prefix_match := FORWARDED_LINE_PREFIX_PATTERN.match(line):
            is_in_raylet_message = is_in_raylet_message or prefix_match[1] == "raylet"
        elif not is_in_raylet_message or baseline_lines is None or line in baseline_lines:
            lines.append(line)
            is_in_raylet_message = False
    return lines


def count_unattributed_lines(baseline: ProgramResult, result: ProgramResult) -> int:
    """Count the new lines that follow a raylet's message, and so may be the raylet's or the job's."""
    return len(extract_driver_output(result)) - len(extract_driver_output(result, extract_driver_output(baseline)))


def describe_output_difference(baseline: ProgramResult, result: ProgramResult, *, ignore_order: bool = False) -> str:
    """Describe how a job's output differs from that of the fault-free run. Return an empty string if they match."""
    baseline_lines = extract_driver_output(baseline)
    baseline_content, actual_content = (
        ResultContent(lines, "lines", not ignore_order)
        for lines in (baseline_lines, extract_driver_output(result, set(baseline_lines)))
    )
    difference = baseline_content.describe_difference(actual_content)
    return difference and f"its output differs from the run without faults: {difference}"


def mask_numbers(line: str) -> str:
    return _NUMBER_PATTERN.sub("0", line.strip())


def find_changed_line(baseline: ProgramResult, result: ProgramResult, get_control: Callable[[], ProgramResult]) -> str:
    """Describe a line that a fault has changed or removed, or return an empty string.

    A line does not count if those of its form vary without faults too. ``get_control`` returns such a second run.
    """
    normal, actual = _group_by_form(baseline), _group_by_form(result)
    for form, lines in normal.items():
        if (missing := lines - actual[form]) and _group_by_form(get_control())[form] == lines:
            now = next((f"'{line}'" for line in actual[form] - lines), "not")
            return f"it printed '{next(iter(missing))}' twice without faults, and {now} now"
    return ""


def _group_by_form(result: ProgramResult) -> dict[str, Counter[str]]:
    groups: dict[str, Counter[str]] = defaultdict(Counter)
    for line in extract_driver_output(result):
        text = _TIME_PATTERN.sub("TIME", line.strip())
        groups[mask_numbers(text)][text] += 1
    return groups
