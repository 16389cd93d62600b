"""Refuses an upload that would omit a file on a guess, and gives the lines for ``.rayignore`` that decide."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import groupby
from pathlib import Path

from sage_cluster.deployment.ignore_files import escape_path
from sage_cluster.errors import DeploymentError

SECRET_NAME_DOUBT = "named like a secret"  # noqa: S105 - a reason, not a password
DATA_NAME_DOUBT = "named like data or output"
LINK_DOUBT = "a link to a directory, or to a file that is not sent"
LOOP_DOUBT = "a link to a directory that contains it"
UNREADABLE_DOUBT = "cannot be read"
_UNSENDABLE_DOUBTS = (LOOP_DOUBT, UNREADABLE_DOUBT)
_BUILD_OUTPUT_PATTERNS = {
    "build": ("bdist.*", "lib", "lib.*", "temp.*", "scripts-*"),
    "dist": ("*.whl", "*.tar.gz", "*.egg", ".gitignore"),
}
_TEST_OUTPUT_NAMES = ("try", "explore", "compare", "bisect", "vary", "negative-control", "evidence", "failed-up")
_ROBOT_OUTPUT_NAMES = ("output.xml", "pabot_results", ".earlier")


@dataclass(frozen=True, order=True)
class UndecidedPath:
    """A path that the user may need on the nodes. ``line`` matches it in the .rayignore of ``directory``."""

    directory: Path
    doubt: str
    line: str

    @classmethod
    def of(cls, path: Path, directory: Path, doubt: str) -> UndecidedPath:
        slash = "/" * (not path.is_symlink() and os.path.isdir(path))  # noqa: PTH112 - Path.is_dir may raise
        return cls(directory, doubt, f"/{escape_path(path.relative_to(directory).as_posix())}{slash}")


def is_placeholder(file_name: str) -> bool:
    """Return whether a file only keeps its directory in git."""
    return file_name in {".gitkeep", ".keep", ".gitignore", ".rayignore", "README", "README.md"}


def is_tool_output(root: Path, relative_path: str) -> bool:
    """Return whether Python's packaging tools or a test run wrote a path in build/, dist/ or results/.

    A test writes into results/ before it uploads its working directory, and must not be refused for that.
    """
    top, entry = Path(relative_path).parts[:2]
    if top != "results":
        return any(fnmatchcase(entry, pattern) for pattern in _BUILD_OUTPUT_PATTERNS.get(top, ()))
    return entry in _TEST_OUTPUT_NAMES or any(
        os.path.lexists(root / top / parent / name) for parent in ("", entry) for name in _ROBOT_OUTPUT_NAMES
    )


def make_undecided_error(root: Path, paths: Iterable[UndecidedPath]) -> DeploymentError:
    """Build the refusal. Its lines are not indented, because leading spaces are part of a pattern."""
    blocks = []
    for directory, group in groupby(sorted(paths), lambda path: path.directory):
        entries = list(group)
        sendable = [entry for entry in entries if entry.doubt not in _UNSENDABLE_DOUBTS]
        for action, prefix, listed in (("send", "!", sendable), ("omit", "", entries)):
            lines = [f"# To {action} them, add to {escape_path(str(directory / '.rayignore'))}:"]
            for doubt, alike in groupby(listed, lambda path: path.doubt):
                lines += [f"# {doubt}", *(prefix + entry.line for entry in alike)]
            blocks += ["\n".join(lines)] if listed else []
    lines_text = "\n\n".join(blocks)
    return DeploymentError(
        "some files are neither safe to send nor safe to omit; nothing was sent",
        where=str(root),
        fix=f"for each path, copy one of its lines into .rayignore:\n\n{lines_text}",
    )
