"""Finds tests by the patterns of `robot --test` and `--include`, without a search for a plain name or tag."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Generic, TypeVar

from robot.model import TagPatterns  # type: ignore[import-untyped]  # it has no type hints
from robot.utils import Matcher, normalize

Test = TypeVar("Test")
_WILDCARD_PATTERN = re.compile(r"[*?\[]")
_TAG_OPERATOR_PATTERN = re.compile(r"((?<=[a-z*\s])(?:AND|OR|NOT)(?=[a-z*\s])|^NOT(?=\s)|(?<=\s)&(?=\s))")
"""Matches an operator between two tags. Robot would also find one inside a tag, as in NOTIFY-1 and STORAGE-1."""


class Selector(Generic[Test]):
    """Selects among tests, each given with its name and tags. Case, spaces and underscores do not matter."""

    def __init__(self, tests: Iterable[tuple[Test, str, Sequence[str]]]) -> None:
        self._tests = list(tests)
        self._tests_by_name: dict[str, list[Test]] = defaultdict(list)
        self._tests_by_tag: dict[str, list[Test]] = defaultdict(list)
        for test, name, tags in self._tests:
            self._tests_by_name[normalise_name(name)].append(test)
            for tag in set(map(normalise_name, tags)):
                self._tests_by_tag[tag].append(test)

    def find_named(self, pattern: str) -> list[Test]:
        """Return the tests with this name, which may have wildcards. A name such as "Row [1]" also matches itself."""
        if not _WILDCARD_PATTERN.search(pattern):
            return self._tests_by_name[normalise_name(pattern)]
        matcher, own_name = Matcher(pattern, ignore="_"), normalise_name(pattern)
        return [test for test, name, _ in self._tests if matcher.match(name) or normalise_name(name) == own_name]

    def find_tagged(self, pattern: str) -> list[Test]:
        """Return the tests that have a tag, or that match a pattern of `robot --include`."""
        if not (_WILDCARD_PATTERN.search(pattern) or _TAG_OPERATOR_PATTERN.search(pattern)):
            return self._tests_by_tag[normalise_name(pattern)]
        parts = _TAG_OPERATOR_PATTERN.split(pattern)
        words = (part.replace("&", "AND") if index % 2 else part.lower() for index, part in enumerate(parts))
        patterns = TagPatterns([" ".join(words).strip()])
        return [test for test, _, tags in self._tests if patterns.match(tags)]


def normalise_name(text: str) -> str:
    return str(normalize(text, ignore="_"))
