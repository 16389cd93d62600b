"""Rewording an English message must not silently drop its Chinese translation."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[3]
TRANSLATIONS: dict[str, str] = yaml.safe_load((ROOT / "resources/zh-CN/messages.yaml").read_text(encoding="utf-8"))
PLACEHOLDER = re.compile(r"\{\w+\}")
PATTERNS = {
    english: re.compile("(.+?)".join(map(re.escape, PLACEHOLDER.split(english))), re.DOTALL) for english in TRANSLATIONS
}
VALUE = "…"


def messages(node: ast.AST) -> Iterator[str]:
    """Every string literal except docstrings, with VALUE for each interpolated expression."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else VALUE for part in parts)
            return
        case ast.Call(func=ast.Name(id="prefix_message"), args=[prefix, _]):
            yield from (text + VALUE for text in messages(prefix))
        case ast.Call(
            func=ast.Attribute(value=ast.Constant(value=str(separator)), attr="join"),
            args=[ast.GeneratorExp(elt=ast.JoinedStr() as item)],
        ):
            yield separator.join([*messages(item)] * 2)
    for child in ast.iter_child_nodes(node):
        yield from messages(child)


def patterns_used(message: str) -> Iterator[str]:
    """The patterns that `translate_message` uses: the first that matches, then those of its values."""
    for english, pattern in PATTERNS.items():
        if found := pattern.fullmatch(message):
            yield english
            for value in found.groups():
                yield from patterns_used(value)
            return


def unused_patterns(source_messages: set[str]) -> set[str]:
    return set(PATTERNS).difference(*map(patterns_used, source_messages))


@pytest.fixture(scope="module")
def source_messages() -> set[str]:
    paths = [
        path
        for package in ("SageLibrary", "sage_apps", "sage_harness", "sage_cluster")
        for path in (ROOT / "libraries" / package).rglob("*.py")
    ]
    return {message for path in paths for message in messages(ast.parse(path.read_text(encoding="utf-8")))}


def test_every_pattern_matches_a_message_in_the_source(source_messages: set[str]) -> None:
    assert not unused_patterns(source_messages), "reword these in resources/zh-CN/messages.yaml too"


@pytest.mark.parametrize("english", ["the tasks ran on {seen}, should be {wanted}", "the configured workers"])
def test_a_reworded_message_is_noticed(source_messages: set[str], english: str) -> None:
    start = english.partition(" {")[0]
    reworded = {message.replace(start, "something else") for message in source_messages}
    assert unused_patterns(reworded) - unused_patterns(source_messages) == {english}


def test_every_translation_shows_the_values_of_its_pattern() -> None:
    for english, chinese in TRANSLATIONS.items():
        assert set(PLACEHOLDER.findall(chinese)) == set(PLACEHOLDER.findall(english)), english
