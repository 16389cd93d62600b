"""The argument type for workloads, which are programs that run on the cluster during a fault.

A workload is given by its name in ``resources/workloads`` or by its path.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Self

from sage_cli.data import find_data_path, list_data_files
from sage_harness.vocabulary.choices import format_suggestion, normalise_name

WORKLOADS_DIRECTORY = "resources/workloads"


class Workload(str):
    """A comma-separated list of workload names or paths, such as ``tasks`` or ``tasks, load/mine.py``.

    Names are looked up in your project's ``resources/workloads`` first, then in the standard one.
    """

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a comma-separated list of workload names or paths. Raises ValueError for an unknown workload."""
        workload_names = [
            name.strip() if name.rstrip().endswith(".py") else normalise_name(name)
            for name in re.split("[,\uff0c\u3001]", text)
        ]
        for name in workload_names:
            _find_workload_script(name)
        return cls(", ".join(dict.fromkeys(workload_names)))

    @property
    def programs(self) -> list[Path]:
        return [_find_workload_script(name) for name in self.split(", ")]


def list_workload_names() -> tuple[str, ...]:
    return tuple(sorted(_find_workload_scripts_by_name()))


def _find_workload_scripts_by_name() -> dict[str, Path]:
    return {normalise_name(stem): path for stem, path in list_data_files(WORKLOADS_DIRECTORY, ".py").items()}


def _find_workload_script(name: str) -> Path:
    if name.endswith(".py"):
        return find_data_path(WORKLOADS_DIRECTORY, name, ".py")
    if program := _find_workload_scripts_by_name().get(name):
        return program
    valid_names = list_workload_names()
    raise ValueError(
        f"unknown workload '{name}'{format_suggestion(name, valid_names)} Workloads are: {', '.join(valid_names)}"
    )
