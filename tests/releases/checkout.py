"""The code of a release, taken from git's history and run by this environment's Python."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

PROJECT = Path(__file__).parents[2]
SECONDS = 600


def is_in_history(commit: str) -> bool:
    """False in a shallow clone."""
    command = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
    return subprocess.run(command, cwd=PROJECT, capture_output=True, check=False).returncode == 0


class Checkout:
    """The files of a commit in a directory."""

    def __init__(self, commit: str, root: Path) -> None:
        self.root = root
        root.mkdir(parents=True)
        archive = subprocess.run(["git", "archive", commit], cwd=PROJECT, capture_output=True, check=True).stdout
        subprocess.run(["tar", "--extract", "--directory", root], input=archive, check=True)
        project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
        self.scripts = project["scripts"]
        self._write_metadata(project)

    def _write_metadata(self, project: dict) -> None:
        """Without its own, the release would load the entry points of the code that is installed."""
        directory = self.root / "libraries" / f"{project['name'].replace('-', '_')}-0.dist-info"
        directory.mkdir()
        version = project.get("version", "0")
        (directory / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {project['name']}\nVersion: {version}\n")
        lines = []
        for group, entries in project.get("entry-points", {}).items():
            lines += [f"[{group}]", *(f"{name} = {target}" for name, target in entries.items())]
        (directory / "entry_points.txt").write_text("\n".join(lines))

    def command(self, name: str) -> list[str]:
        """The start of a command line that runs one of its commands, such as ``sage-lab``."""
        module, _, function = self.scripts[name].partition(":")
        return [sys.executable, "-c", f"from {module} import {function}; {function}()"]

    def run(self, *argv: object, **environ: object) -> str:
        """Run a program that imports this release, and return its output; it has to succeed."""
        settings = {"PYTHONPATH": self.root / "libraries", **environ}
        done = subprocess.run(
            list(map(str, argv)),
            cwd=self.root,
            env={**os.environ, **{name: str(value) for name, value in settings.items()}},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=SECONDS,
            check=False,
        )
        assert done.returncode == 0, f"{argv}:\n{done.stdout}{done.stderr}"
        return done.stdout
