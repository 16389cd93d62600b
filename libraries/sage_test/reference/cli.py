"""The command ``sage-lab vocabulary``: list and search keywords and their values."""

from __future__ import annotations

import copy
import re
import sys
from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING

import click

from sage_cli import json_option, print_json, wants_json

if TYPE_CHECKING:
    from sage_test.reference.values import Value

WIDE = 240
ALIKE = 0.75
NAME, TEXT = 1.0, 0.4  # what it counts to be met in a name, or only in the text


@click.command("vocabulary")
@click.argument("query", nargs=-1, metavar="[SEARCH]...")
@click.option("--chinese", is_flag=True, help="Show the Chinese names too.")
@json_option()
def vocabulary(query: tuple[str, ...], *, chinese: bool) -> None:
    """List or search the keywords and values that suites can use.

    The values include faults, targets, nodes, states, SSH problems and times.
    SEARCH may be misspelt or in Chinese. An argument with '=' is optional, one with '*' may be repeated.

    \b
    Examples:
      sage-lab vocabulary
      sage-lab vocabulary node state
      sage-lab vocabulary fault partiton
      sage-lab vocabulary --chinese power
    """
    sought = " ".join(query)
    entries = _entries()
    if sought:
        entries = search(sought, entries)
    if wants_json():
        print_json(list(map(asdict, entries)))
    elif entries:
        _print(entries, chinese=chinese or not sought.isascii())
    if not entries:
        raise click.ClickException(f"nothing matches '{sought}'; 'sage-lab vocabulary' shows all")


words = copy.copy(vocabulary)
"""The command by its former name."""
words.hidden = True


def _entries() -> list[Value]:
    from sage_test.reference.keywords import keywords, keywords_of_ssh_library
    from sage_test.reference.values import Value, values

    found = [
        Value(kind, one.name, re.sub("`+", "'", one.meaning), one.chinese, one.arguments)
        for kind, of_kind in (("keyword", keywords()), ("SSHLibrary", keywords_of_ssh_library()))
        for one in of_kind
    ]
    return found + values()


def search(query: str, entries: Iterable[Value]) -> list[Value]:
    """The entries that fit, although misspelt, the best first: every word of the search has to be met somewhere."""
    parts = query.lower().split()
    rated = []
    for entry in entries:
        name = f"{entry.word} {entry.kind} {entry.chinese}"
        rated.append((_fit(parts, name, f"{' '.join(entry.arguments)} {entry.meaning}"), -len(name), entry))
    rated.sort(key=lambda one: one[:2], reverse=True)  # of those that fit alike, the shorter name first
    return [entry for fit, _, entry in rated if fit > 0]


def _fit(parts: list[str], name: str, text: str) -> float:
    fits = [max(NAME * _met(part, name.lower()), TEXT * _met(part, text.lower())) for part in parts]
    return sum(fits) if all(fits) else 0.0


def _met(part: str, text: str) -> float:
    """From 0 to 1: a whole word counts most, then the beginning of one, a part of one, and one that is nearly so."""
    import difflib

    found = re.findall(r"[\w-]+", text)
    if part in found:
        return 1.0
    if any(word.startswith(part) for word in found):
        return 0.9
    if part in text:
        return 0.7
    return 0.35 if difflib.get_close_matches(part, found, n=1, cutoff=ALIKE) else 0.0


def _print(entries: list[Value], *, chinese: bool) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table(box=box.SIMPLE_HEAD, expand=False)
    table.add_column("kind", no_wrap=True)
    table.add_column("name    and its arguments")
    if chinese:
        table.add_column("Chinese", no_wrap=True)
    table.add_column("meaning")
    for entry in entries:
        written = "    ".join([entry.word, *entry.arguments])  # as in a table
        table.add_row(entry.kind, written, *([entry.chinese] if chinese else []), entry.meaning)
    Console(file=sys.stdout, width=None if sys.stdout.isatty() else WIDE, markup=False).print(table)
