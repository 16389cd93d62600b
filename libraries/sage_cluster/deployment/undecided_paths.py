"""Refuses an upload that would send or omit a file on a guess, and gives the lines for ``.rayignore`` that decide."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import groupby
from pathlib import Path

from sage_cluster.deployment.ignore_files import escape_path
from sage_cluster.errors import DeploymentError

MAX_LISTED_PATHS = 20


class Doubt(StrEnum):
    """Why only the user can decide on a path."""

    SECRET_NAME = "named like a secret"  # noqa: S105 - a reason
    DATA = "a database or checkpoint that git does not track"
    LINK = "a link to something that is not sent"
    KEY_OR_TOKEN = "contains a private key or an access token; if that is no real secret, put ! before the line"  # noqa: S105 - a reason
    CLUSTER_TOKEN = "contains a cluster's token"  # noqa: S105 - a reason
    LOOP = "a link to a directory that contains it"
    UNREADABLE = "cannot be read"


SENDABLE_DOUBTS = (Doubt.SECRET_NAME, Doubt.DATA, Doubt.LINK)
"""The doubts for which a refusal offers a line that sends the path."""


@dataclass(frozen=True, order=True)
class UndecidedPath:
    """A path that the user may need on the nodes. ``line`` matches it in the .rayignore of ``directory``."""

    directory: Path
    doubt: Doubt
    line: str

    @classmethod
    def of(cls, path: Path, directory: Path, doubt: Doubt, *, is_group: bool) -> UndecidedPath:
        """With ``is_group``, the line matches all files of the path's directory that have its suffix."""
        line = f"/{escape_path(path.relative_to(directory).as_posix())}"
        if is_group:
            line = f"{line.rpartition('/')[0]}/*.{line.rpartition('.')[2]}"
        return cls(directory, doubt, line + "/" * (not path.is_symlink() and os.path.isdir(path)))  # noqa: PTH112 - Path.is_dir may raise


def make_undecided_error(root: Path, paths: Sequence[UndecidedPath]) -> DeploymentError:
    """Build the refusal for sorted paths. Its lines are not indented, because leading spaces are part of a pattern."""
    blocks = []
    for directory, group in groupby(paths, lambda path: path.directory):
        entries = list(group)
        sendable = [entry for entry in entries if entry.doubt in SENDABLE_DOUBTS]
        for action, prefix, listed in (("send", "!", sendable), ("omit", "", entries)):
            lines = [f"# To {action} them, add to {escape_path(str(directory / '.rayignore'))}:"]
            for doubt, alike in groupby(listed, lambda path: path.doubt):
                patterns = [prefix + entry.line for entry in alike]
                lines += [f"# {doubt}", *patterns[:MAX_LISTED_PATHS]]
                if unlisted := patterns[MAX_LISTED_PATHS:]:
                    lines.append(f"# and {len(unlisted)} more, which the next attempt lists")
            blocks += ["\n".join(lines)] if listed else []
    lines_text = "\n\n".join(blocks)
    return DeploymentError(
        "some files are neither safe to send nor safe to omit; nothing was sent",
        where=str(root),
        fix=f"for each path, copy one of its lines into .rayignore:\n\n{lines_text}",
    )
