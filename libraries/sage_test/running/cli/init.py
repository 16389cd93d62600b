"""The `sage-test init` command, which creates a new test project."""

from __future__ import annotations

import contextlib
import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli.sudo import format_command
from sage_test.running.cli.options import hand_back_path
from sage_test.running.cli.try_application import print_trial_summary

if TYPE_CHECKING:
    from sage_test.project import ApplicationSuite

MAX_LISTED_APPLICATIONS = 5


@click.command("init")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False), default=Path(), callback=hand_back_path)
@click.option(
    "--application",
    default="",
    metavar="APPLICATION",
    help="The script, Serve config, import path or manifest in DIRECTORY to test.  [default: detected]",
)
def init(directory: Path, application: str = "") -> None:
    """Create a test project, with a suite for your application.

    Writes two example suites, a workbook, a list of requirements, a topology, a Vagrantfile, a CI workflow and editor
    settings to DIRECTORY (default: the current one). If it has a Ray application, the suite of `sage-test try` is
    added, and the workflow runs that. A checkout of SAGE gets only a workflow that tests its own managers, and their
    known failures. Existing files are kept, but a .gitignore gets a line for the results.

    \b
    Examples:
      sage-test init
      sage-test init --application k8s/ray-service.yaml
      sage-test init cluster-tests
    """
    from sage_harness.managers.sage.source import find_code
    from sage_test import project

    is_sage = not application and find_code(directory) is not None
    suite = None if is_sage else _make_application_suite(directory, application)
    contents = project.render_sage_job() if is_sage else project.render_project(suite)
    was_created_by_path = project.write_missing_project_files(directory, contents)
    was_extended = project.add_results_to_gitignore(directory)
    for name, was_created in was_created_by_path.items():
        action = "wrote" if was_created else "added" if name == ".gitignore" and was_extended else "kept "
        click.echo(f"{action}  {'/results/ to ' * (action == 'added')}{directory / name}")
    if not was_created_by_path[".gitignore"]:
        click.echo("make sure that your .gitignore lists results/ and .vagrant/")
    program = format_command("sage-test", "SAGE_SOURCE=. " if is_sage else suite.environment if suite else "")
    own_suite = project.APPLICATION_SUITE_PATH if suite else "robot/lifecycle.robot"
    command = f"{program} run {project.PULL_REQUEST_ARGUMENTS if is_sage else own_suite}"
    click.echo(f"next, in {directory.resolve()}: {format_command('sage-lab')} doctor, then {command}")
    if suite:
        arguments = "ask= and expect=" if suite.is_service else "expect= or results="
        click.echo(f"to check its answers, add {arguments} to the suite's setup")


def _make_application_suite(directory: Path, application: str) -> ApplicationSuite | None:
    """Return the suite for the named application, or for the first usable one in the directory."""
    from sage_test.project.applications import find_applications

    candidates = [application] if application else [shlex.quote(str(path)) for path in find_applications(directory)]
    for candidate in candidates[:MAX_LISTED_APPLICATIONS]:
        try:
            with contextlib.chdir(directory):
                suite = _render_suite(candidate)
        except (ValueError, OSError) as error:
            if application:
                raise click.UsageError(str(error)) from error
            click.echo(f"{candidate} is not tested: {error}")
            continue
        if others := candidates[candidates.index(candidate) + 1 :]:
            click.echo(f"also found: {', '.join(others[:MAX_LISTED_APPLICATIONS])}; choose with --application")
        return suite
    return None


def _render_suite(application: str) -> ApplicationSuite:
    from sage_apps.spec.versions import LAB_RAY_VERSION_ENV_VAR, find_required_ray_release
    from sage_test.project import ApplicationSuite
    from sage_test.trial.cluster import ClusterOptions
    from sage_test.trial.request import Trial, TrialOptions

    trial = Trial.from_options(TrialOptions(shlex.split(application), ClusterOptions(is_default_lab=True)))
    release = os.environ.get(LAB_RAY_VERSION_ENV_VAR) or find_required_ray_release(
        trial.definition.sources.requirements
    )
    print_trial_summary(trial)
    environment = f"{LAB_RAY_VERSION_ENV_VAR}={shlex.quote(release)} " if release else ""
    return ApplicationSuite(trial.render_fault_table(), environment, is_service=trial.application.is_service)
