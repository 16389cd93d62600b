"""The `check` and `plan` commands, which inspect suites without running them on any machine."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli import json_option, wants_json
from sage_test.running.cli.options import add_file_options, add_selection_options, variable_option
from sage_test.running.cli.sign_off import add_list_options, make_sign_off_options, managers_option

if TYPE_CHECKING:
    from sage_test.running.durations import DurationsByTest
    from sage_test.running.plan import PlannedTest
    from SageLibrary.checker.dry_run_messages import MessagePrinter

WORKLOAD_HISTORY_FILE_SUFFIX = ".jsonl"
"""The suffix of history files, which record the requests and results of a workload."""


@click.command("check")
@add_selection_options
@add_list_options
@managers_option
@variable_option
@add_file_options
def check(
    suites: tuple[str, ...],
    requirement_list: str | None,
    known_failures: str | None,
    managers: str | None,
    **robot_options: tuple[str, ...],
) -> None:
    """Check suites for mistakes without running them.

    Finds misspelt names, lost separators, invalid values and missing files, and warns where a step may be meant. Needs
    no lab and writes no results. Given a recorded workload history (results/work/*.jsonl) instead, checks it for broken
    promises. ROBOT_OPTIONS applies as in a run. Exits with 1 on errors, and with 4 if a history is inconclusive.

    \b
    Examples:
      sage-test check robot
      sage-test check --variable WORKER_COUNT:10 robot/scaling.robot
      sage-test check results/work/001.jsonl
    """
    from sage_test.running.durations import format_test_count

    history_files = [Path(suite) for suite in suites if suite.endswith(WORKLOAD_HISTORY_FILE_SUFFIX)]
    if history_files:
        if len(history_files) < len(suites):
            raise click.UsageError("suites and histories cannot be checked in one command")
        sys.exit(_check_workload_histories(history_files))
    tests, printer = _plan_tests_and_print_errors(
        suites, {}, make_sign_off_options(requirement_list, known_failures, managers), **robot_options
    )
    invalid_tests = [test for test in tests if test.problem]
    for problem in dict.fromkeys(line for test in invalid_tests for line in test.problem.splitlines()):
        click.echo(problem)
    if invalid_tests:
        summary = f"{len(invalid_tests)} of them cannot run"
    elif printer.warning_count and not printer.has_errors:
        summary = f"{printer.warning_count} warning{'s' * (printer.warning_count > 1)}"
    else:
        summary = "but the files have errors" if printer.has_errors else "nothing is misspelt"
    click.echo(f"{format_test_count(len(tests))}, {summary}")
    sys.exit(1 if invalid_tests or printer.has_errors else 0)


@click.command("plan")
@add_selection_options
@variable_option
@add_file_options
@click.option(
    "--results",
    type=click.Path(path_type=Path),
    default=Path("results"),
    show_default=True,
    help="Earlier runs, for the estimates.",
)
@json_option()
def plan(suites: tuple[str, ...], results: Path, **robot_options: tuple[str, ...]) -> None:
    """List the tests with their nodes, faults and estimated duration.

    Needs no lab. Exits with 1 if an import fails or a test cannot run, for example because of a misspelt keyword.

    \b
    Examples:
      sage-test plan --exclude slow robot
      sage-test plan --include destructive --json robot
    """
    from sage_test.running.durations import find_recording_files, read_recorded_durations
    from sage_test.running.plan import format_plan_as_json, format_plan_as_text

    tests, printer = _plan_tests_and_print_errors(
        suites, read_recorded_durations(find_recording_files(results)), [], **robot_options
    )
    click.echo(format_plan_as_json(tests) if wants_json() else format_plan_as_text(tests))
    sys.exit(1 if printer.has_errors or any(test.problem for test in tests) else 0)


def _plan_tests_and_print_errors(
    suites: tuple[str, ...],
    durations: DurationsByTest,
    options: list[str],
    argument_files: tuple[str, ...],
    variable_files: tuple[str, ...],
    **robot_options: tuple[str, ...],
) -> tuple[list[PlannedTest], MessagePrinter]:
    """List the tests with a dry run, and print Robot's errors and warnings. Return (tests, printer)."""
    from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints

    from sage_test.running.plan import list_character_problems, plan_tests
    from sage_test.running.robot_options import make_robot_options
    from sage_test.running.selection import check_test_names
    from SageLibrary.checker.dry_run_messages import MessagePrinter

    if character_errors := list_character_problems(suites):
        raise click.ClickException(
            "\n".join(["the suites have encoding errors or look-alike characters:", *character_errors])
        )
    printer = MessagePrinter()
    try:
        files = make_robot_options(argumentfile=argument_files, variablefile=variable_files) + options
        check_test_names(robot_options["tests"], files, suites)
        tests = plan_tests(suites, durations, files=files, printer=printer, **robot_options)
    except DataError as error:
        raise click.UsageError(str(error)) from error
    return tests, printer


def _check_workload_histories(history_files: list[Path]) -> int:
    """Check whether the given workload histories violate any guarantee. Print the results and return an exit status.

    Each file records what a workload did during a test, and which guarantees the test required.
    """
    from sage_apps.judge.history import read_history
    from sage_apps.judge.judge import evaluate_history
    from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, Outcome

    try:
        evaluation_by_path = {path: evaluate_history(read_history(path)) for path in history_files}
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    for path, evaluation in evaluation_by_path.items():
        click.echo(f"{path}: {evaluation.format_summary()}")
        if evaluation.violations:
            click.echo(evaluation.format_violations())
    if any(evaluation.violations for evaluation in evaluation_by_path.values()):
        return EXIT_STATUS_BY_OUTCOME[Outcome.FAILED]
    return (
        EXIT_STATUS_BY_OUTCOME[Outcome.INCONCLUSIVE]
        if any(evaluation.inconclusive_reason for evaluation in evaluation_by_path.values())
        else 0
    )
