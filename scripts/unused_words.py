"""Words that a suite can say and none says: a fault, a state, a target or a problem of no row, a keyword of no step.

``python scripts/unused_words.py [SUITES]`` ends with status 1 when there are others than those below.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

import click
from robot import result, running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn

from sage_test.reference.keywords import keywords
from sage_test.reference.values import values
from SageLibrary.arguments.vocabulary import plain

ROOT = Path(__file__).resolve().parents[1]
NO_ROWS = {"argument", "time", "node"}
"""Kinds of values that are no set of which each member needs a row."""
OPEN = re.compile(r" \d.*|(?<=the node of actor) .*|(?<=log says) .*|(?<=a replica of) .*|(?<=with label) .*")
"""What stands behind a word such as 'stall at most'."""
KNOWN = {
    "corrupting": "needs sch_netem, which few kernels of containers have: tests/integration has it",
    "duplicating": "as corrupting",
    "reordering": "as corrupting",
    "command too slow": "used by Slow Command Should Time Out itself",
    "broken": "used by Disconnected Command Should Run Only Once itself",
}
"""Words that no suite uses, and why."""


class Usage:
    """A listener that gathers the keywords of a dry run, and what stands in their arguments."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self.keywords: set[str] = set()
        self.values: set[str] = set()

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        """A step in Python."""
        self._add(data, keyword.name)

    def start_user_keyword(self, data: running.Keyword, keyword: running.UserKeyword, _: result.Keyword) -> None:
        """A step of other steps."""
        self._add(data, keyword.name)

    def _add(self, data: running.Keyword, name: str | None) -> None:
        self.keywords.add(name or "")
        for argument in data.args:
            try:
                value = BuiltIn().replace_variables(argument)
            except DataError:  # known only in a real run
                continue
            for one in value if isinstance(value, list) else [value]:
                for word in re.split(r",| \+ ", re.sub(r"^\w+=", "", str(one))):
                    self.values |= {plain(word), OPEN.sub("", plain(word))}


def unused(*suites: Path) -> set[str]:
    """The words that none of these suites uses, by a dry run of them. Touches no machine."""
    used = Usage()
    running.TestSuite.from_file_system(*suites).run(dryrun=True, output=None, console="none", listener=used)
    silent = {one.word for one in values() if one.kind not in NO_ROWS and plain(one.word) not in used.values}
    return silent | {one.name for one in keywords() if one.name not in used.keywords}


def main(*suites: str) -> int:
    """Report each word that differs from `KNOWN`. Returns the exit status."""
    silent = unused(*(map(Path, suites) if suites else [ROOT / "robot", *(ROOT / "resources").glob("*.robot")]))
    for word in sorted(silent - set(KNOWN)):
        click.echo(f"no suite uses '{word}': give it a row or a step, or a reason in {Path(__file__).name}")
    for word in sorted(set(KNOWN) - silent):
        click.echo(f"'{word}' is used by a suite now: take it out of {Path(__file__).name}")
    return int(silent != set(KNOWN))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
