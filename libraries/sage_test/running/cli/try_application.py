"""The `sage-test try` command, which tests a user's application under faults by generating a suite for it."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from platform import python_version
from typing import TYPE_CHECKING

import click

from sage_test.running.cli.options import hand_back_path, outputdir_option

if TYPE_CHECKING:
    from sage_test.trial.request import Trial
    from sage_test.trial.rows import FaultTestRow
    from sage_test.trial.search import RandomFaultSearch

TRIAL_CONSOLE_OPTIONS = ("--console", "sage_test.running.trial_console.TrialProgress", "--maxerrorlines", "NONE")
GENERATED_SUITE_FILE_NAME = "try.robot"


def _reject_repeated_option(_: click.Context, option: click.Parameter, values: tuple[str, ...]) -> str:
    if len(values) > 1:
        suggested_fix = "list several requests in a file for --requests" if option.name == "ask" else "remove one"
        raise click.UsageError(f"{option.opts[0]} is given twice; {suggested_fix}")
    return "".join(values)


non_repeatable_option = partial(click.option, multiple=True, callback=_reject_repeated_option)
"""A ``click.option`` that may be given only once. By default, Click silently drops the first of two values."""


@click.command("try")
@click.argument("job", nargs=-1, required=True, metavar="APPLICATION")
@click.option("--working-dir", default="", metavar="DIRECTORY", help="Directory to upload.  [default: detected]")
@click.option(
    "--requirements",
    "-r",
    multiple=True,
    metavar="FILE",
    help="A requirements file, pyproject.toml, uv.lock or package.  [default: the project's]",
)
@click.option(
    "--mount",
    multiple=True,
    metavar="PATH[:TARGET]",
    help="A large file or directory, such as a model, that the nodes see read-only without an upload.",
)
@click.option(
    "--env",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set an environment variable for the application; {{env.NAME}} inserts a secret.",
)
@click.option(
    "--expect",
    default="",
    metavar="TEXT",
    help="Text that the output, or each response, must contain. A number must match as a whole.",
)
@click.option(
    "--status", metavar="NUMBER", help="Expected exit status, or HTTP statuses: '200 or 404'.  [default: 0, or 200]"
)
@click.option("--results", multiple=True, metavar="PATTERN", help="Job: files to compare with the run without faults.")
@non_repeatable_option("--ask", metavar="REQUEST", help="Service: the request to send.  [default: GET /]")
@non_repeatable_option("--body", metavar="TEXT", help="Service: the body of the request.")
@non_repeatable_option("--body-file", metavar="FILE", help="Service: a file with the body of the request.")
@click.option(
    "--header", multiple=True, metavar="'NAME: VALUE'", help="Service: a header; {{env.NAME}} inserts a secret."
)
@non_repeatable_option(
    "--data", metavar="CSV", help="Service: values for the {{column}} placeholders, one row per request."
)
@non_repeatable_option("--requests", metavar="CSV", help="Service: several weighted requests.")
@non_repeatable_option(
    "--read-back", metavar="REQUEST", help="Service: the request that returns a write's {{unique}} value."
)
@non_repeatable_option(
    "--upgrade", metavar="APPLICATION", help="Service: a version to deploy under traffic, and during each --fault."
)
@non_repeatable_option("--expect-upgraded", metavar="TEXT", help="Service: the value of --expect for that version.")
@click.option("--field", metavar="PATH", help="Service: the JSON field that --expect is compared with.")
@click.option("--rate", type=float, help="Service: requests per second.  [default: 10]")
@click.option(
    "--fault", "faults", multiple=True, metavar="NAME", help="Fault to inject instead of the default set (repeatable)."
)
@non_repeatable_option("--target", metavar="TARGET", help="Target of each --fault, such as 'dependency redis'.")
@non_repeatable_option("--lasting", metavar="TIME", help="Duration of each fault, from its full effect.")
@non_repeatable_option("--when", metavar="MOMENT", help="Moment of each fault: '20 s', or \"log says 'epoch 4'\".")
@click.option("--times", type=click.IntRange(min=1), help="Job: injections of each fault during one run.  [default: 1]")
@click.option(
    "--notice",
    type=float,
    metavar="SECONDS",
    help="Time from an eviction's notice to its power cut.  [default: 10; 30 for a service]",
)
@click.option(
    "--dependency",
    multiple=True,
    metavar="SERVER",
    help="Start a server, such as redis or 'postgresql init=schema.sql'.",
)
@non_repeatable_option("--check", metavar="COMMAND", help="Shell command that must succeed after each recovery.")
@non_repeatable_option("--check-during", metavar="COMMAND", help="Shell command that must succeed during each fault.")
@click.option(
    "--should",
    multiple=True,
    metavar="PROMISE",
    help="Promise to check under each fault, such as 'same output' or 'answer at least 99 %'.",
)
@click.option("--workers", type=click.IntRange(min=1), help="Number of workers.  [default: 3; service: 2]")
@click.option("--cpus", type=click.IntRange(min=1), help="Logical CPUs per worker.  [default: 1; service: 2]")
@click.option("--gpus", type=click.IntRange(min=0), help="Logical GPUs per worker.")
@click.option("--memory", metavar="SIZE", help="Logical memory per worker, such as 8GiB.")
@click.option("--head-cpus", type=click.IntRange(min=0), help="Logical CPUs of the head.  [default: 0]")
@click.option(
    "--gcs-fault-tolerance/--no-gcs-fault-tolerance",
    default=None,
    help="Whether the workers outlive the head.  [default: no]",
)
@click.option(
    "--warm", is_flag=True, help="Reuse and keep the lab, its packages, Ray and Serve, as KEEP_LAB=warm does."
)
@click.option("--timeout", metavar="TIME", help="Limit for the run without faults.  [default: 10 min; service: 2 min]")
@click.option(
    "--save",
    type=click.Path(path_type=Path, dir_okay=False),
    callback=hand_back_path,
    help="Also write the suite to this new file.",
)
@click.option("--details", is_flag=True, help="Print every promise and figure, also of the faults that passed.")
@outputdir_option("results/try")
def try_job(
    job: tuple[str, ...],
    requirements: tuple[str, ...],
    env: tuple[str, ...],
    results: tuple[str, ...],
    faults: tuple[str, ...],
    should: tuple[str, ...],
    working_dir: str,
    workers: int | None,
    cpus: int | None,
    gpus: int | None,
    memory: str | None,
    head_cpus: int | None,
    save: Path | None,
    outputdir: Path,
    header: tuple[str, ...] = (),
    dependency: tuple[str, ...] = (),
    search: RandomFaultSearch | None = None,
    mount: tuple[str, ...] = (),
    gcs_fault_tolerance: bool | None = None,
    details: bool = False,
    warm: bool = False,
    **options: str | float | None,
) -> None:
    """Run your Ray application without faults, then under each fault.

    APPLICATION is a script, a command line after `--`, a Ray Serve config or import path, or a KubeRay manifest,
    whose cluster replaces the defaults of the options below.
    Faults on workers are repeated to hit every deployment, actor class and placement group. The report says whether the
    application survived and, if not, which setting would help. The exit status is that of `sage-test verdict`.

    \b
    Examples:
      sage-test try my_job.py --expect 'answer 42'
      sage-test try --working-dir . --requirements requirements.txt --fault 'power cut' -- python job.py --rows 500
      sage-test try serve.yaml --ask 'GET /price?item=3' --expect 42 --save robot/shop.robot
    """
    from sage_harness.labs.keep_lab import KEEP_LAB_ENV_VAR, KEEP_WARM
    from sage_results.recording.findings import UNTRIED_METADATA_KEY
    from sage_test.running.run import run_suites
    from sage_test.trial.cluster import ClusterOptions
    from sage_test.trial.request import ApplicationOptions, FaultOptions, Trial, TrialOptions
    from sage_test.trial.rows import list_untried_faults

    if warm:
        os.environ[KEEP_LAB_ENV_VAR] = KEEP_WARM
    if save and save.exists():
        raise click.UsageError(f"{save} exists already; name a new file for --save")
    texts = {name: "" if value is None else str(value) for name, value in options.items()}
    row_options = ("target", "lasting", "when", "times", "check", "check_during", "upgrade", "notice")
    row_texts = {name: texts.pop(name) for name in row_options}
    trial_options = TrialOptions(
        job,
        ClusterOptions(_will_build_default_lab(), workers, cpus, gpus, memory, head_cpus, gcs_fault_tolerance),
        working_dir,
        requirements,
        env,
        dependency,
        ApplicationOptions(results=", ".join(results), headers="; ".join(header), **texts),
        FaultOptions(faults, should=should, **row_texts),
        mount,
    )
    try:
        trial = Trial.from_options(trial_options)
        _refuse_other_python(trial.definition.sources.requirements)
        _select_compatible_ray_release(trial.definition.sources.requirements)
    except ValueError as error:
        raise _make_usage_error(str(error)) from error
    suite_text = trial.render_fault_table()
    _validate_suite(suite_text)
    if search:
        suite_text = trial.render_search(search)
        search.delete_old_results()
    _write_suite(suite_text, outputdir / GENERATED_SUITE_FILE_NAME, save)
    print_trial_summary(trial)
    untried = "" if search else ", ".join(list_untried_faults(trial.rows, is_service=trial.application.is_service))
    metadata = ["--metadata", f"{UNTRIED_METADATA_KEY}:{untried}"] * bool(untried)
    robot_options, suite = [*TRIAL_CONSOLE_OPTIONS, *metadata], str(save or outputdir / GENERATED_SUITE_FILE_NAME)
    has_failed = run_suites(outputdir, robot_options, [suite]) != 0
    if has_failed and _select_release_of_dependency(outputdir):
        run_suites(outputdir, robot_options, [suite])
    if search:
        search.save_reproducer(trial.render_suite)
    _print_findings_and_exit(trial.application.name, outputdir, untried, details, trial.rows_by_test_name)


def _write_suite(suite_text: str, *files: Path | None) -> None:
    for file in filter(None, files):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(suite_text, encoding="utf-8")


def print_trial_summary(trial: Trial) -> None:
    """Print the application, its packages and its cluster, as they were detected."""
    app = trial.application
    click.echo(f"{app.kind}: {app.name}" + (f", with the directory {app.working_dir}" if app.working_dir else ""))
    requirements_text = ", ".join(
        dict.fromkeys(
            os.path.relpath(requirement) if requirement.startswith("/") else requirement
            for requirement in trial.definition.sources.requirements
        )
    )
    click.echo(f"dependencies: {re.sub(r'://[^/]*@', '://', requirements_text) or 'none'}")
    click.echo(f"cluster: {trial.cluster.description}")
    if trial.cluster.differences:
        click.echo("\n  ".join(["differences from the manifest:", *trial.cluster.differences]))


def _will_build_default_lab() -> bool:
    """Return whether the test run will build a new container lab with the default settings.

    Return False if a lab exists that is not a warm one, or if the user has chosen a topology or another provider.
    """
    from sage_lab.expiry import is_expiring
    from sage_lab.providers.registry import DEFAULT_PROVIDER
    from sage_lab.state import find_vagrant_project, get_lab_directory, is_lab_complete

    name = get_lab_directory(None).name
    has_fixed_lab = is_lab_complete(name) and not is_expiring(get_lab_directory(name))
    has_custom_lab = has_fixed_lab or find_vagrant_project(name) or os.environ.get("SAGE_LAB_TOPOLOGY")
    return not has_custom_lab and (os.environ.get("SAGE_LAB_PROVIDER") or DEFAULT_PROVIDER) == DEFAULT_PROVIDER


def _refuse_other_python(requirements: tuple[str, ...]) -> None:
    """Raise ValueError if the project excludes this Python, which the default lab's nodes would run."""
    from sage_apps.spec.versions import (
        OTHER_PYTHON_ADVICE,
        describe_other_python,
        read_declared_requirements,
    )

    if _will_build_default_lab() and (
        problem := describe_other_python(read_declared_requirements(requirements), python_version())
    ):
        raise ValueError(f"{problem}; {OTHER_PYTHON_ADVICE}")


