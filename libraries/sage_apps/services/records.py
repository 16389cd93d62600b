"""Count the records with a write's unique value in the answer to a read request.

A mention of the value is not yet a record: an answer may echo the query, report an error, or repeat the value in
several fields. Answers for a stored value and for unknown values show which mentions are records.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Self

Place = tuple[int, str]
"""The depth of a mention in a JSON answer, and the name of its field."""
VALUE_MARKER, LIST_ITEM, OBJECT_KEY, TEXT_LINE = "{{unique}}", "[item]", "[key]", "[line]"
_ERROR_WORDS = re.compile(
    r"error|exception|fail|unavailable|not.?found|no.such|missing|unknown|expired|time.?out|detail|reason|sorry", re.I
)
_TOKEN_WITH_DIGIT = re.compile(r"\w*\d\w*")


@dataclass(frozen=True)
class Mention:
    """One field or line that contains a write's value.

    ``fields`` holds the enclosing object's fields as text, without the empty ones. ``exact_count`` is how often the
    value stands there as a word of its own. ``filled_keys`` also names the fields that are 0 or false.
    """

    place: Place
    is_in_list: bool
    exact_count: int
    fields: Mapping[str, str]
    filled_keys: frozenset[str] = frozenset()

    @property
    def text(self) -> str:
        return json.dumps(self.fields, sort_keys=True)

    @property
    def kind(self) -> str:
        """The record's text without numbers, ids and times, which differ between two copies of one record."""
        return _TOKEN_WITH_DIGIT.sub("0", self.text)


def find_mentions(answer: str, value: str) -> list[Mention]:
    """Return the mentions of ``value`` in a JSON answer, or in the lines of any other answer."""
    try:
        document = json.loads(answer)
    except (ValueError, RecursionError):
        document = answer
    if isinstance(document, dict | list):
        return list(_walk(document, value, 1, is_in_list=False))
    text = str(document)
    return [
        Mention((1, TEXT_LINE), "\n" in text, _count_exact(line, value), _describe_fields({TEXT_LINE: line}, value))
        for line in text.splitlines()
        if value in line
    ]


def _walk(node: dict[str, object] | list[object], value: str, depth: int, *, is_in_list: bool) -> Iterator[Mention]:
    # An object whose keys are all ids is a list of records by another name.
    holds_records = isinstance(node, list) or all(_TOKEN_WITH_DIGIT.search(key) and value not in key for key in node)
    for key, child in node.items() if isinstance(node, dict) else ((LIST_ITEM, item) for item in node):
        if value in key:
            yield Mention((depth, OBJECT_KEY), is_in_list, 1, _describe_fields({OBJECT_KEY: child}, value))
        if isinstance(child, dict | list):
            yield from _walk(child, value, depth + 1, is_in_list=is_in_list or holds_records)
        elif value in str(child):
            name = LIST_ITEM if holds_records else key
            record = node if isinstance(node, dict) and not holds_records else {name: child}
            yield Mention(
                (depth, name),
                is_in_list or holds_records,
                _count_exact(str(child), value),
                _describe_fields(record, value),
                frozenset(key.replace(value, VALUE_MARKER) for key, one in record.items() if one or one == 0),
            )


def _count_exact(text: str, value: str) -> int:
    return len(re.findall(rf"(?<![\w/=-]){value}(?![\w-])", text))


def _describe_fields(fields: Mapping[str, object], value: str) -> dict[str, str]:
    return {
        key.replace(value, VALUE_MARKER): (
            "[content]" if isinstance(content, dict | list) else str(content).replace(value, VALUE_MARKER)
        )
        for key, content in fields.items()
        if content
    }


