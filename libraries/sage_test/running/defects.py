"""Mutation testing: add one defect at a time to a copy of `sage_cluster`, and check that a suite then fails."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from itertools import repeat
from pathlib import Path

import click
import yaml

import sage_cluster
from sage_cli.data import find_checkout_root, get_bundled_path
from sage_lab import sweep
from sage_test.running.defect_verdict import DefectVerdict, determine_defect_verdict

PROJECT_ROOT = get_bundled_path()
DEFECT_DEFINITIONS_DIRECTORY = PROJECT_ROOT / "tests/defects"
CLUSTER_PACKAGE_DIRECTORY = Path(sage_cluster.__file__).parent
ROBOT_RUN_TIMEOUT_SECONDS = 900


class DefectsError(ValueError):
    """A defect cannot be applied to the source code of `sage_cluster`. The message names the defect and the reason."""


@dataclass(frozen=True)
class Defect:
    """A deliberate bug that is added to `sage_cluster` to check that a test detects it.

    The text ``find`` in ``file`` is replaced with the text ``put``. ``harm`` describes how the bug would affect a user.
    ``caught_by`` names the test that must fail, in the form ``suite / test``.
    """

    name: str
    file: str
    find: str
    put: str
    harm: str
    caught_by: str
    subtle: bool = False

    def compute_shard_number(self, shard_count: int) -> int:
        """Return the number of the shard to which this defect belongs, starting at 1.

        The number depends only on the defect's name, so it does not change when other defects are added or removed.
        """
        return zlib.crc32(self.name.encode()) % shard_count + 1

    def apply_to(self, package_directory: Path) -> None:
        """Apply this defect to a copy of the `sage_cluster` package.

        Raises DefectsError unless the text to be replaced occurs exactly once in the file.
        """
        path = package_directory / self.file
        text = path.read_text(encoding="utf-8")
        if text.count(self.find) != 1:
            raise DefectsError(
                f"'{self.name}': {self.file} has this text {text.count(self.find)} times, should be once: {self.find}"
            )
        path.write_text(text.replace(self.find, self.put), encoding="utf-8")


@dataclass(frozen=True)
class DefectResult:
    """The result of running tests against one defect, with a message that explains the verdict."""

    defect: str
    verdict: DefectVerdict
    seconds: float
    message: str = ""


def read_defects() -> list[Defect]:
    """Load the definitions of all defects from ``tests/defects``.

    Raises DefectsError outside a source checkout, because the definitions are not installed with the package.
    """
    if find_checkout_root() is None:
        raise DefectsError("the planted defects are not installed; run this command in a clone of sage-cluster-lab")
    return [
        Defect(**fields)
        for file in sorted(DEFECT_DEFINITIONS_DIRECTORY.glob("*.yaml"))
        for fields in yaml.safe_load(file.read_text("utf-8"))
    ]


@contextmanager
def environment_with_defect(defect: Defect) -> Iterator[dict[str, str]]:
    """Copy `sage_cluster`, apply a defect to the copy, and yield an environment in which Python imports the copy."""
    with tempfile.TemporaryDirectory(prefix="sage-defect-") as directory:
        package_copy = Path(directory) / CLUSTER_PACKAGE_DIRECTORY.name
        shutil.copytree(
            CLUSTER_PACKAGE_DIRECTORY, package_copy, ignore=shutil.ignore_patterns("*.pyc.*")
        )  # skip Python's temporary bytecode files
        defect.apply_to(package_copy)
        import_paths = filter(None, [directory, os.environ.get("PYTHONPATH")])
        yield {**os.environ, "PYTHONPATH": os.pathsep.join(import_paths)}


def run_test_with_defect(
    defect: Defect, lab_name: str, results_directory: Path, *, run_whole_suite: bool = False
) -> DefectResult:
    """Apply a defect and run the test that should detect it. The lab named ``lab_name`` is removed afterwards.

    If ``run_whole_suite`` is true, the whole suite that contains the test is run.
    """
    suite, _, test = defect.caught_by.partition(" / ")
    test_filter_options = [] if run_whole_suite else ["--test", test]
    start_time = time.monotonic()
    with environment_with_defect(defect) as environ:
        environ |= {"SAGE_LAB": lab_name}
        environ.pop("ROBOT_OPTIONS", None)
        argv_without_suite = [
            sys.executable,
            "-m",
            "robot",
            "--outputdir",
            str(results_directory),
            "--console",
            "none",
            *test_filter_options,
        ]
        results_directory.mkdir(parents=True, exist_ok=True)
        (results_directory / "output.xml").unlink(missing_ok=True)  # remove the result of an earlier run
        try:
            with (results_directory / "robot.txt").open("wb") as console_log:
                command = [*argv_without_suite, str(PROJECT_ROOT / f"robot/{suite}.robot")]
                subprocess.run(
                    command,
                    cwd=PROJECT_ROOT,
                    env=environ,
                    stdout=console_log,
                    stderr=console_log,
                    timeout=ROBOT_RUN_TIMEOUT_SECONDS,
                    check=False,
                )
        except subprocess.TimeoutExpired:
            message = f"robot had not ended after {ROBOT_RUN_TIMEOUT_SECONDS} s, see {results_directory}"
            return DefectResult(defect.name, DefectVerdict.TIMED_OUT, ROBOT_RUN_TIMEOUT_SECONDS, message)
        finally:
            sweep(lab_name)
    verdict, message = determine_defect_verdict(results_directory / "output.xml")
    return DefectResult(defect.name, verdict, round(time.monotonic() - start_time, 1), message)


def run_mutation_tests(defects: dict[int, Defect], max_parallel_runs: int, directory: Path) -> list[DefectResult]:
    """Apply each defect separately, and run the test that should detect it. Return the results.

    If the test does not detect the defect, its whole suite is run as well. A test or suite that detects a defect is
    also run once without it, as a control. This confirms that the defect caused the failure.

    Each result is printed as soon as it is known. All results are written to trials.json in ``directory``, even after
    an interrupt.
    """
    result_by_defect_number: dict[int, DefectResult] = {}
    control_result_by_name: dict[str, DefectResult] = {}

    def run_mutation_test(number: int, run_whole_suite: bool) -> None:
        results_directory = directory.absolute() / f"{number:03}{'-whole-suite' if run_whole_suite else ''}"
        defect, lab_name = defects[number], f"defect-{os.getpid()}-{number}"
        defect_result = run_test_with_defect(defect, lab_name, results_directory, run_whole_suite=run_whole_suite)
        if defect_result.verdict is DefectVerdict.CAUGHT:
            suite_or_test_name = defect.caught_by.partition(" / ")[0] if run_whole_suite else defect.caught_by
            if suite_or_test_name not in control_result_by_name:
                no_op_defect = replace(defect, put=defect.find)
                control_result_by_name[suite_or_test_name] = run_test_with_defect(
                    no_op_defect, lab_name, Path(f"{results_directory}-control"), run_whole_suite=run_whole_suite
                )
            if control_result_by_name[suite_or_test_name].verdict is not DefectVerdict.SURVIVED:
                defect_result = replace(
                    defect_result,
                    verdict=DefectVerdict.CONTROL_RUN_FAILED,
                    message=control_result_by_name[suite_or_test_name].message,
                )
        result_by_defect_number[number] = defect_result
        click.echo(f"{number:4}  {defect_result.verdict:17}  {defect_result.seconds:6.1f} s  {defect_result.defect}")

    try:
        for run_whole_suite in (False, True):
            pending_defect_numbers = [
                defect_number
                for defect_number in defects
                if not run_whole_suite or result_by_defect_number[defect_number].verdict is DefectVerdict.SURVIVED
            ]
            with ThreadPoolExecutor(max_workers=max_parallel_runs) as pool:
                list(pool.map(run_mutation_test, pending_defect_numbers, repeat(run_whole_suite)))
    finally:
        ordered_results = [result_by_defect_number[number] for number in defects if number in result_by_defect_number]
        results_json = json.dumps([asdict(result) for result in ordered_results], indent=2, ensure_ascii=False)
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "trials.json").write_text(results_json, encoding="utf-8")
    return ordered_results
