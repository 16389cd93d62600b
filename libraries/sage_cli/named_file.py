"""A click parameter type that accepts a path, or the name of a project file or bundled file."""

from __future__ import annotations

import os
from pathlib import Path

import click

from sage_cli.data import DataNotFoundError, find_data_path


class PathOrDataFileName(click.Path):
    """A click parameter type that accepts an existing path or the name of a data file.

    Names are looked up with `sage_cli.data.find_data_path`. The result is always a path string.
    """

    def __init__(self, directory: str, suffix: str, *, dir_okay: bool = False) -> None:
        super().__init__(exists=True, dir_okay=dir_okay)
        self._directory_and_suffix = directory, suffix

    def convert(self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None) -> str:
        directory, suffix = self._directory_and_suffix
        try:
            path = os.fspath(value if Path(value).exists() else find_data_path(directory, Path(value), suffix))
        except DataNotFoundError as error:
            self.fail(str(error), param, ctx)
        super().convert(path, param, ctx)
        return path
