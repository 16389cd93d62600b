"""Reads a configuration file safely. Only plain YAML data is accepted, and its size and nesting depth are limited."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from sage_cli.yaml_reader import DEFAULT_YAML_ERROR_ADVICE, YamlReader, get_short_tag
from sage_cluster.config.locations import suggest_project_file
from sage_cluster.config.typed import YamlScalar, apply_schema_types
from sage_cluster.errors import ConfigError, ConfigNotFoundError
from sage_cluster.state.writing import make_file_error

KeyPath = tuple[str | int, ...]


class _TextPreservingConstructor(SafeConstructor):
    """A YAML constructor that wraps each number, boolean and date in a `YamlScalar` to keep its original text."""

    def construct_object(self, node: Node, deep: bool = False) -> Any:  # noqa: ANN401 - any value that YAML can hold
        value = super().construct_object(node, deep)
        is_non_string_scalar = isinstance(node, ScalarNode) and not isinstance(value, str | None)
        return YamlScalar(node.value, value) if is_non_string_scalar else value


_YAML_READER = YamlReader(ConfigError, _TextPreservingConstructor)


@dataclass(frozen=True)
class Document:
    """A parsed YAML file.

    ``root`` is PyYAML's node graph, or None if the file is empty. ``lines`` maps each key to its 1-based line number.
    """

    text: str
    data: dict[Any, Any]
    root: Node | None
    lines: dict[KeyPath, int]

    def get_line_number(self, key: tuple[Any, ...]) -> int:
        """Return the line number of a key. For a key that is not in the file, use its nearest parent key."""
        while key and key not in self.lines:
            key = key[:-1]
        return self.lines.get(key, 1)


def read_text(path: Path) -> str:
    """Read a UTF-8 file of at most 1 MiB. Raises ConfigNotFoundError or ConfigError."""
    try:
        return _YAML_READER.read_text(path)
    except FileNotFoundError as error:
        not_found = ConfigNotFoundError(
            "there is no configuration file",
            where=str(path),
            fix="create one with 'sage-cluster config init', or point SAGE_CONFIG to another file",
        )
        not_found.fix = suggest_project_file(path) + not_found.fix
        raise not_found from error
    except OSError as error:
        raise make_file_error("be opened" if error.filename else "be read", path, error) from error


def parse(path: Path, text: str, expected: str = "sections such as 'head:'") -> Document:
    """Parse the YAML text of a configuration file. Raises ConfigError, which reports the path and line number."""
    _, data = _YAML_READER.parse(str(path), text)
    root = _YAML_READER.compose_root_node(text)  # edits need the graph as written, with its "<<" keys
    if root is None:
        return Document(text, {}, None, {})
    if not isinstance(root, MappingNode):
        raise ConfigError(
            f"is a {get_short_tag(root)} at the top level; expected {expected}",
            where=f"{path}:{root.start_mark.line + 1}",
            fix="correct the file at that line",
        )
    return Document(text, apply_schema_types(data), root, dict(_iter_key_line_numbers(root)))


def parse_value(key: str, text: str) -> Any:  # noqa: ANN401 - any value that YAML can hold
    """Parse ``text`` as the YAML value of a configuration key.

    Only plain data is accepted. Raises ConfigError, which reports the key and line number.
    """
    try:
        root, data = _YAML_READER.parse(key, text)
    except ConfigError as error:
        if error.fix == DEFAULT_YAML_ERROR_ADVICE:
            error.fix = "give a plain value, and quote it if it is a string"
        raise
    if isinstance(root, ScalarNode) and root.style is None and text[root.end_mark.index :].lstrip().startswith("#"):
        raise ConfigError(
            "the value has ' #', which begins a comment in YAML",
            where=f"{key}:1",
            fix="put it in YAML's quotes inside the shell's: \"'a #b'\"",
        )
    return apply_schema_types(data, key)


def _iter_key_line_numbers(node: Node, key_path: KeyPath = ()) -> Iterator[tuple[KeyPath, int]]:
    if isinstance(node, MappingNode):
        for key, value in node.value:
            yield (*key_path, key.value), key.start_mark.line + 1
            yield from _iter_key_line_numbers(value, (*key_path, key.value))
    elif isinstance(node, SequenceNode):
        for index, item in enumerate(node.value):
            yield (*key_path, index), item.start_mark.line + 1
            yield from _iter_key_line_numbers(item, (*key_path, index))
