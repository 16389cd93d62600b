"""The `verdict` command, and the options that say what a sign-off tests and is held against."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import util
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli.data import get_bundled_path
from sage_test.running.cli.options import CommandFunction

if TYPE_CHECKING:
    from sage_results.recording.account import Scope

_FILE_TYPE = click.Path(path_type=Path, dir_okay=False)


def add_list_options(command: CommandFunction) -> CommandFunction:
    """Add the options for the requirements and the known failures to a command."""
    for name, text in (
        ("--known-failures", "Accept the failures in this table."),
        ("--requirement-list", "Answer the requirements in this table."),
    ):
        command = click.option(name, metavar="FILE", multiple=True, callback=_take_one, help=text)(command)
    return command


def _take_one(_context: click.Context, _parameter: click.Parameter, values: tuple[str, ...]) -> str | None:
    if len(values) > 1 or "" in values:  # the last one would win, and an unset variable of the shell would mean no list
        raise click.BadParameter("name exactly one file")
    return values[0] if values else None


managers_option = click.option(
    "--managers",
    metavar="MANAGERS",
    help="Test these managers: sage, a directory that has sage_cluster, a module, or a file of commands.",
)


def read_lists(output_paths: Sequence[Path], requirement_list: str | None, known_failures: str | None) -> Scope:
    """Read the lists for these finished runs. Today's requirements also mean the tests that their suites have gained.

    Raises click.UsageError if a list cannot be read.
    """
    from sage_results.recording.account import NO_SCOPE, Scope

    if not (requirement_list or known_failures):
        return NO_SCOPE
    from sage_test.running.selection import list_present_tests
    from SageLibrary.sign_off_lists import read_known_failures, read_requirement_list

    try:
        requirements = read_requirement_list(requirement_list)[0] if requirement_list else []
        known = read_known_failures(known_failures) if known_failures else None
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    present = list_present_tests(output_paths) if requirements else ()
    return Scope(tuple(requirements), tuple(known or ()), present, has_known_list=known is not None)


def make_sign_off_options(requirement_list: str | None, known_failures: str | None, managers: str | None) -> list[str]:
    """Return robot's options for a sign-off. Raises click.UsageError for a list or managers that cannot be used."""
    read_lists([], requirement_list, known_failures)
    variables = {"REQUIREMENT_LIST": requirement_list, "KNOWN_FAILURES": known_failures}
    options = [word for name, value in variables.items() if value for word in ("--variable", f"{name}:{value}")]
    return options if managers is None else [*options, *_make_managers_options(managers)]


def _make_managers_options(managers: str) -> list[str]:
    from sage_harness.managers.choice import DEFAULT_MANAGER_MODULE, YAML_SUFFIXES

    path = Path(managers := resolve_managers(managers))
    packages = [one / DEFAULT_MANAGER_MODULE for one in (path.parent, path, path / "libraries", path / "src")]
    packages = packages if path.name == DEFAULT_MANAGER_MODULE else packages[1:]
    if managers and (package := next((one for one in packages if (one / "__init__.py").is_file()), None)):
        put_first_on_python_path(directory := str(package.parent.resolve()))
        return ["--pythonpath", directory, "--variable", f"MANAGERS:{DEFAULT_MANAGER_MODULE}"]
    is_module = (
        all(map(str.isidentifier, managers.split(".")))
        and (spec := util.find_spec(managers.partition(".")[0]))
        and spec.origin
    )
    if not (path.is_file() if managers.endswith(YAML_SUFFIXES) else is_module):
        raise click.UsageError(
            f"--managers: '{managers}' is no directory that has {DEFAULT_MANAGER_MODULE}, no module that Python finds, "
            "and no file of commands; correct it"
        )
    defaults = ["--variable", "CONFIGURATION:documented"] if managers.endswith(YAML_SUFFIXES) else []
    return [*defaults, "--variable", f"MANAGERS:{managers}"]


def resolve_managers(name: str) -> str:
    """Return the path of the shipped file of commands with this name, such as "sage", or else the name itself."""
    shipped = get_bundled_path("resources/managers") / f"{name}.yaml"
    return str(shipped) if "/" not in name and shipped.is_file() else name


def put_first_on_python_path(directory: str) -> None:
    """Let robot import from a directory from its start. Its own option applies only after the console's imports."""
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [directory, os.environ.get("PYTHONPATH")]))


@click.command("verdict")
@click.argument("runs", nargs=-1, required=True, type=click.Path(path_type=Path))
@add_list_options
@click.option("--markdown", type=_FILE_TYPE, help="Write a Markdown summary for CI to this file.")
@click.option("--json", "json_file", type=_FILE_TYPE, help="Write a JSON summary to this file.")
@click.option("--junit", type=_FILE_TYPE, help="Write JUnit XML to this file.")
@click.option("--details", is_flag=True, help="Also print every promise and figure of jobs and services.")
def verdict(
    runs: tuple[Path, ...],
    requirement_list: str | None,
    known_failures: str | None,
    markdown: Path | None,
    json_file: Path | None,
    junit: Path | None,
    details: bool,
) -> None:
    """Print the verdict of finished runs.

    RUNS are output directories or their output.xml. If a run was killed, its finished tests are read from
    output.xml.partial. Several runs must have tested the same managers. A pass in one answers a skip in another, and
    hides no failure. A list that you name replaces those that the runs had.

    Exit status: 0 passed, 1 failed, 2 usage error, 3 infra (the lab broke), 4 inconclusive (a fault did not take
    effect, a test or row did not run, or the run broke off), 5 flaky (all tests passed, some only on a rerun).

    \b
    Examples:
      sage-test verdict results --junit junit.xml
      sage-test verdict results/containers results/vms --requirement-list requirements.csv
    """
    from sage_results.report.junit import format_results_as_junit
    from sage_results.report.sign_off import judge_runs, print_verdict
    from sage_results.report.summary import format_results_as_json, format_results_as_markdown

    paths = _find_outputs(runs)
    judged = judge_runs(paths, read_lists(paths, requirement_list, known_failures))
    print_verdict(judged, has_details=details)
    if markdown:
        markdown.write_text(format_results_as_markdown(judged.tests, judged.title, judged.sign_off), encoding="utf-8")
    if json_file:
        json_file.write_text(format_results_as_json(judged.tests, judged.sign_off), encoding="utf-8")
    if junit:
        junit.write_text(format_results_as_junit(judged.tests, judged.title, judged.sign_off), encoding="utf-8")
    sys.exit(judged.exit_status)


def _find_outputs(runs: Sequence[Path]) -> list[Path]:
    """Return each run's output. Raises click.UsageError if a directory may stand for the newer runs in it."""
    from sage_results.report.outputs import OUTPUT_FILE_NAME

    paths = [run / OUTPUT_FILE_NAME if run.is_dir() else run for run in runs]
    if len(named := {path.resolve() for path in paths}) < len(paths):
        raise click.UsageError("a run is named twice; name each once")
    for path in (path for run, path in zip(runs, paths, strict=True) if run.is_dir()):
        own_time = path.stat().st_mtime if path.exists() else 0.0
        inner = (one for one in sorted(path.parent.glob(f"[!.]*/{OUTPUT_FILE_NAME}")) if one.resolve() not in named)
        if newer := [
            str(one.parent) for one in inner if one.stat().st_mtime > own_time and not one.match("attempt-*/*")
        ]:
            raise click.UsageError(f"{path.parent} has newer runs in {', '.join(newer)}; name those, or else {path}")
    return paths
