"""The files of a new project: `sage-test init`."""

from __future__ import annotations

from pathlib import Path

from sage_cli.data import shipped

TEMPLATES = Path(__file__).with_name("templates")
_FROM_TEMPLATE = {
    "robot/faults.robot": "faults.robot",
    "Vagrantfile": "Vagrantfile",
    "robot.toml": "robot.toml",
    ".vscode/extensions.json": "extensions.json",
    ".github/workflows/cluster.yml": "workflow.yml",
    ".gitignore": "gitignore",
}


def project_files() -> dict[str, str]:
    """The text of each file, by its path in the project."""
    copies = ("robot/lifecycle.robot", "resources/topologies/default.yaml")
    sources = {path: shipped(path) for path in copies} | {path: TEMPLATES / n for path, n in _FROM_TEMPLATE.items()}
    texts = {path: source.read_text(encoding="utf-8") for path, source in sources.items()}
    return {path: text.replace("../resources/cluster.", "SageLibrary/cluster.") for path, text in texts.items()}


def write_project(directory: Path) -> dict[str, bool]:
    """Write the files that do not exist yet, and return for each whether it was written. Raises OSError."""
    written = {}
    for name, text in project_files().items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with path.open("x", encoding="utf-8") as file:
                file.write(text)
        except FileExistsError:
            written[name] = False
        else:
            written[name] = True
    return written
