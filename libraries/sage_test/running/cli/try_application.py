"""The `sage-test try` command, which tests a user's application under faults by generating a suite for it."""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_test.running.cli.options import outputdir_option

if TYPE_CHECKING:
    from sage_test.trial.discovery import Application
    from sage_test.trial.search import RandomFaultSearch

TRIAL_CONSOLE_OPTIONS = ("--console", "sage_test.running.trial_console.TrialProgress")
GENERATED_SUITE_FILE_NAME = "try.robot"
JOB_ONLY_OPTIONS = ("results",)
SERVICE_ONLY_OPTIONS = (
    *("ask", "body", "body_file", "headers", "data", "field", "rate"),
    *("requests", "read_back", "upgrade", "expect_upgraded"),
)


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
@click.option("--env", multiple=True, metavar="NAME=VALUE", help="Set an environment variable for the application.")
@click.option(
    "--expect",
    default="",
    metavar="TEXT",
    help="Text that the output, or each response, must contain. A number must match as a whole.",
)
@click.option("--status", type=int, help="Expected exit status or HTTP status.  [default: 0, or 200]")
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
@click.option("--head-cpus", type=click.IntRange(min=0), default=0, help="Logical CPUs of the head.  [default: 0]")
@click.option("--timeout", metavar="TIME", help="Limit for the run without faults.  [default: 10 min; service: 2 min]")
@click.option("--save", type=click.Path(path_type=Path, dir_okay=False), help="Also write the suite to this new file.")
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
    head_cpus: int,
    save: Path | None,
    outputdir: Path,
    header: tuple[str, ...] = (),
    dependency: tuple[str, ...] = (),
    search: RandomFaultSearch | None = None,
    **options: str | float | None,
) -> None:
    """Run your Ray application without faults, then under each fault.

    APPLICATION is a script, a command line after `--`, a Ray Serve config or import path, or a RayService manifest.
    Each fault hits every deployment, actor class and placement group. The report says whether the application survived
    and, if not, which setting would help. The exit status is that of `sage-test verdict`.

    \b
    Examples:
      sage-test try my_job.py --expect 'answer 42'
      sage-test try --working-dir . --requirements requirements.txt --fault 'power cut' -- python job.py --rows 500
      sage-test try serve.yaml --ask 'GET /price?item=3' --expect 42 --save robot/shop.robot
    """
    from sage_cli.sizes import parse_size
    from sage_test.running.run import run_suites
    from sage_test.trial.discovery import discover_application
    from sage_test.trial.rows import DEFAULT_SERVICE_GUARANTEES, make_fault_rows
    from sage_test.trial.suite import FAST_KEEPALIVE_MS_TEXT, make_cluster_settings, render_trial_suite
    from SageLibrary.application.advice import KEEPALIVE_ENV_VAR

    if save and save.exists():
        raise click.UsageError(f"{save} exists already; name a new file for --save")
    robot_keyword_arguments = {name: "" if value is None else str(value) for name, value in options.items()}
    robot_keyword_arguments["headers"] = "; ".join(header)
    options_imply_service = (
        True if any(map(robot_keyword_arguments.get, SERVICE_ONLY_OPTIONS)) else False if results else None
    )
    try:
        cells_per_dependency = [
            shlex.split(dependency_spec) for dependency_spec in dependency if dependency_spec.strip()
        ]
        fault_rows = make_fault_rows(
            faults,
            [cells[0] for cells in cells_per_dependency],
            target=robot_keyword_arguments.pop("target"),
            duration=robot_keyword_arguments.pop("lasting"),
            upgraded_application=robot_keyword_arguments["upgrade"],
        )
        app = discover_application(job, working_dir, requirements, is_service=options_imply_service)
        robot_keyword_arguments |= {"working_dir": app.working_dir, "requirements": ", ".join(app.requirements)}
        robot_keyword_arguments |= {"environment": shlex.join(env), "results": ", ".join(results)}
        resource_settings = {"head.num_cpus": head_cpus, "worker.num_cpus": cpus or (2 if app.is_service else None)}
        resource_settings |= {"worker.num_gpus": gpus, "worker.memory": parse_size(memory) if memory else None}
        all_requirements = _collect_requirements(app, robot_keyword_arguments)
        guarantees = _choose_guarantees(app, robot_keyword_arguments, should)
        _select_compatible_ray_release(all_requirements)
    except ValueError as error:
        raise _make_usage_error(str(error)) from error
    application_kind = "service" if app.is_service else "job"
    if inapplicable_options := [
        name for name in (JOB_ONLY_OPTIONS if app.is_service else SERVICE_ONLY_OPTIONS) if robot_keyword_arguments[name]
    ]:
        option = "header" if inapplicable_options[0] == "headers" else inapplicable_options[0].replace("_", "-")
        raise click.UsageError(f"--{option} does not apply to a {application_kind}")
    keepalive_ms = dict(env_assignment.partition("=")[::2] for env_assignment in env).get(
        KEEPALIVE_ENV_VAR, FAST_KEEPALIVE_MS_TEXT
    )
    builds_default_lab = _will_build_default_lab()
    workers = workers or (3 if builds_default_lab and not app.is_service else 2)
    cluster_settings = make_cluster_settings(resource_settings, keepalive_ms, uses_default_node_size=builds_default_lab)
    check_commands, upgraded_application = (
        {name: robot_keyword_arguments.pop(name) for name in ("check", "check_during")},
        robot_keyword_arguments.pop("upgrade"),
    )
    render_suite = partial(
        render_trial_suite,
        app.name,
        robot_keyword_arguments,
        is_service=app.is_service,
        workers=workers,
        settings=cluster_settings,
        dependencies=cells_per_dependency,
    )
    availability_guarantees = DEFAULT_SERVICE_GUARANTEES if app.is_service and not should else ()
    suite_text = render_suite(
        {row.name: row.to_robot_cells(guarantees, check_commands, availability_guarantees) for row in fault_rows}
    )
    _validate_suite(suite_text)
    if search:
        suite_text = render_suite(
            search.build_robot_test_cases(faults, guarantees, {**check_commands, "upgrade": upgraded_application}),
            template=search.test_template_keyword,
        )
        search.delete_old_results()
    _write_suite(suite_text, outputdir / GENERATED_SUITE_FILE_NAME, save)
    _print_application_summary(application_kind, app, all_requirements)
    worker_cpus = resource_settings["worker.num_cpus"] or (1 if builds_default_lab else None)
    click.echo(
        f"cluster: {workers} workers{f' of {worker_cpus} CPU' if worker_cpus else ''}, "
        f"{KEEPALIVE_ENV_VAR}={keepalive_ms}"
    )
    run_suites(outputdir, TRIAL_CONSOLE_OPTIONS, [str(save or outputdir / GENERATED_SUITE_FILE_NAME)])
    if search:
        search.save_reproducer(render_suite)
    _print_findings_and_exit(app.name, outputdir)


