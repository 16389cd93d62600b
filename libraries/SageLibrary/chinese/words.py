"""The Chinese words for those of the library and of the resources, read from resources/zh-CN/."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache
from typing import Any

import yaml
from robot import running

from sage_cli.data import shipped

CHINESE = shipped("resources/zh-CN")
VALUE = re.compile(r"\\\{(\w+)\\\}")
"""A value in a sentence that was escaped for a pattern."""


@dataclass(frozen=True)
class Words:
    """Chinese by English; but ``units`` are Robot's unit by the Chinese one, and former words have today's."""

    keywords: dict[str, tuple[str, str]]
    """Name and documentation of each keyword, by its English name."""
    arguments: dict[str, str]
    faults: dict[str, str]
    operations: dict[str, str]
    comparisons: dict[str, str]
    targets: dict[str, str]
    workloads: dict[str, str]
    promises: dict[str, str]
    moments: dict[str, str]
    states: dict[str, str]
    supervised_states: dict[str, str]
    problems: dict[str, str]
    choices: dict[str, str]
    units: dict[str, str]
    former_values: dict[str, str]
    former_keywords: dict[str, str]


@cache
def words() -> Words:
    sections = {section.replace(" ", "_"): entries for section, entries in _read("words.yaml").items()}
    keywords = {english: tuple(chinese) for english, chinese in _read("keywords.yaml").items()}
    return Words(keywords=keywords, **sections)


@cache
def words_of_resource(name: str) -> dict[str, str]:
    """The Chinese keyword by the English one that it runs, for a resource such as ``cluster.resource``.

    Empty when the resource has no Chinese one.
    """
    path = CHINESE / name
    if not path.exists():
        return {}
    keywords = [one for one in running.ResourceFile.from_file_system(path).keywords if "*DEPRECATED*" not in one.doc]
    return {next(call.name for call in keyword.body if call.type == "KEYWORD"): keyword.name for keyword in keywords}


def in_chinese(message: str) -> str:
    """A failure message in Chinese, by the first pattern of messages.yaml that matches; else unchanged."""
    known = _names()
    if message in known:
        return known[message]
    for sentence, chinese in _sentences():
        if found := sentence.fullmatch(message):
            return chinese.format(**{name: in_chinese(value) for name, value in found.groupdict().items()})
    return message


@cache
def _names() -> dict[str, str]:
    """States and faults; where a node and its supervisor say one word, both mean the same."""
    return {**words().faults, **words().states, **words().supervised_states}


@cache
def _sentences() -> list[tuple[re.Pattern[str], str]]:
    return [
        (re.compile(VALUE.sub(r"(?P<\1>.+?)", re.escape(english)), re.DOTALL), chinese)
        for english, chinese in _read("messages.yaml").items()
    ]


def _read(name: str) -> Any:  # noqa: ANN401 - any YAML data
    return yaml.safe_load((CHINESE / name).read_text(encoding="utf-8"))
