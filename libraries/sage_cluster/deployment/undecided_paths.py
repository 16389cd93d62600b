"""Refuses an upload that would omit a file on a guess, and gives the lines for ``.rayignore`` that decide."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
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
_ROBOT_OUTPUT_PATTERNS = """
    output.xml output.xml.partial log.html report.html run.html run.json recordings.json history.jsonl last-green.json
    search.json explored.jsonl found.robot robot.txt trends.db trends.html link-to-config.yaml .earlier attempt-[0-9]*
    pabot_results baselines evidence failed-up commands configurations operations jobs work wheels wheels-of-work
    projects
""".split()  # noqa: SIM905 - a list of words reads best as text
"""The entries that a run of suites writes into its output directory."""
MAX_LISTED_PATHS = 20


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
    top, entry, *rest = Path(relative_path).parts
    if top != "results":
        return any(fnmatchcase(entry, pattern) for pattern in _BUILD_OUTPUT_PATTERNS.get(top, ()))
    return (
        entry in _TEST_OUTPUT_NAMES
        or _is_robot_output(root / top, entry)
        or (bool(rest) and _is_robot_output(root / top / entry, rest[0]))
    )


def _is_robot_output(directory: Path, name: str) -> bool:
    if not any(fnmatchcase(name, pattern) for pattern in _ROBOT_OUTPUT_PATTERNS):
        return False
    if any(os.path.lexists(directory / marker) for marker in ("pabot_results", ".earlier", "output.xml.partial")):
        return True
    with suppress(OSError), (directory / "output.xml").open("rb") as file:
        beginning = file.read(200)
        return not beginning or b"<robot " in beginning  # it is empty until a running Robot flushes it
    return False


def make_undecided_error(root: Path, paths: Iterable[UndecidedPath]) -> DeploymentError:
    """Build the refusal. Its lines are not indented, because leading spaces are part of a pattern."""
    blocks = []
    for directory, group in groupby(sorted(paths), lambda path: path.directory):
        entries = list(group)
        sendable = [entry for entry in entries if entry.doubt not in _UNSENDABLE_DOUBTS]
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