def _select_compatible_ray_release(requirements: tuple[str, ...]) -> None:
    """Select a Ray release for the lab that meets the application's requirements. Raises ValueError on failure."""
    from sage_apps.spec.versions import LAB_RAY_VERSION_ENV_VAR, find_required_ray_release

    if os.environ.get(LAB_RAY_VERSION_ENV_VAR) or not _will_build_default_lab():
        return
    if release := find_required_ray_release(requirements):
        os.environ[LAB_RAY_VERSION_ENV_VAR] = release
        click.echo(f"the application requires another Ray: using {LAB_RAY_VERSION_ENV_VAR}={release}")


def _select_release_of_dependency(directory: Path) -> bool:
    """Select the Ray release that the last run has found a dependency to require. Return whether there is one."""
    from sage_apps.spec.versions import LAB_RAY_VERSION_ENV_VAR, REQUIRED_RAY_METADATA_KEY
    from sage_results.report.outputs import read_robot_output
    from sage_test.running.run import find_output_file

    if os.environ.get(LAB_RAY_VERSION_ENV_VAR) or not _will_build_default_lab():
        return False
    if release := read_robot_output(find_output_file(directory)).suite.metadata.get(REQUIRED_RAY_METADATA_KEY):
        os.environ[LAB_RAY_VERSION_ENV_VAR] = release
        click.echo(f"\na dependency requires another Ray: starting again with {LAB_RAY_VERSION_ENV_VAR}={release}")
        click.echo("set that variable to skip the first attempt")
    return bool(release)


