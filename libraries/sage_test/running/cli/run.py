"""Commands that run suites or merge their results, and then print the verdict."""

from __future__ import annotations

import os
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from sage_cli.data import get_bundled_path
from sage_cli.sudo import prepare_output_directory
from sage_test.running.cli.options import (
    add_file_options,
    add_selection_options,
    hand_back_path,
    integer_option,
    outputdir_option,
    run_directory_argument,
    variable_option,
)
from sage_test.running.cli.sign_off import (
    add_list_options,
    make_sign_off_options,
    managers_option,
    put_first_on_python_path,
    read_lists,
)
from sage_test.running.cli.try_application import try_job

BUILT_IN_SUITES_DIRECTORY = get_bundled_path("resources")
"""The directory of the suites that commands run internally."""


@click.command("run")
@add_selection_options
@outputdir_option("results")
@integer_option("--rerun", 0, "Maximum reruns of a failed test.", minimum=0, envvar="RERUN")
@integer_option("--processes", 1, "Labs among which to divide the tests.", envvar="PROCESSES")
@click.option("--shard", metavar="K/N", help="Run shard K of N, balanced by duration; see `sage-test merge`.")
@click.option("--repeat", type=click.IntRange(min=1), default=1, metavar="TIMES", help="Runs per test.")
@click.option("--exitonfailure", "-X", is_flag=True, help="Stop after the first failed test.")
@click.option("--pause-on-fail", is_flag=True, help="Pause at a failed step and print how to inspect the lab.")
@add_list_options
@managers_option
@variable_option
@add_file_options
def run(
    suites: tuple[str, ...],
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    tests: tuple[str, ...],
    variables: tuple[str, ...],
    variable_files: tuple[str, ...],
    argument_files: tuple[str, ...],
    outputdir: Path,
    rerun: int,
    processes: int,
    shard: str | None,
    repeat: int,
    exitonfailure: bool,
    pause_on_fail: bool,
    **sign_off: str | None,
) -> None:
    """Run suites and print the verdict.

    A suite is a path, or the name of a suite in your project's robot/ directory or among the standard suites. To select
    one row of a table, give --test the table's name and the row's first words.

    The exit status is that of `sage-test verdict`. A test that fails and then passes on a rerun is flaky. The files of
    each attempt are kept in attempt-1, attempt-2 and so on.

    Environment: KEEP_LAB=1 keeps the lab after the run, KEEP_LAB=on-fail only if a test failed. KEEP_LAB=warm
    also keeps an application's packages, Ray and Serve for the next run. ROBOT_OPTIONS passes
    any other option to robot.

    \b
    Examples:
      sage-test run lifecycle
      sage-test run robot/lifecycle.robot
      sage-test run --test "Processes: raylet killed" --repeat 20 robot/failure.robot
      sage-test run --exclude slow --rerun 1 robot/failure.robot robot/recovery.robot
      KEEP_LAB=on-fail sage-test run -X --test "Dashboard Answers" robot/lifecycle.robot
    """
    from sage_harness.labs.keep_lab import PAUSE_ON_FAIL_ENV_VAR
    from sage_results.recording.identity import REPETITION_SEPARATOR
    from sage_test.running.attempts import rerun_failed_tests
    from sage_test.running.robot_options import make_robot_options
    from sage_test.running.robot_process import USAGE_ERROR_EXIT_CODE
    from sage_test.running.rows import make_row_and_repeat_options
    from sage_test.running.run import run_suites
    from sage_test.running.selection import check_test_names, is_spare_shard
    from sage_test.running.shards import make_shard_options

    repetition_name_patterns = [f"{name}{REPETITION_SEPARATOR}*" for name in tests] if repeat > 1 else []
    test_filters = {"include": include, "exclude": exclude, "test": (*tests, *repetition_name_patterns)}
    options = make_robot_options(argumentfile=argument_files, variablefile=variable_files)
    options += [*make_sign_off_options(**sign_off), *make_robot_options(variable=variables)]
    options += ["--exitonfailure"] if exitonfailure else []
    if pause_on_fail:
        if processes > 1 or not sys.stdin.isatty():
            raise click.UsageError("--pause-on-fail needs a terminal and a single process")
        os.environ[PAUSE_ON_FAIL_ENV_VAR] = "1"
    prerun_modifier_options = [*make_row_and_repeat_options(tests, repeat), *make_shard_options(shard, test_filters)]
    check_test_names(tests, options, suites)
    exit_status = run_suites(
        outputdir, [*options, *prerun_modifier_options, *make_robot_options(**test_filters)], suites, processes
    )
    if shard and is_spare_shard(outputdir):
        click.echo(f"the other shards have all tests; merge {outputdir} with them")
        return
    if rerun and exit_status < USAGE_ERROR_EXIT_CODE:
        # Omit the tag filters: the failed tests are selected by name, and a filter could only exclude some of them.
        rerun_failed_tests(outputdir, options, suites, rerun)
    _print_verdict(outputdir)


