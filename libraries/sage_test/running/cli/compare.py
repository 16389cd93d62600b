"""Commands that run the same tests under different conditions, such as Ray releases, and compare the results."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from sage_test.running.cli.options import (
    SUITE_PARAM_TYPE,
    integer_option,
    outputdir_option,
    run_directory_argument,
    test_name_option,
)
from sage_test.running.cli.sign_off import resolve_managers


@click.command("compare")
@click.argument("runs", nargs=-1, required=True, type=SUITE_PARAM_TYPE, metavar="RUN|SUITE...")
@click.option("--ray", "releases", multiple=True, metavar="RELEASE", help="Run the suites on this Ray release.")
@click.option("--managers", multiple=True, metavar="FILE|MODULE", help="Run the suites with these managers.")
@outputdir_option("results/compare")
def compare(runs: tuple[str, ...], releases: tuple[str, ...], managers: tuple[str, ...], outputdir: Path) -> None:
    """Compare runs in a Markdown table: each test's duration, or its outcome and reason.

    RUN is the output directory of a run; its name heads the column. With --ray or --managers (both repeatable), the
    arguments are suites instead. They are run once per option value, and each run is saved in a directory named after
    that value. Failed tests do not affect the exit status.

    \b
    Examples:
      sage-test compare --ray 2.49.2 --ray 2.60.1 robot/lifecycle.robot
      sage-test compare --managers sage_cluster --managers resources/managers/ray-up.yaml robot/lifecycle.robot
      sage-test compare results/monday results/tuesday
    """
    from sage_results.report.comparison import format_comparison_table
    from sage_test.running.run import read_finished_tests
    from sage_test.running.side_by_side import run_with_cluster_manager, run_with_ray_release

    if releases and managers:
        raise click.UsageError("--ray and --managers are mutually exclusive")
    directories = [run_with_ray_release(release, outputdir, runs) for release in releases]
    directories += [run_with_cluster_manager(resolve_managers(name), outputdir, runs) for name in managers]
    directories = directories or [Path(run) for run in runs]
    run_names = [directory.name for directory in directories]
    if len({*run_names}) < len(run_names):
        run_names = [str(directory) for directory in directories]
    if len({*run_names}) < len(run_names):
        raise click.UsageError(f"two of {', '.join(map(str, directories))} are the same run; name each once")
    click.echo(format_comparison_table(dict(zip(run_names, map(read_finished_tests, directories), strict=True))))


@click.command("bisect")
@click.argument("suite", type=SUITE_PARAM_TYPE)
@click.option("--good", required=True, metavar="RELEASE", help="A Ray release on which the test passes.")
@click.option("--bad", required=True, metavar="RELEASE", help="A later release on which it fails.")
@test_name_option
@integer_option("--tries", 3, "Runs per release.")
@outputdir_option("results/bisect")
def bisect(suite: str, good: str, bad: str, test: str, tries: int, outputdir: Path) -> None:
    """Find the first Ray release on which a test fails, by binary search.

    A release counts as bad if more than half of its runs fail.

    \b
    Examples:
      sage-test bisect --good 2.49.2 --bad 2.60.1 --test "Dashboard Answers" robot/lifecycle.robot
    """
    from sage_test.running.side_by_side import find_first_failing_release

    click.echo(
        f"the first failing release is Ray {find_first_failing_release(good, bad, test, suite, tries, outputdir)}"
    )


@click.command("vary")
@click.argument("suite", type=SUITE_PARAM_TYPE)
@click.option("--env", "setting", required=True, metavar="NAME=VALUE,...", help="Variable and the values to try.")
@test_name_option
@integer_option("--times", 20, "Runs per value.")
@outputdir_option("results/vary")
def vary(suite: str, setting: str, test: str, times: int, outputdir: Path) -> None:
    """Measure a test's pass rate for each value of an environment variable.

    The variable is set for Ray on all nodes. Pass rates have 95% confidence intervals; if two intervals overlap, the
    values may make no difference.

    \b
    Examples:
      sage-test vary --env RAY_gcs_rpc_server_reconnect_timeout_s=5,60 --test "A Flapping*" robot/recovery.robot
    """
    from sage_results.report.comparison import format_pass_rate
    from sage_test.running.side_by_side import run_with_env_variable

    name, separator, values_text = setting.partition("=")
    if not (name and separator):
        raise click.UsageError(f"--env is {setting}, expected a name and values, such as RAY_x=5,60")
    env_assignments = [f"{name}={value}" for value in values_text.split(",")]
    pass_rates = [
        format_pass_rate(run_with_env_variable(assignment, test, suite, times, outputdir))
        for assignment in env_assignments
    ]
    click.echo(
        "\n".join(
            f"{assignment}: {pass_rate}" for assignment, pass_rate in zip(env_assignments, pass_rates, strict=True)
        )
    )


@click.command("investigate")
@run_directory_argument
@integer_option("--times", 5, "Runs per variant.")
def investigate_failure(directory: Path, times: int) -> None:
    """Find what caused a failure: a change in the suites, the managers or Ray.

    Each test that failed in DIRECTORY (default: results) is first rerun unchanged. Then the suites, the managers and
    Ray are reverted, one at a time, to their versions in the last passing run of that suite in DIRECTORY.

    \b
    Examples:
      sage-test investigate results/lifecycle --times 10
    """
    from sage_results.recording.verdict import Outcome
    from sage_results.report.green import load_last_passing_run
    from sage_test.running.investigation import describe_likely_cause, investigate_failure
    from sage_test.running.run import read_finished_tests

    failed_tests = [test for test in read_finished_tests(directory) if test.outcome is Outcome.FAILED]
    last_passing_run = (
        load_last_passing_run(directory, failed_tests[0].name.partition(".")[0]) if failed_tests else None
    )
    if failed_tests and not last_passing_run:
        raise click.ClickException(f"{directory} has no green run of this suite to compare with")
    for test in failed_tests:
        click.echo(f"{test.name}: {test.failure_summary}")
        failure_rate_by_variant = investigate_failure(
            test, last_passing_run or {}, times, Path.cwd(), directory / "investigation"
        )
        click.echo(f"  {describe_likely_cause(failure_rate_by_variant)}")


@click.command("defects")
@click.argument("wanted", nargs=-1, metavar="[NAME|NUMBER]...")
@click.option("--suite", help="Only defects that this suite must catch, such as connection.")
@click.option("--shard", metavar="K/N", help="Only shard K of N. A defect's name determines its shard.")
@integer_option("--lanes", 1, "Number of parallel runs.")
@click.option("--list", "only_list", is_flag=True, help="Only list the defects.")
@outputdir_option("results/defects")
def defects(
    wanted: tuple[str, ...], suite: str | None, shard: str | None, lanes: int, only_list: bool, outputdir: Path
) -> None:
    """Plant defects in a copy of the managers: each must make its test fail.

    A defect is caught only if its test fails with the defect and passes without it. The failure must come from one of
    the test's own checks, not from a setup, Given step or teardown. If the test misses the defect, its whole suite is
    run. Each defect gets its own lab. The exit status is 1 if any defect was not caught. The verdicts are saved in
    trials.json, and each log in a directory named after the defect's number.

    \b
    Examples:
      sage-test defects --list
      sage-test defects --suite connection
      sage-test defects 17 "the dashboard listens on every address" --lanes 2
      sage-test defects --shard 3/30
    """
    from sage_test.running.defects import read_defects, run_mutation_tests
    from sage_test.running.shards import parse_shard

    shard_number, shard_count = parse_shard(shard or "1/1")
    selected_defects = {
        number: defect
        for number, defect in enumerate(read_defects(), 1)
        if (not wanted or {str(number), defect.name} & {*wanted})
        and (not suite or defect.caught_by.startswith(f"{suite} / "))
        and defect.compute_shard_number(shard_count) == shard_number
    }
    if not selected_defects or {*wanted} - {
        *map(str, selected_defects),
        *(defect.name for defect in selected_defects.values()),
    }:
        raise click.UsageError("there is no such defect; 'sage-test defects --list' shows all")
    if only_list:
        for number, defect in selected_defects.items():
            click.echo(f"{number:4}  {defect.name}: {defect.harm}  [{defect.caught_by}]")
        return
    caught_count = sum(
        defect_result.verdict == "caught" for defect_result in run_mutation_tests(selected_defects, lanes, outputdir)
    )
    click.echo(f"{caught_count} of {len(selected_defects)} defects were caught")
    sys.exit(0 if caught_count == len(selected_defects) else 1)


@click.command("negative-control")
@click.argument("suites", nargs=-1, required=True, type=SUITE_PARAM_TYPE)
@outputdir_option("results/negative-control")
def negative_control(suites: tuple[str, ...], outputdir: Path) -> None:
    """Check that tests fail when the managers do nothing.

    Runs the suites with managers that skip each `When` step and report success. Tests without such a step, and tests
    tagged idempotent, are skipped. A test that still passes proves nothing: it is listed, and the exit status is 1.
    It is 4 if a test got no verdict, as when the lab cannot run it.

    \b
    Examples:
      sage-test negative-control robot/lifecycle.robot
    """
    from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, Outcome
    from sage_test.running.negative_control import run_with_cluster_operations_disabled

    tests = [
        test for test in run_with_cluster_operations_disabled(suites, outputdir) if test.outcome is not Outcome.SKIPPED
    ]
    passed_test_names = [test.name for test in tests if test.outcome is Outcome.PASSED]
    click.echo(
        "\n".join(
            [f"{len(passed_test_names)} of {len(tests)} tests passed although nothing was done", *passed_test_names]
        )
    )
    unjudged = [test for test in tests if test.outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE}]
    for test in unjudged:
        click.echo(f"{test.outcome}, so not known to notice it: {test.name}")
    if passed_test_names or not tests:
        sys.exit(1)
    sys.exit(EXIT_STATUS_BY_OUTCOME[Outcome.INCONCLUSIVE] if unjudged else 0)
