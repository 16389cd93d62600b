"""Find out which change made a test fail.

The test is first rerun unchanged. Then the suites, the `sage_cluster` code and Ray are reverted, one at a time, to
their versions in the last passing run. The test is rerun each time.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_results.report.green import PassingRun
from sage_test.running.robot_process import INTERRUPTED_EXIT_CODE, USAGE_ERROR_EXIT_CODE, run_robot
from sage_test.running.run import read_finished_tests
from sage_test.running.side_by_side import RAY_RELEASE_ENV_VAR, make_repeated_test_options

UNCHANGED_VARIANT_NAME = "as it is"
CLUSTER_PACKAGE_PATH = "libraries/sage_cluster"


@dataclass(frozen=True)
class RerunVariant:
    """The conditions under which a failed test is rerun, for example with an older Ray release.

    ``project_root`` is the directory that contains the suites, and ``extra_environment`` holds additional environment
    variables.
    """

    name: str
    project_root: Path
    extra_environment: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class FailureRate:
    """The number of failed runs of a test, and the total number of runs. The total is 0 if the test could not run."""

    failure_count: int
    run_count: int

    def __str__(self) -> str:
        return f"failed {self.failure_count} of {self.run_count} times" if self.run_count else "could not be tried"


def investigate_failure(
    test: FinishedTest, last_passing_run: PassingRun, repetitions: int, project_root: Path, results_directory: Path
) -> dict[str, FailureRate]:
    """Rerun a failed test under different conditions to find out which change broke it.

    The failure rate of each variant is printed and returned.

    The test first runs unchanged. Then the suites, the `sage_cluster` code and Ray are reverted, one at a time, to
    their versions in ``last_passing_run``. ``project_root`` is the Git checkout that contains the suites.
    """
    failure_rate_by_variant = {}
    with TemporaryDirectory(prefix="sage-green-") as directory:
        for variant in _generate_rerun_variants(last_passing_run, project_root, Path(directory)):
            failure_rate_by_variant[variant.name] = _run_variant(
                test, variant, repetitions, results_directory / variant.name.replace(" ", "-")
            )
            click.echo(f"  {variant.name}: {failure_rate_by_variant[variant.name]}")
    return failure_rate_by_variant


def describe_likely_cause(failure_rate_by_variant: Mapping[str, FailureRate]) -> str:
    """Return a sentence that states the likely cause of a failure.

    For example, if the test passes only with the older Ray release, the sentence points to Ray.
    """
    unchanged_failure_rate = failure_rate_by_variant[UNCHANGED_VARIANT_NAME]
    if not unchanged_failure_rate.run_count:
        return "unknown: the unchanged test could not be rerun, so there is nothing to compare with"
    if unchanged_failure_rate.failure_count < unchanged_failure_rate.run_count:
        return f"intermittent, or this machine was busy at the time: it {unchanged_failure_rate}"
    passing_variants = [
        name
        for name, failure_rate in failure_rate_by_variant.items()
        if failure_rate.run_count and not failure_rate.failure_count
    ]
    if passing_variants:
        return f"it passes with {' or '.join(passing_variants)}: check what has changed since"
    if untried_variants := [
        name for name, failure_rate in failure_rate_by_variant.items() if not failure_rate.run_count
    ]:
        return f"unknown: nothing that was tried fixes it, but {' and '.join(untried_variants)} could not be tried"
    return "the suites, managers and Ray of the last green run do not fix it: suspect this machine or its software"


def _generate_rerun_variants(
    last_passing_run: PassingRun, project_root: Path, temporary_directory: Path
) -> Iterator[RerunVariant]:
    yield RerunVariant(UNCHANGED_VARIANT_NAME, project_root)
    commit = last_passing_run.get("commit", "").removesuffix("-dirty")
    if commit:
        old_checkout = temporary_directory / "project"
        git_archive_result = subprocess.run(
            ["git", "archive", commit], cwd=project_root, capture_output=True, check=False
        )
        if git_archive_result.returncode:
            raise click.ClickException(
                f"git does not have commit {commit}: {git_archive_result.stderr.decode().strip()}"
            )
        old_checkout.mkdir()
        subprocess.run(
            ["tar", "--extract", "--directory", str(old_checkout)], input=git_archive_result.stdout, check=True
        )
        yield RerunVariant(f"the suites of {commit}", old_checkout)
        (temporary_directory / "managers").mkdir()
        (temporary_directory / "managers/sage_cluster").symlink_to(old_checkout / CLUSTER_PACKAGE_PATH)
        old_managers = {"PYTHONPATH": str(temporary_directory / "managers")}
        if _can_import_library(old_managers):
            yield RerunVariant(f"the managers of {commit}", project_root, old_managers)
        else:  # today's keywords need names that the old managers lack
            old_libraries = {"PYTHONPATH": str((old_checkout / CLUSTER_PACKAGE_PATH).parent)}
            yield RerunVariant(f"the suites and libraries of {commit}", old_checkout, old_libraries)
    if last_passing_run.get("ray") not in {None, "", version("ray")}:
        yield RerunVariant(
            f"Ray {last_passing_run['ray']}", project_root, {RAY_RELEASE_ENV_VAR: last_passing_run["ray"]}
        )


def _can_import_library(extra_environment: Mapping[str, str]) -> bool:
    argv = [sys.executable, "-c", "import SageLibrary.library"]
    return not subprocess.run(
        argv, env={**os.environ, **extra_environment}, capture_output=True, check=False
    ).returncode


def _run_variant(test: FinishedTest, variant: RerunVariant, repetitions: int, results_directory: Path) -> FailureRate:
    suite, name = variant.project_root / test.place.rpartition(":")[0], test.short_name
    if not suite.exists() or (
        "PYTHONPATH" in variant.extra_environment and not _can_import_library(variant.extra_environment)
    ):
        return FailureRate(0, 0)
    argv = [
        "--outputdir",
        str(results_directory.absolute()),
        "--console",
        "none",
        *make_repeated_test_options(name, repetitions),
        str(suite),
    ]
    exit_status = run_robot(argv, {**os.environ, **variant.extra_environment})
    if exit_status == INTERRUPTED_EXIT_CODE:
        raise KeyboardInterrupt
    if exit_status >= USAGE_ERROR_EXIT_CODE:
        return FailureRate(0, 0)
    conclusive_results = [
        test_result
        for test_result in read_finished_tests(results_directory)
        if test_result.outcome in {Outcome.PASSED, Outcome.FAILED}
    ]
    return FailureRate(
        sum(test_result.outcome is Outcome.FAILED for test_result in conclusive_results), len(conclusive_results)
    )