@dataclass(frozen=True)
class RecordFormat:
    """The form in which a service returns the record of one write.

    ``sample`` is a record that was stored without faults. ``echo_fields`` is set if the answer for an unknown value
    has a mention in the same place; it holds that answer's content of each field that tells the two apart. A write
    can make several records, such as a debit and a credit: ``kind_count`` of them differ in words, and up to
    ``lookalike_count`` differ only in numbers.
    """

    sample: Mention
    echo_fields: Mapping[str, str | None] | None
    kind_count: int = 1
    lookalike_count: int = 1

    @classmethod
    def learn(
        cls, stored: Sequence[Mention], absent_samples: Sequence[Sequence[Mention]], *, lists_all_records: bool
    ) -> Self | None:
        """Compare the answer for a stored value with answers for unknown ones. Return None if they are alike."""
        formats = []
        for mention in stored:
            echoes = [echo.fields for sample in absent_samples for echo in sample if echo.place == mention.place]
            telling_fields = {
                key: echoes[0].get(key)
                for key in ({*mention.fields, *echoes[0]} if echoes else ())
                if len({echo.get(key) for echo in echoes}) == 1 and echoes[0].get(key) != mention.fields.get(key)
            }
            if telling_fields or not echoes:
                formats.append(cls(mention, telling_fields or None))
        best = min(
            formats,
            key=lambda one: (
                bool(one.echo_fields),
                lists_all_records and not one.sample.is_in_list,
                not one.sample.exact_count,
                one.sample.place[0],
            ),
            default=None,
        )
        if best is None:
            return None
        distinct_kinds = {record.text: record.kind for record in best.select_records(stored)}
        return replace(best, lookalike_count=max(Counter(distinct_kinds.values()).values())).settle(stored)

    def settle(self, stored: Sequence[Mention]) -> Self:
        """Allow for the kinds of records that the sample write has gained since, such as a later event."""
        kinds = {record.kind for record in self.select_records(stored)}
        return replace(self, kind_count=max(self.kind_count, len(kinds)))

    @property
    def duplicate_blind_spot(self) -> str:
        """The reason why a duplicate would go unnoticed, or an empty string if it would be seen."""
        if not self.sample.is_in_list:
            return "read_back= returns a single record"
        if self.lookalike_count > 1:
            return f"without faults, one write already has {self.lookalike_count} records that differ only in numbers"
        return ""

    def count_copies(self, mentions: Sequence[Mention], written_text: str = "") -> int | None:
        """Return how often a write is stored, or None if the answer reports an error in place of the record.

        Words of ``written_text``, which is what the write sent, are no sign of an error.
        """
        records = self.select_records(mentions)
        if any(self._is_error(record, written_text) for record in records):
            return None
        count_by_kind: Counter[str] = Counter()
        for record in records:
            count_by_kind[record.kind] += math.ceil(max(record.exact_count, 1) / max(self.sample.exact_count, 1))
        return math.ceil(max(count_by_kind.values(), default=0) / self.lookalike_count)

    def select_records(self, mentions: Sequence[Mention]) -> list[Mention]:
        """Return the mentions that are records. A whole record may have moved, as into a new version's envelope."""
        echo_fields, sample = self.echo_fields, self.sample
        if len(sample.filled_keys) > 1 and not echo_fields and all(one.place != sample.place for one in mentions):
            return [
                mention
                for mention in mentions
                if mention.place[1] == sample.place[1] and mention.filled_keys >= sample.filled_keys
            ]
        return [
            mention
            for mention in mentions
            if mention.place == self.sample.place
            and (not echo_fields or any(mention.fields.get(key) != echo for key, echo in echo_fields.items()))
        ]

    def _is_error(self, record: Mention, written_text: str) -> bool:
        """Return whether a mention has lost the sample's content, or has words of an error that the sample lacks."""
        sample = self.sample.fields
        if len(record.fields) == 1 < len(sample):
            return True
        is_complete = sample.keys() <= record.fields.keys()
        new_texts = [] if is_complete else [*(record.fields.keys() - sample.keys()), *record.fields.values()]
        new_texts += [record.fields.get(key, "") for key in self.echo_fields or ()]
        new_texts += [] if record.is_in_list else [record.fields.get(TEXT_LINE, "")]
        sample_words = set(_ERROR_WORDS.findall(f"{self.sample.text} {written_text}".lower()))
        return bool(set(_ERROR_WORDS.findall(" ".join(new_texts).lower())) - sample_words)
