"""Finds typos that YAML would silently misread, or would report at the wrong line."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise

import yaml

from sage_cli.characters import NON_ASCII_SPACES, ZERO_WIDTH_CHARACTERS, describe_character, suggest_correction

_SPECIAL_SPACE_PATTERN = f"[{NON_ASCII_SPACES}{ZERO_WIDTH_CHARACTERS}]"
_ASCII_LOOKALIKE_PATTERN = re.compile(f"[{NON_ASCII_SPACES}{ZERO_WIDTH_CHARACTERS}\uff1a\uff0c\u201c\u2018]")
_COMMENT_PATTERN = re.compile(r"(?<![^ \t\n\ufeff])#.*")
_LOOKALIKE_IN_SYNTAX_PATTERN = re.compile(
    rf"^[ -]*({_SPECIAL_SPACE_PATTERN})"
    rf"|:({_SPECIAL_SPACE_PATTERN})"
    rf"|({_SPECIAL_SPACE_PATTERN})(?:#|[\w.-]* *:(?:\s|$))"
    rf"|(?:^[ -]*|\{{ *)[A-Za-z_][\w.-]* *(\uff1a)"
    rf"|(\uff0c) *[A-Za-z_][\w.-]*: "
    rf"|(?!\A)([{ZERO_WIDTH_CHARACTERS}])",
    re.MULTILINE,
)
_LOOKALIKE_IN_VALUE_PATTERN = re.compile(
    rf"\A({_SPECIAL_SPACE_PATTERN})|({_SPECIAL_SPACE_PATTERN})\Z|\A([\u201c\u2018]).*[\u201d\u2019]\Z"
)


@dataclass(frozen=True)
class Typo:
    """A typo in a YAML file, with a message and a suggested fix. Line numbers start at 1."""

    line: int
    message: str
    fix: str


def contains_ascii_lookalike(text: str) -> bool:
    """Return whether ``text`` contains an invisible character or one that imitates YAML's ASCII syntax.

    Quote such text when writing it to YAML, or `find_typo` may report it as a typo.
    """
    return bool(_ASCII_LOOKALIKE_PATTERN.search(text))


def find_typo(text: str, make_loader: Callable[[str], yaml.SafeLoader]) -> Typo | None:
    """Return the first typo in YAML text, or None.

    First look for Unicode characters that resemble ASCII, except in quotes and comments. Then look for an unquoted
    comma in a value, as in ``{CARDS: 0,1}``. Syntax errors are left to the parser. ``make_loader`` creates the YAML
    loader that tokenises the text and enforces the caller's size limits.
    """
    if not contains_ascii_lookalike(text) and not ("{" in text and "," in text):
        return None
    tokens: list[yaml.Token] = []
    with suppress(yaml.YAMLError):
        tokens.extend(iter(make_loader(text).get_token, None))
    typo_offset = min(_find_lookalike_positions(text, tokens), default=None)
    if typo_offset is None:
        return _find_truncated_value(tokens)
    return Typo(
        text.count("\n", 0, typo_offset) + 1,
        f"has the character {describe_character(text[typo_offset])}",
        suggest_correction(text[typo_offset]),
    )


def _find_lookalike_positions(text: str, tokens: list[yaml.Token]) -> Iterator[int]:
    # A byte order mark is not part of the first line.
    masked_characters = list(re.sub(r"\A\ufeff", " ", text))
    for token in tokens:
        if not isinstance(token, yaml.ScalarToken):
            continue
        start, end = token.start_mark.index, token.end_mark.index
        if not token.plain:
            masked_characters[start:end] = re.sub(".", "'", text[start:end])
        elif match := _LOOKALIKE_IN_VALUE_PATTERN.search(text[start:end]):
            yield start + match.start(match.lastindex or 0)
    if match := _LOOKALIKE_IN_SYNTAX_PATTERN.search(
        _COMMENT_PATTERN.sub(lambda comment: " " * len(comment[0]), "".join(masked_characters))
    ):
        yield match.start(match.lastindex or 0)


def _find_truncated_value(tokens: list[yaml.Token]) -> Typo | None:
    """Find a value truncated by a comma: YAML reads ``{CARDS: 0,1}`` as the value 0 and an extra key 1."""
    open_brackets: list[yaml.Token] = []
    for index, (token, next_token) in enumerate(pairwise(tokens)):
        if isinstance(token, yaml.FlowMappingStartToken | yaml.FlowSequenceStartToken):
            open_brackets.append(token)
        elif isinstance(token, yaml.FlowMappingEndToken | yaml.FlowSequenceEndToken):
            del open_brackets[-1:]
        elif (
            isinstance(token, yaml.FlowEntryToken)
            and isinstance(next_token, yaml.ScalarToken)
            and any(isinstance(bracket, yaml.FlowMappingStartToken) for bracket in open_brackets[-1:])
        ):
            match tokens[max(0, index - 3) : index]:
                case [yaml.ScalarToken(value=key), yaml.ValueToken(), yaml.ScalarToken(plain=True)]:
                    return Typo(
                        token.start_mark.line + 1,
                        f"has a comma in the value of {key}; between braces, a comma ends a value without quotes",
                        f'put the value in quotes, as in {{{key}: "0,1"}}, or give the next key a colon and a space',
                    )
    return None
