"""What runs while things break: programs in ``resources/workloads``, or given by their paths."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Self

from sage_cli.data import find, listing
from SageLibrary.arguments.vocabulary import nearest, plain

DIRECTORY = "resources/workloads"


class Workload(str):
    """A program of ``resources/workloads`` by its name, or by its path, or several: ``tasks``, ``tasks, load/mine.py``.

    Your project's ``resources/workloads`` comes before the standard one.
    """

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """One or several names or paths, with commas between them; ValueError for any other."""
        found = [
            name.strip() if name.rstrip().endswith(".py") else plain(name) for name in re.split("[,\uff0c\u3001]", text)
        ]
        for name in found:
            _program(name)
        return cls(", ".join(dict.fromkeys(found)))

    @property
    def programs(self) -> list[Path]:
        return [_program(name) for name in self.split(", ")]


def names() -> tuple[str, ...]:
    return tuple(sorted(_programs()))


def _programs() -> dict[str, Path]:
    return {plain(stem): path for stem, path in listing(DIRECTORY, ".py").items()}


def _program(name: str) -> Path:
    if name.endswith(".py"):
        return find(DIRECTORY, name, ".py")
    if program := _programs().get(name):
        return program
    known = names()
    raise ValueError(f"unknown workload '{name}'{nearest(name, known)} Workloads are: {', '.join(known)}")
