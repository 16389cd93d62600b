"""Write robot's command-line options, and read them as robot does, for a dry run in this process."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from robot.conf import RobotSettings  # type: ignore[import-untyped]  # it has no type hints
from robot.model import ModelModifier  # type: ignore[import-untyped]  # it has no type hints
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints
from robot.run import RobotFramework  # type: ignore[import-untyped]  # it has no type hints
from robot.running import TestSuite, TestSuiteBuilder  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.spreadsheets.table_file import TABLE_SUFFIXES

DRY_RUN_OPTIONS = {"dryrun": True, "console": "none", "exitonfailure": False, "exitonerror": False}
OPTIONS_WITH_EFFECTS = ("output", "log", "report", "xunit", "debugfile", "listener", "quiet", "dotted")
"""The options by which a dry run would write files, or report to other tools."""


def make_robot_options(**options: Sequence[str]) -> list[str]:
    """Convert keyword arguments to robot options: ``test=["A", "B"]`` becomes ``--test A --test B``."""
    return [argument for option, values in options.items() for value in values for argument in (f"--{option}", value)]


def make_table_options(suites: Sequence[str | Path]) -> list[str]:
    """Return the option with which robot reads the fault tables among these suites and in their directories."""
    paths = [Path(suite) for suite in suites]
    if not any(file.suffix.lower() in TABLE_SUFFIXES for path in paths for file in (path, *path.rglob("*"))):
        return []
    from SageLibrary.tables.discovery import find_fault_tables  # noqa: PLC0415 - loads the vocabulary

    tables = list(map(str, find_fault_tables(paths)))
    return ["--parser", ";".join(["SageLibrary.tables.FaultTableParser", *tables])] if tables else []


def build_suite(argv: Sequence[str]) -> tuple[TestSuite, RobotSettings]:
    """Return the suite that robot would run with these arguments and ROBOT_OPTIONS, and settings for its dry run.

    Raises robot.errors.DataError for an invalid option, or if no test is selected.
    """
    options, paths = RobotFramework().parse_arguments(list(argv))
    options = {name: value for name, value in options.items() if name not in OPTIONS_WITH_EFFECTS}
    settings = RobotSettings(options | DRY_RUN_OPTIONS, output=None, log=None, report=None)
    sys.path[:0] = settings.pythonpath
    suite = TestSuiteBuilder(
        included_extensions=settings.extension,
        included_files=settings.parse_include,
        custom_parsers=settings.parsers,
        rpa=settings.rpa,
        lang=settings.languages,
        allow_empty_suite=settings.run_empty_suite,
    ).build(*paths)
    if settings.pre_run_modifiers:
        suite.visit(ModelModifier(settings.pre_run_modifiers, settings.run_empty_suite, LOGGER))
    suite.configure(**settings.suite_config)
    LOGGER.register_console_logger(**settings.console_output_config)  # only now, so that syntax errors are shown
    return suite, settings
