"""Find keywords and values by their names, their descriptions, and people's own words for them."""

from __future__ import annotations

import difflib
import math
import re
from collections import Counter
from collections.abc import Iterable
from functools import cache
from typing import TYPE_CHECKING

import yaml

from sage_cli.data import get_bundled_path

if TYPE_CHECKING:
    from sage_test.reference.values import ReferenceEntry

MIN_FUZZY_MATCH_SIMILARITY = 0.75
NAME_MATCH_WEIGHT, DESCRIPTION_MATCH_WEIGHT = 1.0, 0.4
PHRASE_MATCH_WEIGHT = 2.0
MIN_SHARED_WEIGHT = 0.3
"""The share of a query that an entry must explain, if it has neither all its words nor one of its phrases."""
MINOR_KINDS = frozenset({"argument", "node", "target", "time", "SSHLibrary"})
"""The kinds whose names, such as "host", are part of many queries that do not mean them."""
FILLER_WORDS = frozenset(
    {"a", "an", "the", "of", "to", "is", "are", "be", "on", "for", "with", "and", "or", "s", "that", "should"}
    | {"simulate", "simulated", "test", "verify", "check"}
)
_CHINESE = r"[\u4e00-\u9fff]+"
_CHINESE_FILLER_PATTERN = re.compile("\u6a21\u62df|\u6d4b\u8bd5|\u7684")  # simulate, test, of


def search_entries(query: str, entries: Iterable[ReferenceEntry]) -> list[ReferenceEntry]:
    """Return the entries that match the query, best match first. Small typos are tolerated.

    An entry matches if it has every word, if the query has one of its phrases, or if they share rare words. The
    keywords that test only `sage_cluster` come last, unless the query is the name of one.
    """
    terms_by_name = _load_search_terms()
    search_terms, units = query.lower().split(), _split(query)
    phrases_by_entry = [
        (entry, [_split(phrase) for phrase in (entry.word, entry.chinese, *terms_by_name.get(entry.word, []))])
        for entry in entries
    ]
    counts = Counter(unit for _, phrases in phrases_by_entry for unit in frozenset().union(*phrases))
    # A rare word says more than a common one, and a word that no entry has says nothing.
    weights = {unit: math.log(1 + len(phrases_by_entry) / counts[unit]) for unit in units if unit in counts}

    def compute_share(own_units: frozenset[str]) -> float:
        return sum(weights[unit] for unit in own_units & units) / (sum(weights.values()) or 1)

    scored = []
    for entry, phrases in phrases_by_entry:
        name = f"{entry.word} {entry.kind} {entry.chinese}"
        score = _score_entry_match(search_terms, name, f"{' '.join(entry.arguments)} {entry.meaning}")
        phrase_share = max((compute_share(phrase) for phrase in phrases if phrase <= units), default=0.0)
        share = compute_share(frozenset().union(*phrases))
        if entry.kind in MINOR_KINDS and not score:
            continue
        if score or phrase_share or share > MIN_SHARED_WEIGHT:
            scored.append((score / len(search_terms) + PHRASE_MATCH_WEIGHT * phrase_share + share, -len(name), entry))
    ranked = [entry for _, _, entry in sorted(scored, key=lambda item: item[:2], reverse=True)]
    return sorted(
        ranked,
        key=lambda entry: entry.is_self_test and query.lower() not in {entry.word.lower(), entry.chinese.lower()},
    )


@cache
def _load_search_terms() -> dict[str, list[str]]:
    """Return the other words for each name."""
    content = yaml.safe_load(get_bundled_path("resources/search-terms.yaml").read_text(encoding="utf-8"))
    return {name: text.split(", ") for name, text in content["terms"].items()}


@cache
def _split(text: str) -> frozenset[str]:
    """Return the stems of a text's words. Chinese has no spaces, so its units are pairs of characters."""
    words = [word for word in re.findall(r"[a-z0-9]+", text.lower().replace("i/o", "io")) if word not in FILLER_WORDS]
    stems = (re.sub(r"(?<=...)(?:ures?|ions?|ing|e[sd]?|s|y)$", "", word) for word in words)
    runs = re.findall(_CHINESE, _CHINESE_FILLER_PATTERN.sub(" ", text))
    stems = (re.sub(r"(?<=...)er$", "", stem) for stem in stems)
    return frozenset([*stems, *(run[start : start + 2] for run in runs for start in range(max(len(run) - 1, 1)))])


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
    tokens = re.findall(r"[\w-]+", text)
    if term in tokens:
        return 1.0
    if any(token.startswith(term) for token in tokens):
        return 0.9
    if term in text:
        return 0.7
    return 0.35 if difflib.get_close_matches(term, tokens, n=1, cutoff=MIN_FUZZY_MATCH_SIMILARITY) else 0.0
