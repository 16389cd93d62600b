"""The files that a run keeps of managers that are commands: their output, and what they say about the whole run."""

from __future__ import annotations

import shutil
from pathlib import Path

MANAGER_OUTPUT_DIRECTORY = "manager-output"
NOTES_FILE_NAME, COVERAGE_PAGE = "notes.txt", "coverage/index.html"


def read_manager_notes(directory: Path) -> dict[str, str]:
    """Return the lines such as "Coverage: 61 %" of the run in ``directory``, by their names."""
    path = directory / MANAGER_OUTPUT_DIRECTORY / NOTES_FILE_NAME
    lines = path.read_text(encoding="utf-8").splitlines() if path.is_file() else []
    return {name: text for name, _, text in (line.partition(": ") for line in lines) if text}


def list_manager_links(directory: Path) -> dict[str, str]:
    """Return the relative paths of the files that exist, by the labels of their links."""
    paths = {
        "each command's output": f"{MANAGER_OUTPUT_DIRECTORY}/",
        "coverage by line": f"{MANAGER_OUTPUT_DIRECTORY}/{COVERAGE_PAGE}",
    }
    return {label: path for label, path in paths.items() if (directory / path).exists()}


def remove_manager_output(directory: Path) -> None:
    shutil.rmtree(directory / MANAGER_OUTPUT_DIRECTORY, ignore_errors=True)
