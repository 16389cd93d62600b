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
    from sage_test.reference.values import ReferenceEntry

NON_TTY_OUTPUT_COLUMNS = 240
MIN_FUZZY_MATCH_SIMILARITY = 0.75
NAME_MATCH_WEIGHT, DESCRIPTION_MATCH_WEIGHT = (
    1.0,
    0.4,
)  # a match in the name counts more than a match in the description


@click.command("vocabulary")
@click.argument("query", nargs=-1, metavar="[SEARCH]...")
@click.option("--chinese", is_flag=True, help="Show the Chinese names too.")
@json_option()
def vocabulary(query: tuple[str, ...], *, chinese: bool) -> None:
    """List or search the keywords and values that suites can use.

    The values include faults, targets, nodes, states, SSH problems and times. SEARCH may be misspelt or in Chinese. In
    the output, '=' marks an optional argument, '*' a repeatable one.

    \b
    Examples:
      sage-lab vocabulary
      sage-lab vocabulary node state
      sage-lab vocabulary fault partiton
      sage-lab vocabulary --chinese power
    """
    search_text = " ".join(query)
    entries = _load_entries()
    if search_text:
        entries = search_entries(search_text, entries)
    if wants_json():
        print_json(list(map(asdict, entries)))
    elif entries:
        _print_entries(entries, show_chinese=chinese or not search_text.isascii())
    if not entries:
        raise click.ClickException(f"nothing matches '{search_text}'; 'sage-lab vocabulary' shows all")


words = copy.copy(vocabulary)
"""The command's former name, kept as an alias."""
words.hidden = True


def _load_entries() -> list[ReferenceEntry]:
    from sage_test.reference.keywords import load_keywords, load_ssh_library_keywords
    from sage_test.reference.values import ReferenceEntry, list_argument_value_entries

    entries = [
        ReferenceEntry(kind, keyword.name, re.sub("`+", "'", keyword.summary), keyword.chinese, keyword.arguments)
        for kind, library_keywords in (("keyword", load_keywords()), ("SSHLibrary", load_ssh_library_keywords()))
        for keyword in library_keywords
    ]
    return entries + list_argument_value_entries()


def search_entries(query: str, entries: Iterable[ReferenceEntry]) -> list[ReferenceEntry]:
    """Return the entries that match every word of the query, best match first. Small typos are tolerated."""
    search_terms = query.lower().split()
    scored_entries = []
    for entry in entries:
        searchable_name = f"{entry.word} {entry.kind} {entry.chinese}"
        scored_entries.append(
            (
                _score_entry_match(search_terms, searchable_name, f"{' '.join(entry.arguments)} {entry.meaning}"),
                -len(searchable_name),
                entry,
            )
        )
    scored_entries.sort(key=lambda item: item[:2], reverse=True)  # on equal scores, the shorter name first
    return [entry for score, _, entry in scored_entries if score > 0]


def _score_entry_match(search_terms: list[str], name: str, description: str) -> float:
    scores = [
        max(
            NAME_MATCH_WEIGHT * _score_search_term_match(term, name.lower()),
            DESCRIPTION_MATCH_WEIGHT * _score_search_term_match(term, description.lower()),
        )
        for term in search_terms
    ]
    return sum(scores) if all(scores) else 0.0


def _score_search_term_match(term: str, text: str) -> float:
    """Return a score from 0 to 1 for how well a search term matches a text.

    A whole-word match scores highest. It is followed by a match at the start of a word, a substring match, and a
    similarly spelled word.
    """
    import difflib

    tokens = re.findall(r"[\w-]+", text)
    if term in tokens:
        return 1.0
    if any(token.startswith(term) for token in tokens):
        return 0.9
    if term in text:
        return 0.7
    return 0.35 if difflib.get_close_matches(term, tokens, n=1, cutoff=MIN_FUZZY_MATCH_SIMILARITY) else 0.0


def _print_entries(entries: list[ReferenceEntry], *, show_chinese: bool) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table(box=box.SIMPLE_HEAD, expand=False)
    table.add_column("kind", no_wrap=True)
    table.add_column("name    and its arguments")
    if show_chinese:
        table.add_column("Chinese", no_wrap=True)
    table.add_column("meaning")
    for entry in entries:
        signature = "    ".join([entry.word, *entry.arguments])  # separated like the cells of a Robot table
        table.add_row(entry.kind, signature, *([entry.chinese] if show_chinese else []), entry.meaning)
    Console(file=sys.stdout, width=None if sys.stdout.isatty() else NON_TTY_OUTPUT_COLUMNS, markup=False).print(table)
