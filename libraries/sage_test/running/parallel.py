"""Runs the parts of a run in several processes, each on its own lab."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path

import click

from sage_harness.labs import keep_lab
from sage_harness.labs.lab_choice import PARALLEL_LABS_VARIABLE
from sage_harness.labs.lab_claim import claim_free_lab_name
from sage_lab import default_name, sweep
from sage_results.report.outputs import PARALLEL_RESULTS_NAME, PART_FILE_NAME
from sage_test.running.parts import Part, PartSelector, describe_parts
from sage_test.running.robot_process import INTERRUPTED_EXIT_CODE, RobotCall, run_robots

_CONSOLE_OPTIONS = ("--console", "sage_test.running.progress.PartProgress")


def run_parts(directory: Path, options: Sequence[str], suites: Sequence[str], parts: Sequence[Part]) -> int:
    """Run the parts that may have neighbours at once, and then the others. Return the highest status of robot.

    Unless KEEP_LAB is set, the labs are removed afterwards, even if the run fails.
    """
    keeps_labs, prefix = keep_lab.read_keep_lab_mode(), default_name()
    stages = [[part for part in parts if part.runs_alone is is_alone] for is_alone in (False, True)]
    lab_names = [claim_free_lab_name(prefix) for _ in range(max(map(len, stages)))]
    click.secho(describe_parts(parts), dim=True)
    statuses: list[int] = []
    try:
        for stage in filter(None, stages):
            calls = []
            for number, (part, lab_name) in enumerate(zip(stage, lab_names, strict=False), start=len(statuses)):
                own_options = _prepare_directory(directory / PARALLEL_RESULTS_NAME / str(number), part)
                environ = {**os.environ, PARALLEL_LABS_VARIABLE: prefix, "SAGE_LAB": lab_name}
                calls.append(RobotCall([*options, *own_options, *_CONSOLE_OPTIONS, *suites], environ))
            statuses += run_robots(calls)
            if INTERRUPTED_EXIT_CODE in statuses:
                return INTERRUPTED_EXIT_CODE
    finally:
        for name in () if keeps_labs else lab_names:
            sweep(name)
    return max(statuses)


def _prepare_directory(directory: Path, part: Part) -> list[str]:
    """Write a part's list of tests, and return the options that run them."""
    directory.mkdir(parents=True, exist_ok=True)
    (path := directory / PART_FILE_NAME).write_text(json.dumps(part.test_keys, indent=1), encoding="utf-8")
    return ["--outputdir", str(directory), "--prerunmodifier", f"{PartSelector.__module__}.PartSelector;{path}"]