def _make_usage_error(message: str) -> click.UsageError:
    from sage_results.recording.advice import rewrite_arguments_as_cli_options

    return click.UsageError(rewrite_arguments_as_cli_options(message))


def _validate_suite(suite_text: str) -> None:
    """Validate the generated suite as `sage-test check` would, before any machine is created.

    Raises click.UsageError if the suite cannot run.
    """
    from tempfile import TemporaryDirectory

    from sage_test.running.plan import plan_tests

    with TemporaryDirectory() as directory:
        Path(directory, GENERATED_SUITE_FILE_NAME).write_text(suite_text, encoding="utf-8")
        problems = [
            line
            for test in plan_tests([Path(directory, GENERATED_SUITE_FILE_NAME)], {})
            for line in test.problem.splitlines()
        ]
    if problems:
        raise _make_usage_error(
            "\n".join(dict.fromkeys(re.sub(rf"^.*{GENERATED_SUITE_FILE_NAME}:\d+: ", "", line) for line in problems))
        )


def _print_findings_and_exit(
    application_name: str,
    directory: Path,
    untried_faults: str = "",
    details: bool = False,
    planned_rows: Mapping[str, FaultTestRow] | None = None,
) -> None:
    from sage_results.recording.findings import build_findings
    from sage_results.recording.row_result import RowResult
    from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, compute_overall_verdict
    from sage_results.report.console import format_findings
    from sage_results.report.page import REPORT_FILE_NAME as PAGE
    from sage_test.running.run import read_finished_tests

    tests = read_finished_tests(directory)
    click.echo(f"\n{application_name}, fault by fault:")
    # A test that never began has no record to name its fault. Without a summary, these rows only give the name.
    unrun_rows = {
        name: [RowResult(row.fault, row.target, upgrade=row.upgraded_application)]
        for name, row in (planned_rows or {}).items()
    }
    findings = build_findings(
        (test.short_name, test.outcome, test.message, test.rows or unrun_rows.get(test.short_name, ()))
        for test in tests
    )
    click.echo("\n".join(format_findings(findings, has_details=details)))
    if untried_faults:
        click.echo(f"not tried: {untried_faults}; choose them with --fault")
    if (directory / "jobs").is_dir():
        click.echo(f"the output of each run: {(directory / 'jobs').resolve()}")
    click.echo(f"open: {(directory / PAGE).resolve()}")
    sys.exit(EXIT_STATUS_BY_OUTCOME[compute_overall_verdict(test.outcome for test in tests)])
