"""Leaves the files of a run with sudo to the user, and reports root's files that are in a later run's way."""

from __future__ import annotations

from pathlib import Path

from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn, RobotNotRunningError

from sage_cli.sudo import OwnedByRootError, hand_back_project_at_exit, prepare_output_directory


def watch_file_ownership() -> None:
    """Hand back the project and Robot's output directory at exit, which is after the log and the report are written."""
    hand_back_project_at_exit()
    try:
        if directory := BuiltIn().get_variable_value("${OUTPUT_DIR}"):
            prepare_output_directory(Path(directory))
    except RobotNotRunningError:
        pass
    except OwnedByRootError as error:  # raising it would only make every keyword unknown
        logger.error(str(error))
