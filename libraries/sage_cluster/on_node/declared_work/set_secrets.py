"""Is the module `sitecustomize` of work that has secrets. It replaces their placeholders in the process's variables."""

from __future__ import annotations

import importlib.machinery
import importlib.util
import json
import os
import sys
from contextlib import suppress


def _set_secrets(directory: str) -> None:
    with suppress(OSError):  # other users may read a temp_dir that the operator has chosen
        os.chmod(directory, 0o700)
    with open(f"{directory}/sage_secrets.json", encoding="utf-8") as file:
        for name, (placeholder, value) in json.load(file).items():
            if os.environ.get(name) == placeholder:  # a task may have set it for itself
                os.environ[name] = value


def _run_next_sitecustomize(directory: str) -> None:
    """Run the module that this one hides, such as the system's or the project's."""
    later_directories = sys.path[sys.path.index(directory) + 1 :]
    spec = importlib.machinery.PathFinder.find_spec(__name__, later_directories)
    if spec and spec.loader:
        spec.loader.exec_module(importlib.util.module_from_spec(spec))


if __name__ == "sitecustomize":
    _set_secrets(os.path.dirname(__file__))
    _run_next_sitecustomize(os.path.dirname(__file__))
