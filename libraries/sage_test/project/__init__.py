"""Create the files of a new test project for the `sage-test init` command."""

from __future__ import annotations

from pathlib import Path

from sage_cli.data import get_bundled_path

TEMPLATE_DIRECTORY = Path(__file__).with_name("templates")
_TEMPLATE_NAME_BY_PROJECT_PATH = {
    "robot/faults.robot": "faults.robot",
    "Vagrantfile": "Vagrantfile",
    "robot.toml": "robot.toml",
    ".vscode/extensions.json": "extensions.json",
    ".github/workflows/cluster.yml": "workflow.yml",
    ".gitignore": "gitignore",
}


def render_project_files() -> dict[str, str]:
    """Return the text of each file in a new project, keyed by the file's relative path."""
    bundled_paths_to_copy = ("robot/lifecycle.robot", "resources/topologies/default.yaml")
    source_file_by_path = {path: get_bundled_path(path) for path in bundled_paths_to_copy} | {
        path: TEMPLATE_DIRECTORY / template_name for path, template_name in _TEMPLATE_NAME_BY_PROJECT_PATH.items()
    }
    text_by_path = {path: source.read_text(encoding="utf-8") for path, source in source_file_by_path.items()}
    return {path: text.replace("../resources/cluster.", "SageLibrary/cluster.") for path, text in text_by_path.items()}


def write_missing_project_files(directory: Path) -> dict[str, bool]:
    """Write the files of a new project into ``directory``, without overwriting existing files.

    Returns a dictionary that maps each file name to whether the file was written. Raises OSError if writing fails.
    """
    was_created_by_path = {}
    for relative_path, text in render_project_files().items():
        path = directory / relative_path
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with path.open("x", encoding="utf-8") as file:
                file.write(text)
        except FileExistsError:
            was_created_by_path[relative_path] = False
        else:
            was_created_by_path[relative_path] = True
    return was_created_by_path