@click.command("rerun")
@run_directory_argument
@integer_option("--times", 1, "Maximum reruns of a failed test.")
@variable_option
def rerun(directory: Path, times: int, variables: tuple[str, ...]) -> None:
    """Rerun the failed tests of a finished run and merge the results.

    DIRECTORY is the run's output directory (default: results). Every attempt is kept, and the verdict is the same as
    with `sage-test run --rerun`. The run's variables and variable files apply again, except for secrets.
    """
    from sage_results.report.outputs import is_output_complete, read_robot_output
    from sage_test.running.attempts import read_earlier_options, rerun_failed_tests
    from sage_test.running.robot_options import make_robot_options
    from sage_test.running.run import find_output_file
    from sage_test.running.selection import list_sources

    prepare_output_directory(directory)
    if not is_output_complete(output_path := find_output_file(directory)):
        raise click.UsageError(f"the run in {directory} broke off, so it cannot be rerun; run its suites again")
    suites = list(map(str, list_sources(read_robot_output(output_path).suite)))
    options = [*read_earlier_options(directory), *make_robot_options(variable=variables)]
    for option, value in reversed(list(pairwise(options))):
        if option == "--pythonpath":
            put_first_on_python_path(value)
    rerun_failed_tests(directory, options, suites, times)
    _print_verdict(directory)


@click.command("merge")
@click.argument("runs", nargs=-1, required=True, type=click.Path(path_type=Path, exists=True, file_okay=False))
@outputdir_option("results")
@add_list_options
def merge(runs: tuple[Path, ...], outputdir: Path, **lists: str | None) -> None:
    """Merge shards, or runs on several labs, into one report, and print the verdict.

    RUNS are their output directories. Keep them: the report links to them. The verdict is that of `sage-test verdict`.

    \b
    Examples:
      sage-test run --shard 1/2 --outputdir results/1 robot      on one machine
      sage-test run --shard 2/2 --outputdir results/2 robot      on another one
      sage-test merge results/1 results/2
    """
    from sage_test.running.run import find_output_file
    from sage_test.running.shards import merge_runs

    merge_runs(runs, outputdir, read_lists([*map(find_output_file, runs)], **lists))
    _print_verdict(outputdir)


@click.command(
    "explore",
    params=[
        param
        for param in try_job.params
        if param.name not in {"job", "target", "lasting", "when", "times", "notice", "save", "outputdir"}
    ],
)
@click.argument("job", nargs=-1, metavar="[APPLICATION]")
@click.option(
    "--save",
    type=click.Path(path_type=Path, dir_okay=False),
    callback=hand_back_path,
    help="Write the failing suite to this new file.",
)
@click.option(
    "--minutes",
    type=click.FloatRange(min=0, min_open=True),
    default=30.0,
    show_default=True,
    help="How long to search.",
)
@click.option("--seed", type=click.IntRange(min=0), help="Random seed.  [default: a new one]")
@outputdir_option("results/explore")
def explore(
    minutes: float,
    seed: int | None,
    outputdir: Path,
    **try_options: Any,  # noqa: ANN401 - the options of `try`
) -> None:
    """Search for a fault that your application does not survive.

    APPLICATION and its options are those of `sage-test try`. Faults, targets and timing are random, so a pass does not
    rule out a bug. A failure is reduced to a minimal case, replayed, and saved as a suite.

    Without APPLICATION, the standard workloads are tested, and you can resume an interrupted search with its seed.

    \b
    Examples:
      sage-test explore serve.yaml --requests requests.csv --dependency postgresql --minutes 10
      sage-test explore --minutes 60
    """
    context = click.get_current_context()
    if try_options["job"]:
        from sage_test.trial.search import RandomFaultSearch

        if (save_path := try_options.pop("save")) and save_path.exists():
            raise click.UsageError(f"{save_path} exists already; name a new file for --save")
        search = RandomFaultSearch(minutes, seed, outputdir, save_path)
        context.invoke(
            try_job,
            **try_options,
            target="",
            lasting="",
            when="",
            times=None,
            notice=None,
            save=None,
            outputdir=outputdir,
            search=search,
        )
        return
    for option in context.command.params:
        if option.name in try_options and context.get_parameter_source(option.name) is ParameterSource.COMMANDLINE:
            raise click.UsageError(f"{option.opts[0]} needs an APPLICATION; name your script or Serve config")
    _run_built_in_suite("explore", outputdir, f"MINUTES:{minutes}", f"SEED:{'' if seed is None else seed}")
    _print_verdict(outputdir)


def _run_built_in_suite(name: str, directory: Path, *variables: str) -> None:
    from sage_test.running.robot_options import make_robot_options
    from sage_test.running.run import run_suites

    run_suites(directory, make_robot_options(variable=variables), [str(BUILT_IN_SUITES_DIRECTORY / f"{name}.robot")])


def _print_verdict(directory: Path) -> None:
    from sage_results.report.outputs import OUTPUT_FILE_NAME
    from sage_results.report.page import REPORT_FILE_NAME as PAGE
    from sage_results.report.sign_off import judge_runs, print_verdict
    from sage_test.running.attempts import ROBOT_REPORT_FILE_NAME

    report_path = next(
        (report_path for report_path in (directory / PAGE, directory / ROBOT_REPORT_FILE_NAME) if report_path.exists()),
        directory,
    )
    click.echo(f"\nopen: {report_path.resolve()}")
    print_verdict(judged := judge_runs([directory / OUTPUT_FILE_NAME]))
    sys.exit(judged.exit_status)