def _write_suite(suite_text: str, *files: Path | None) -> None:
    for file in filter(None, files):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(suite_text, encoding="utf-8")


def _print_application_summary(application_kind: str, app: Application, all_requirements: tuple[str, ...]) -> None:
    click.echo(
        f"{application_kind}: {app.name}" + (f", with the directory {app.working_dir}" if app.working_dir else "")
    )
    requirements_text = ", ".join(
        dict.fromkeys(
            os.path.relpath(requirement) if requirement.startswith("/") else requirement
            for requirement in all_requirements
        )
    )
    click.echo(f"dependencies: {re.sub(r'://[^/]*@', '://', requirements_text) or 'none'}")


def _will_build_default_lab() -> bool:
    """Return whether the test run will build a new container lab with the default settings.

    Return False if the lab already exists, or if the user has chosen a topology or another provider.
    """
    from sage_lab.providers.registry import DEFAULT_PROVIDER
    from sage_lab.state import find_vagrant_project, get_lab_directory, is_lab_complete

    name = get_lab_directory(None).name
    has_custom_lab = is_lab_complete(name) or find_vagrant_project(name) or os.environ.get("SAGE_LAB_TOPOLOGY")
    return not has_custom_lab and (os.environ.get("SAGE_LAB_PROVIDER") or DEFAULT_PROVIDER) == DEFAULT_PROVIDER


