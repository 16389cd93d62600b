"""Finds keywords and argument values (faults, states, targets and so on) that no Robot suite uses.

``python scripts/unused_words.py [SUITES]`` exits with 1 if the unused keywords and values differ from
`EXPECTED_UNUSED_TERMS`.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

import click
from robot import result, running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.vocabulary.choices import normalise_name
from sage_test.reference.keywords import load_keywords
from sage_test.reference.values import list_argument_value_entries

REPOSITORY_ROOT = Path(__file__).resolve().parents[1]
FREE_FORM_VALUE_KINDS = {"argument", "time", "node"}
"""The kinds of value that have no fixed set of members. They are exempt from the check."""
PHRASE_PARAMETER_PATTERN = re.compile(
    r" \d.*|(?<=the node of actor) .*|(?<=log says) .*|(?<=a replica of) .*|(?<=with label) .*|(?<=^dependency) .*"
)
"""Matches the argument that follows a fixed phrase, such as the duration in 'stall at most 5 s'."""
EXPECTED_UNUSED_TERMS = {
    "corrupting": "needs sch_netem, which container hosts often lack; tests/integration covers it",
    "duplicating": "as corrupting",
    "reordering": "as corrupting",
    "child processes killed": "no example starts a child process; test_try_on_nodes.py has a service that does",
    "command too slow": "used by Slow Command Should Time Out itself",
    "broken": "used by Command Should Not Rerun After A Disconnect itself",
}
"""The terms that are expected to be unused, each with the reason."""


class KeywordUsageListener:
    """A listener that collects the keywords and argument values of a dry run."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self.used_keywords: set[str] = set()
        self.used_argument_values: set[str] = set()

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        """Record the name and arguments of a call to a library keyword."""
        self._record_call(data, keyword.name)

    def start_user_keyword(self, data: running.Keyword, keyword: running.UserKeyword, _: result.Keyword) -> None:
        """Record the name and arguments of a call to a user keyword."""
        self._record_call(data, keyword.name)

    def _record_call(self, keyword_call: running.Keyword, name: str | None) -> None:
        self.used_keywords.add(name or "")
        for argument in keyword_call.args:
            try:
                value = BuiltIn().replace_variables(argument)
            except DataError:  # the variable has a value only in a real run
                continue
            for item in value if isinstance(value, list) else [value]:
                for term in re.split(r",| \+ ", re.sub(r"^\w+=", "", str(item))):
                    self.used_argument_values |= {
                        normalise_name(term),
                        PHRASE_PARAMETER_PATTERN.sub("", normalise_name(term)),
                    }


def find_unused_terms(*suites: Path) -> set[str]:
    """Return the keywords and values that none of the suites uses. This is a dry run, so no machine is contacted."""
    usage_listener = KeywordUsageListener()
    running.TestSuite.from_file_system(*suites).run(dryrun=True, output=None, console="none", listener=usage_listener)
    unused_terms = {
        entry.word
        for entry in list_argument_value_entries()
        if entry.kind not in FREE_FORM_VALUE_KINDS
        and normalise_name(entry.word) not in usage_listener.used_argument_values
    }
    return unused_terms | {entry.name for entry in load_keywords() if entry.name not in usage_listener.used_keywords}


def main(*suites: str) -> int:
    """Print how the unused terms differ from `EXPECTED_UNUSED_TERMS`, and return the exit status."""
    unused_terms = find_unused_terms(
        *(
            map(Path, suites)
            if suites
            else [REPOSITORY_ROOT / "robot", *(REPOSITORY_ROOT / "resources").glob("*.robot")]
        )
    )
    for term in sorted(unused_terms - set(EXPECTED_UNUSED_TERMS)):
        click.echo(f"no suite uses '{term}': use it in a test, or add a reason to {Path(__file__).name}")
    for term in sorted(set(EXPECTED_UNUSED_TERMS) - unused_terms):
        click.echo(f"'{term}' is used by a suite now: take it out of {Path(__file__).name}")
    return int(unused_terms != set(EXPECTED_UNUSED_TERMS))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
