"""Find ineffective tests: those that still pass when cluster operations such as start and stop do nothing."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from sage_results.report.finished_test import FinishedTest
from sage_test.running.defects import Defect, environment_with_defect
from sage_test.running.robot_process import PROGRESS_CONSOLE_OPTIONS, run_robot
from sage_test.running.run import read_finished_tests
from SageLibrary.listeners.idle_at_when import NO_OP_MODE_ENV_VAR, NoOpWhenStepListener

DISABLED_OPERATIONS_DEFECT = Defect(
    name="operations do nothing and say that they worked",
    file="operations/operations.py",
    find=".label, run_work, ",
    put=f".label, tuple if __import__('os').environ.get('{NO_OP_MODE_ENV_VAR}') else run_work, ",
    harm="Nothing that is asked for happens.",
    caught_by="",
)


def run_with_cluster_operations_disabled(suites: Sequence[str], directory: Path) -> list[FinishedTest]:
    """Run suites with all cluster operations disabled during `When` steps, and return the test results.

    Robot's output files are written to ``directory``.
    """
    listener_import_path = f"{NoOpWhenStepListener.__module__}.{NoOpWhenStepListener.__name__}"
    with environment_with_defect(DISABLED_OPERATIONS_DEFECT) as environ:
        run_robot(
            [*PROGRESS_CONSOLE_OPTIONS, "--listener", listener_import_path, "--outputdir", str(directory), *suites],
            environ,
        )
    return read_finished_tests(directory)
