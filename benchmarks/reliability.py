"""Repeats acceptance suites and reports the pass rate, the flaky tests and timing statistics.

    python -m benchmarks.reliability --runs 20

Each run's report is in results/reliability/run-NN. The combined results are in results/reliability.json and
results/reliability.md.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from robot.api import ExecutionResult
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints

from benchmarks.lab import log
from benchmarks.machine import describe_machine
from benchmarks.reliability_figures import drop_overlapping_faults, summarise_runs
from benchmarks.reliability_tables import format_markdown, print_results
from sage_lab import sweep
from sage_results.recording.run import RECORDINGS_FILE_NAME as RECORDINGS
from sage_results.recording.verdict import Outcome, determine_test_outcome

REPOSITORY_ROOT = Path(__file__).parents[1]
RESULTS_DIRECTORY = REPOSITORY_ROOT / "results"
DEFAULT_SUITES = ("lifecycle", "failure", "scaling")
SLOW_TAG = "slow"
RUN_TIMEOUT_SECONDS = 3600.0
SHUTDOWN_TIMEOUT_SECONDS = 180.0


@click.command()
@click.option("--runs", type=click.IntRange(min=1), default=20, show_default=True)
@click.option("--suites", default=",".join(DEFAULT_SUITES), show_default=True, help="Comma-separated names in robot/.")
@click.option("--include", default="", help="Only tests with this tag.")
@click.option("--exclude", default=SLOW_TAG, show_default=True, help="Skip tests with this tag.")
@click.option("--output", type=click.Path(path_type=Path), default=RESULTS_DIRECTORY / "reliability.json")
def main(runs: int, suites: str, include: str, exclude: str, output: Path) -> None:
    """Run suites repeatedly, and print the pass rate, flaky tests and timings. Exits with 1 if any test failed."""
    suite_files = [REPOSITORY_ROOT / "robot" / f"{name.strip()}.robot" for name in suites.split(",")]
    missing_suites = [file.stem for file in suite_files if not file.exists()]
    if missing_suites:
        available_suites = ", ".join(
            sorted(file.stem for file in (REPOSITORY_ROOT / "robot").glob("*.robot") if file.stem != "__init__")
        )
        raise click.UsageError(f"--suites {','.join(missing_suites)}: there are {available_suites}")
    runs_directory = output.with_suffix("")
    tag_options = [*(["--include", include] if include else []), *(["--exclude", exclude] if exclude else [])]
    finished_runs: list[dict[str, Any]] = []
    for old_run_directory in runs_directory.glob("run-[0-9]*"):
        shutil.rmtree(old_run_directory)  # an old run would be mistaken for a new one
    for run_number in range(1, runs + 1):
        finished_runs.append(
            run_robot_once(run_number, [*tag_options, *map(str, suite_files)], runs_directory / f"run-{run_number:02}")
        )
        results = {
            **describe_machine(f"python -m benchmarks.reliability --runs {runs} --suites {suites}"),
            **summarise_runs(finished_runs),
        }
        output.write_text(json.dumps(results, indent=1) + "\n", encoding="utf-8")
        log(f"run {run_number} of {runs}: {format_outcomes(finished_runs[-1])}")
    print_results(results, Console())
    output.with_suffix(".md").write_text(format_markdown(results), encoding="utf-8")
    click.echo(f"results: {output}; each run's own report is below {runs_directory}")
    sys.exit(1 if results["failed"] or results["broken_runs"] or not results["test_runs"] else 0)


def run_robot_once(run_number: int, arguments: Sequence[str], directory: Path) -> dict[str, Any]:
    """Run Robot Framework once in a subprocess, and return the parsed results.

    The ``error`` entry is set if the run timed out or produced no readable output.
    """
    command = [sys.executable, "-m", "robot", "--outputdir", str(directory), "--console", "none", *arguments]
    # Use a new session, so that on Ctrl-C Robot gets only the signal from `terminate_robot_process`. A second
    # signal would make it skip its teardowns.
    process = subprocess.Popen(command, cwd=REPOSITORY_ROOT, start_new_session=True)
    error = ""
    try:
        process.wait(RUN_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        error = f"it was ended after {RUN_TIMEOUT_SECONDS:g} s"
    finally:  # even on Ctrl-C, let Robot run its teardowns, and remove the lab
        if process.poll() is None:
            terminate_robot_process(process)
            sweep()
    run = read_run_results(run_number, directory)
    return {**run, "error": error or run["error"]}


def terminate_robot_process(process: subprocess.Popen[bytes]) -> None:
    """Stop a Robot Framework process with SIGTERM, then with SIGKILL if necessary."""
    process.terminate()
    try:
        process.wait(SHUTDOWN_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def read_run_results(run_number: int, directory: Path) -> dict[str, Any]:
    """Load the results of a finished Robot Framework run.

    The results include each test's outcome, message and duration, the injected faults, and any error in reading the
    output.
    """
    run: dict[str, Any] = {"run": run_number, "tests": {}, "faults": [], "measures": {}, "error": ""}
    try:
        result = ExecutionResult(str(directory / "output.xml"))
    except DataError as error:
        return {**run, "error": f"it left no result: {str(error).splitlines()[0]}"}
    for test in result.suite.all_tests:
        run["tests"][test.full_name] = {
            "outcome": determine_test_outcome(test.status, test.message).value,
            "message": test.message,
            "seconds": round(test.elapsed_time.total_seconds(), 3),
        }
    recordings_path = directory / RECORDINGS
    if recordings_path.exists():
        recordings = json.loads(recordings_path.read_text(encoding="utf-8"))
        run["faults"] = [fault for test in recordings["results"] for fault in drop_overlapping_faults(test["faults"])]
        run["measures"] = recordings["measures"]
    return run


def format_outcomes(run: dict[str, Any]) -> str:
    """Summarise a run in one line, such as "11 passed, 1 failed", followed by any error."""
    results = [test["outcome"] for test in run["tests"].values()]
    counts = [f"{results.count(outcome)} {outcome.value}" for outcome in Outcome if outcome in results]
    return "; ".join([", ".join(counts) or "no test", *([run["error"]] if run["error"] else [])])


if __name__ == "__main__":
    main(prog_name="python -m benchmarks.reliability")