def _collect_requirements(app: Application, robot_keyword_arguments: Mapping[str, str]) -> tuple[str, ...]:
    """Return the application's package requirements, including those in its Ray runtime environment.

    Raises ValueError if the application's arguments are invalid.
    """
    from SageLibrary.application.spec.job import Job
    from SageLibrary.application.spec.service import Service

    job_or_service = (Service if app.is_service else Job).from_arguments(
        app.name,
        working_dir=app.working_dir,
        requirements=robot_keyword_arguments["requirements"],
        environment=robot_keyword_arguments["environment"],
    )
    return job_or_service.sources.requirements


def _choose_guarantees(
    app: Application, robot_keyword_arguments: Mapping[str, str], requested_guarantees: tuple[str, ...]
) -> tuple[str, ...]:
    """Return the guarantees to check for the application: the requested ones, followed by any defaults.

    A service gets default write guarantees, such as "lose no write", if its writes can be read back and verified. No
    default is added if the user has already requested a write guarantee.

    Raises ValueError if the service or its requests are invalid.
    """
    from SageLibrary.application.services.request_mix import RequestMix
    from SageLibrary.application.spec.service import Service
    from SageLibrary.arguments.vocabulary import normalise_name
    from SageLibrary.work.writes import LOSE_NO_WRITE_PHRASE, WRITE_PROMISE_PHRASES

    if not app.is_service:
        return requested_guarantees
    service = Service.from_arguments(
        app.name,
        working_dir=app.working_dir,
        requirements=robot_keyword_arguments["requirements"],
        environment=robot_keyword_arguments["environment"],
    )
    request_mix = RequestMix(robot_keyword_arguments, service.sources.path)
    request_mix.load_secrets()  # report a missing secret before a lab is built
    if not request_mix.templates_with_read_back or any(
        normalise_name(guarantee) in WRITE_PROMISE_PHRASES for guarantee in requested_guarantees
    ):
        return requested_guarantees
    return (
        (*requested_guarantees, LOSE_NO_WRITE_PHRASE)
        if request_mix.may_miss_duplicate_writes
        else requested_guarantees + WRITE_PROMISE_PHRASES
    )


def _select_compatible_ray_release(requirements: tuple[str, ...]) -> None:
    """Select a Ray release for the lab that meets the application's requirements. Raises ValueError on failure."""
    from importlib.metadata import version

    from SageLibrary.application.spec.versions import (
        LAB_RAY_VERSION_ENV_VAR,
        find_newest_ray_release,
        get_allowed_ray_versions,
        read_declared_requirements,
    )

    allowed_versions = get_allowed_ray_versions(read_declared_requirements(requirements))
    if (
        not os.environ.get(LAB_RAY_VERSION_ENV_VAR)
        and not allowed_versions.contains(version("ray"), prereleases=True)
        and _will_build_default_lab()
    ):
        os.environ[LAB_RAY_VERSION_ENV_VAR] = find_newest_ray_release(allowed_versions)
        click.echo(
            f"the application requires ray{allowed_versions}: "
            f"using {LAB_RAY_VERSION_ENV_VAR}={os.environ[LAB_RAY_VERSION_ENV_VAR]}"
        )


def _make_usage_error(message: str) -> click.UsageError:
    from sage_results.recording.findings import rewrite_arguments_as_cli_options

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


def _print_findings_and_exit(application_name: str, directory: Path) -> None:
    from sage_results.recording.findings import build_findings
    from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, compute_overall_verdict
    from sage_results.report.page import REPORT_FILE_NAME as PAGE
    from sage_test.running.run import read_finished_tests
    from sage_test.running.trial_console import format_findings

    tests = read_finished_tests(directory)
    click.echo(f"\n{application_name}, fault by fault:")
    findings = build_findings((test.short_name, test.outcome, test.message) for test in tests)
    click.echo("\n".join(format_findings(findings)))
    if (directory / "jobs").is_dir():
        click.echo(f"the output of each run: {(directory / 'jobs').resolve()}")
    click.echo(f"open: {(directory / PAGE).resolve()}")
    sys.exit(EXIT_STATUS_BY_OUTCOME[compute_overall_verdict(test.outcome for test in tests)])
