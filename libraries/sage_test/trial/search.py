"""Support for `sage-test explore APPLICATION`, which injects random faults until the application fails.

This module builds the test that performs the search, and writes a suite that reproduces any failure found.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import click

from sage_apps.search.faults import SEARCH_RESULT_FILE_NAME
from sage_cli.sudo import format_command
from sage_harness.vocabulary.cell import escape_robot_cell
from sage_harness.vocabulary.target import AND
from sage_test.trial.rows import format_named_arguments

REPRODUCER_FILE_NAME = "found.robot"


@dataclass(frozen=True)
class RandomFaultSearch:
    """A random search for a fault that an application does not survive.

    The results are written to ``results_directory``. If ``save_path`` is set, the suite that reproduces a
    failure is also written to that path.
    """

    duration_minutes: float
    seed: int | None
    results_directory: Path
    save_path: Path | None
    test_template_keyword = "Application Should Survive Random Faults"

    def build_robot_test_cases(
        self, faults: Sequence[str], guarantees: Sequence[str], extra_keyword_arguments: Mapping[str, str]
    ) -> dict[str, list[str]]:
        named_arguments = {
            "seed": "" if self.seed is None else str(self.seed),
            "faults": AND.join(faults),
            **extra_keyword_arguments,
        }
        return {
            "Random Faults": [
                f"{self.duration_minutes:g} minutes",
                *map(escape_robot_cell, guarantees),
                *format_named_arguments(named_arguments),
            ]
        }

    def delete_old_results(self) -> None:
        """Delete the result files of an earlier search, so that they are not mistaken for new results."""
        for name in (SEARCH_RESULT_FILE_NAME, REPRODUCER_FILE_NAME):
            (self.results_directory / name).unlink(missing_ok=True)

    def save_reproducer(self, render_suite: Callable[[Mapping[str, Sequence[str]]], str]) -> None:
        """If the search found a failure, write a suite that reproduces it."""
        search_result_file = self.results_directory / SEARCH_RESULT_FILE_NAME
        if not search_result_file.exists() or not (
            failing_row_cells := json.loads(search_result_file.read_text(encoding="utf-8"))["found"]
        ):
            return
        for file in filter(None, (self.results_directory / REPRODUCER_FILE_NAME, self.save_path)):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(
                render_suite({f"{failing_row_cells[0]} on {failing_row_cells[1]}".title(): failing_row_cells}),
                encoding="utf-8",
            )
        click.echo(
            f"to repeat the failure: {format_command('sage-test')} run "
            f"{self.save_path or self.results_directory / REPRODUCER_FILE_NAME}"
        )
