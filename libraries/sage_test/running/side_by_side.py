"""Run the same tests on several Ray releases, or with several cluster managers."""

from __future__ import annotations

import bisect
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import click
from packaging.version import Version

from sage_results.recording.identity import REPETITION_SEPARATOR
from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_test.running.robot_options import make_robot_options
from sage_test.running.robot_process import INTERRUPTED_EXIT_CODE
from sage_test.running.rows import make_row_and_repeat_options
from sage_test.running.run import read_finished_tests, run_suites

ROBOT_VARIABLE_FOR_RAY_ENV = "RAY_ENVIRONMENT"
"""The Robot variable that tells `Bring The Lab Up` to set an environment variable for Ray."""
RAY_RELEASE_ENV_VAR = "SAGE_LAB_RAY"
"""The environment variable that selects the nodes' Ray release."""


def run_with_ray_release(release: str, outputdir: Path, suites: Sequence[str], options: Sequence[str] = ()) -> Path:
    """Run suites on nodes with this Ray release, and return the run's output directory."""
    os.environ[RAY_RELEASE_ENV_VAR] = release
    return _run_suites_or_abort(outputdir / release, options, suites)


def run_with_cluster_manager(manager_name: str, outputdir: Path, suites: Sequence[str]) -> Path:
    """Run suites against the cluster manager implementation ``manager_name``, and return the run's output directory.

    Ray's default ports and directories are used, because every implementation supports them.
    """
    variable_options = make_robot_options(variable=[f"MANAGERS:{manager_name}", "CONFIGURATION:documented"])
    return _run_suites_or_abort(outputdir / Path(manager_name).name.removesuffix(".yaml"), variable_options, suites)


def run_with_env_variable(
    env_assignment: str, test: str, suite: str, repetitions: int, outputdir: Path
) -> list[FinishedTest]:
    """Run a test repeatedly with an environment variable set for Ray on all nodes, and return the results.

    ``env_assignment`` has the form ``NAME=value``.
    """
    options = [
        *make_repeated_test_options(test, repetitions),
        *make_robot_options(variable=[f"{ROBOT_VARIABLE_FOR_RAY_ENV}:{env_assignment}"]),
    ]
    return read_finished_tests(_run_suites_or_abort(outputdir / env_assignment, options, [suite]))


def make_repeated_test_options(test_name: str, repetitions: int) -> list[str]:
    """Return the robot options that run one test or table row the given number of times."""
    return [
        *make_row_and_repeat_options([test_name], repetitions),
        *make_robot_options(test=[test_name, f"{test_name}{REPETITION_SEPARATOR}*"]),
    ]


def _run_suites_or_abort(directory: Path, options: Sequence[str], suites: Sequence[str]) -> Path:
    if run_suites(directory, options, suites) == INTERRUPTED_EXIT_CODE:
        raise KeyboardInterrupt
    return directory


def find_first_failing_release(
    good_release: str, bad_release: str, test: str, suite: str, runs_per_release: int, outputdir: Path
) -> str:
    """Find the first Ray release on which a test fails in more than half of its runs.

    The result for each release is printed. Raises click.ClickException unless the test passes on ``good_release`` and
    fails on ``bad_release``.
    """
    options = make_repeated_test_options(test, runs_per_release)

    def fails_on_release(release: str) -> bool:
        results = read_finished_tests(run_with_ray_release(release, outputdir, [suite], options))
        if inconclusive_runs := [
            result for result in results if result.outcome not in {Outcome.PASSED, Outcome.FAILED}
        ]:
            raise click.ClickException(
                f"on Ray {release} the test was {inconclusive_runs[0].outcome.value}: "
                f"{inconclusive_runs[0].failure_summary}"
            )
        failure_count = sum(result.outcome is Outcome.FAILED for result in results)
        click.echo(f"Ray {release}: {failure_count} of {len(results)} failed")
        return failure_count * 2 > len(results)

    releases = select_release_range(good_release, bad_release, _list_ray_releases())
    for release, should_fail in ((good_release, False), (bad_release, True)):
        if fails_on_release(release) is not should_fail:
            raise click.ClickException(
                f"on Ray {release} the test {'still passes' if should_fail else 'fails already'}"
            )
    return releases[bisect.bisect_left(releases, x=True, lo=1, hi=len(releases) - 1, key=fails_on_release)]


def select_release_range(good_release: str, bad_release: str, releases: Sequence[str]) -> list[str]:
    """Return the releases from ``good_release`` to ``bad_release`` inclusive, oldest first.

    Raises click.UsageError if either release is unknown, or if they are in the wrong order.
    """
    sorted_releases = sorted(releases, key=Version)
    if not {good_release, bad_release} <= {*sorted_releases} or Version(good_release) >= Version(bad_release):
        raise click.UsageError(
            f"{good_release} and {bad_release} must be Ray releases, the earlier one first; "
            f"there are: {', '.join(sorted_releases)}"
        )
    return sorted_releases[sorted_releases.index(good_release) : sorted_releases.index(bad_release) + 1]


def _list_ray_releases() -> list[str]:
    """Return the Ray releases that pip can install on this machine."""
    argv = [sys.executable, "-m", "pip", "--disable-pip-version-check", "index", "versions", "ray"]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if not (match := re.search(r"Available versions: (.*)", result.stdout)):
        raise click.ClickException(f"pip does not list the releases of Ray: {result.stderr.strip()}")
    return match[1].split(", ")
