"""Create the files of a new test project for the `sage-test init` command."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from sage_cli.data import get_bundled_path

TEMPLATE_DIRECTORY = Path(__file__).with_name("templates")
APPLICATION_SUITE_PATH = "robot/application.robot"
WORKBOOK_PATH = "incidents.xlsx"
"""Not in robot/, where plain robot would have to leave it out."""
WORKFLOW_PATH = ".github/workflows/cluster.yml"
KNOWN_FAILURES_PATH = "resources/known-failures/sage.csv"
PULL_REQUEST_ARGUMENTS = "--managers sage --known-failures sage --processes 2 lifecycle requirement"
_WORKFLOW_SUITES = f"robot {WORKBOOK_PATH}"
_TEMPLATE_NAME_BY_PROJECT_PATH = {
    "robot/faults.robot": "faults.robot",
    "requirements.csv": "requirements.csv",
    "Vagrantfile": "Vagrantfile",
    "robot.toml": "robot.toml",
    "robocop.toml": "robocop.toml",
    ".vscode/extensions.json": "extensions.json",
    WORKFLOW_PATH: "workflow.yml",
    ".gitignore": "gitignore",
}


@dataclass(frozen=True)
class ApplicationSuite:
    """The suite for a project's application. ``environment`` is the text that must precede its command."""

    text: str
    environment: str
    is_service: bool


def render_project_files(suite: ApplicationSuite | None = None) -> dict[str, str]:
    """Return the text of each file in a new project, keyed by the file's relative path."""
    bundled_paths_to_copy = ("robot/lifecycle.robot", "resources/topologies/default.yaml")
    source_file_by_path = {path: get_bundled_path(path) for path in bundled_paths_to_copy} | {
        path: TEMPLATE_DIRECTORY / template_name for path, template_name in _TEMPLATE_NAME_BY_PROJECT_PATH.items()
    }
    text_by_path = {path: source.read_text(encoding="utf-8") for path, source in source_file_by_path.items()}
    if suite:
        workflow = text_by_path[WORKFLOW_PATH].replace(_WORKFLOW_SUITES, APPLICATION_SUITE_PATH)
        workflow = workflow.replace("sudo timeout", f"sudo {suite.environment}timeout")
        text_by_path = {APPLICATION_SUITE_PATH: suite.text, **text_by_path, WORKFLOW_PATH: workflow}
    return {path: text.replace("../resources/cluster.", "SageLibrary/cluster.") for path, text in text_by_path.items()}


def render_project(suite: ApplicationSuite | None = None) -> dict[str, bytes]:
    """Return the content of each file in a new project, with its workbook."""
    from sage_test.project.workbook import render_workbook  # noqa: PLC0415 - openpyxl takes 0.1 s

    contents = {path: text.encode() for path, text in render_project_files(suite).items()}
    return {**contents, WORKBOOK_PATH: render_workbook()}


def render_sage_job() -> dict[str, bytes]:
    """Return the files with which a checkout of SAGE tests its own managers in each pull request."""
    texts = render_project_files()
    workflow = texts[WORKFLOW_PATH].replace(_WORKFLOW_SUITES, PULL_REQUEST_ARGUMENTS)
    return {
        WORKFLOW_PATH: workflow.replace("sudo timeout", "sudo SAGE_SOURCE=. timeout").encode(),
        KNOWN_FAILURES_PATH: get_bundled_path(KNOWN_FAILURES_PATH).read_bytes(),
        ".gitignore": texts[".gitignore"].encode(),
    }


def write_missing_project_files(directory: Path, contents: Mapping[str, bytes]) -> dict[str, bool]:
    """Write the files of a new project into ``directory``, without overwriting existing files.

    Returns a dictionary that maps each file name to whether the file was written. Raises OSError if writing fails.
    """
    was_created_by_path = {}
    for relative_path, content in contents.items():
        path = directory / relative_path
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with path.open("xb") as file:
                file.write(content)
        except FileExistsError:
            was_created_by_path[relative_path] = False
        else:
            was_created_by_path[relative_path] = True
    return was_created_by_path


def add_results_to_gitignore(directory: Path) -> bool:
    """Append ``/results/`` to the directory's .gitignore unless that mentions it, and return whether it was added."""
    path = directory / ".gitignore"
    if path.is_symlink() or not path.is_file():  # Git reads no link here
        return False
    content = path.read_bytes()
    if b"\0" in content or re.search(rb"(?m)^(\xef\xbb\xbf)?!?(/|\*\*/)?results(/\**)?\s*$", content):
        return False
    newline = b"\r\n" if b"\r\n" in content else b"\n"
    with path.open("ab") as file:
        file.write(newline * bool(content and not content.endswith(b"\n")) + b"/results/" + newline)
    return True
