"""List the tests of a run with their nodes, faults and estimated durations, without running them."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from robot import result
from robot.conf import RobotSettings  # type: ignore[import-untyped]  # it has no type hints
from robot.running import TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.vocabulary.node_name import is_valid_node_name
from sage_harness.vocabulary.target import AND, WORDS
from sage_harness.vocabulary.workload import list_workload_names
from sage_test.running.durations import (
    DurationEstimate,
    DurationsByTest,
    estimate_duration,
    estimate_time_factor,
    format_duration,
    format_test_count,
    read_slowdown_of_next_lab,
)
from sage_test.running.robot_options import build_suite, make_robot_options, make_table_options
from sage_test.running.rows import make_row_and_repeat_options
from SageLibrary.checker.dry_run_characters import find_character_errors
from SageLibrary.checker.dry_run_messages import MessagePrinter
from SageLibrary.checker.dry_run_places import format_location
from SageLibrary.checker.dry_run_plan import FAULT_NAMES, ArgumentCollector, normalize_case_and_spaces


@dataclass(frozen=True)
class PlannedTest:
    """A test found by a dry run, with the nodes and faults that it uses.

    ``problem`` says why the test cannot run, or is empty. ``met`` lists the (fault, workload) pairs that the test
    combines in a single step.
    """

    suite: str
    name: str
    tags: tuple[str, ...]
    nodes: tuple[str, ...]
    faults: tuple[str, ...]
    expected: DurationEstimate
    problem: str
    met: tuple[tuple[str, str], ...] = ()


def plan_tests(
    paths: Sequence[str | Path],
    durations: DurationsByTest,
    *,
    include: Sequence[str] = (),
    exclude: Sequence[str] = (),
    tests: Sequence[str] = (),
    variables: Sequence[str] = (),
    files: Sequence[str] = (),
    printer: MessagePrinter | None = None,
) -> list[PlannedTest]:
    """Use a dry run to list the tests that robot would run with these paths and options.

    ``files`` has robot's options for argument files and variable files. ROBOT_OPTIONS applies too.
    No machine is contacted. Raises robot.errors.DataError if a path contains no suite or no test matches.
    Robot's errors and warnings go to ``printer``, if one is given.
    """
    options = make_robot_options(variable=variables, include=include, exclude=exclude, test=tests)
    options += make_table_options(paths)
    suite, settings = build_suite([*files, *make_row_and_repeat_options(tests), *options, *map(str, paths)])
    return plan_suite(suite, settings, durations, printer)


def plan_suite(
    suite: TestSuite, settings: RobotSettings, durations: DurationsByTest, printer: MessagePrinter | None = None
) -> list[PlannedTest]:
    """List the tests of a suite from `build_suite`, by a dry run."""
    argument_collector = ArgumentCollector()
    listeners: list[object] = [argument_collector]
    if printer:
        printer.mark_suites_parsed()
        listeners.append(printer)
    settings["Listeners"] = listeners
    dry_run_result = suite.run(settings)
    factor = estimate_time_factor(read_slowdown_of_next_lab())
    return [_make_planned_test(test, argument_collector, durations, factor) for test in dry_run_result.suite.all_tests]


def list_character_problems(paths: Sequence[str | Path]) -> list[str]:
    """Check the suites for text that Robot would misread, and return a message for each problem.

    The check finds wrong file encodings, and Unicode characters that look like ASCII ones.
    """
    return [f"{format_location(file, line)}: {cause}" for file, line, cause in find_character_errors(map(Path, paths))]


def _make_planned_test(
    test: result.TestCase, argument_collector: ArgumentCollector, durations: DurationsByTest, time_factor: float
) -> PlannedTest:
    estimate = estimate_duration(durations, test)
    argument_values = dict.fromkeys(
        normalize_case_and_spaces(part)
        for cell in argument_collector.arguments_by_test[test.full_name]
        for part in cell.split(AND)
    )
    suite = test.parent.full_name if test.parent else ""
    return PlannedTest(
        suite,
        test.name,
        tuple(test.tags),
        tuple(text for text in argument_values if text in WORDS or is_valid_node_name(text)),
        tuple(
            dict.fromkeys(
                [
                    *(text for text in argument_values if text in FAULT_NAMES),
                    *argument_collector.declared_faults_by_test[test.full_name],
                ]
            )
        ),
        replace(estimate, seconds=estimate.seconds * time_factor),
        "" if test.passed or test.skipped else test.message,
        tuple(dict.fromkeys(argument_collector.fault_workload_pairs[test.full_name])),
    )


def format_plan_as_text(planned_tests: Sequence[PlannedTest]) -> str:
    """Format planned tests as text, with their nodes, faults and total duration.

    A duration is marked with ``~`` if it was not measured on this machine.
    """
    lines: list[str] = []
    suite = ""
    for test in planned_tests:
        if test.suite != suite:
            suite = test.suite
            lines += ["", suite] if lines else [suite]
        destructive_note = "  (destructive)" if "destructive" in test.tags else ""
        lines.append(
            f"  {_format_duration_estimate(test.expected.seconds, is_measured_locally=test.expected.known):>7}  "
            f"{test.name}{destructive_note}"
        )
        for label, names in (("nodes", test.nodes), ("faults", test.faults)):
            if names:
                lines.append(f"           {label}: {', '.join(names)}")
        if test.problem:
            lines += textwrap.indent(f"CANNOT RUN: {test.problem}", " " * 11).splitlines()
    total_seconds = sum(test.expected.seconds for test in planned_tests)
    never_run_here_count = sum(1 for test in planned_tests if not test.expected.known)
    never_run_here_note = (
        f"; {never_run_here_count} never ran here, their times (~) are a guess" if never_run_here_count else ""
    )
    lines += _format_coverage_table(planned_tests)
    return "\n".join(
        [
            *lines,
            "",
            (
                f"{format_test_count(len(planned_tests))}, "
                f"{_format_duration_estimate(total_seconds, is_measured_locally=not never_run_here_count)} "
                f"minutes{never_run_here_note}"
            ),
        ]
    )


def _format_coverage_table(planned_tests: Sequence[PlannedTest]) -> list[str]:
    """Return the lines of a table that shows which faults are tested with which workloads.

    Tested combinations are marked with ``x``. The list is empty if no test combines a fault with a workload.
    """
    fault_workload_pairs = {pair for test in planned_tests for pair in test.met}
    if not fault_workload_pairs:
        return []
    workload_names = list_workload_names()
    faults = sorted({fault for fault, _ in fault_workload_pairs})
    fault_column_width = max(map(len, faults))
    rows = [
        "  ".join(
            [
                f"  {fault:{fault_column_width}}",
                *(
                    ("x" if (fault, workload) in fault_workload_pairs else ".").center(len(workload))
                    for workload in workload_names
                ),
            ]
        )
        for fault in faults
    ]
    return [
        "",
        "faults tested with each workload",
        f"  {'':{fault_column_width}}  {'  '.join(workload_names)}",
        *(row.rstrip() for row in rows),
    ]


def format_plan_as_json(planned_tests: Sequence[PlannedTest]) -> str:
    """Format planned tests as a JSON object with the keys ``tests`` and ``seconds`` (the total duration).

    Each test has an ``expected`` object, which holds the fields of its `DurationEstimate`.
    """
    total_seconds = sum(test.expected.seconds for test in planned_tests)
    return json.dumps({"seconds": total_seconds, "tests": [asdict(test) for test in planned_tests]}, indent=1)


def _format_duration_estimate(seconds: float, *, is_measured_locally: bool) -> str:
    return f"{'' if is_measured_locally else '~'}{format_duration(seconds)}"
