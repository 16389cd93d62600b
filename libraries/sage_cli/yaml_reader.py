"""A safe reader for hand-written YAML.

It accepts only plain data, limits the size and nesting depth, and reports errors with their line numbers.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from sage_cli.errors import ExplainedError
from sage_cli.scalars import MAX_NUMERIC_STRING_LENGTH
from sage_cli.yaml_typos import find_typo

MAX_YAML_BYTES = 1 << 20
DEFAULT_YAML_ERROR_ADVICE = "correct the file at that line"
_ALLOWED_YAML_TAGS = {"!!str", "!!int", "!!float", "!!bool", "!!null", "!!seq", "!!map", "!!merge", "!!timestamp"}


class YamlError(ExplainedError, ValueError):
    """Raised when a configuration, topology, inventory or Serve config cannot be read as plain YAML data."""

    def __init__(self, what: str, line: int = 0, *, where: str = "", fix: str = DEFAULT_YAML_ERROR_ADVICE) -> None:
        super().__init__(what, where=where, fix=fix)
        self.line = line


@dataclass(frozen=True)
class YamlReader:
    """A safe YAML reader with configurable limits and error reporting.

    ``error_class`` is the exception class to raise for invalid content. ``location_format`` is the format string for
    the file name and line number in that exception.
    """

    error_class: type[ExplainedError] = YamlError
    constructor_class: type[SafeConstructor] = SafeConstructor
    max_depth: int = 50
    max_yaml_nodes: int = 100_000
    location_format: str = "{}:{}"

    def read(self, path: Path) -> tuple[Node | None, Any]:
        """Read and `parse` a file. Raises OSError if the file cannot be read."""
        return self.parse(str(path), self.read_text(path))

    def read_text(self, path: Path) -> str:
        """Read a UTF-8 file of at most 1 MiB.

        Raises ExplainedError if the file is invalid, or OSError if it cannot be read.
        """
        try:
            return _read_text(path)
        except YamlError as error:
            raise self._make_error_with_location(str(path), error) from error

    def parse(self, source_name: str, text: str) -> tuple[Node | None, Any]:
        """Parse YAML text, and return a (root node, Python value) pair. Both are None for an empty document.

        Merge keys (``<<``) are already expanded in the returned node tree. Raises ExplainedError if the text is
        invalid.
        """
        try:
            return self._parse(text)
        except YamlError as error:
            raise self._make_error_with_location(source_name, error) from error

    def compose_root_node(self, text: str) -> Node | None:
        """Return the YAML node tree as written, with merge keys (``<<``) unexpanded.

        Call `parse` first to validate the text.
        """
        root: Node | None = _SizeLimitedLoader(self, text).get_single_node()
        return None if isinstance(root, ScalarNode) and root.value == "" and root.style is None else root

    def _parse(self, text: str) -> tuple[Node | None, Any]:
        if typo := find_typo(text, partial(_SizeLimitedLoader, self)):
            raise YamlError(typo.message, typo.line, fix=typo.fix)
        try:
            if (root := self.compose_root_node(text)) is None:
                return None, None
            node_count, depth = _validate_and_measure_tree(root, {})
            if node_count > self.max_yaml_nodes:
                raise YamlError(f"has more than {self.max_yaml_nodes} nodes once its aliases are expanded", 1)
            if depth > self.max_depth:
                raise YamlError(f"has more than {self.max_depth} levels once its aliases are expanded", 1)
            return root, self.constructor_class().construct_document(root)
        except yaml.MarkedYAMLError as error:
            error_position = error.problem_mark or error.context_mark
            problem = " ".join(filter(None, (error.context, error.problem)))
            raise YamlError(
                f"is not valid YAML: {problem}", error_position.line + 1 if error_position else 1
            ) from error
        except yaml.reader.ReaderError as error:
            line = text.count("\n", 0, int(error.position)) + 1
            raise YamlError(f"has a character that YAML forbids: {error.reason}", line) from error

    def _make_error_with_location(self, source_name: str, error: YamlError) -> ExplainedError:
        location = self.location_format.format(source_name, error.line) if error.line else source_name
        return self.error_class(error.what, where=location, fix=error.fix)


def get_short_tag(node: Node) -> str:
    """Return a node's tag as it is written in a file, such as ``!!seq``."""
    return str(node.tag).replace("tag:yaml.org,2002:", "!!")


def _read_text(path: Path) -> str:
    if path.is_dir():
        raise YamlError("is a directory, expected a YAML file", fix="name a file instead")
    # Without O_NONBLOCK, opening a pipe would wait for its writer.
    with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
        if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            raise YamlError("is not a regular file, expected a YAML file", fix="name a file instead")
        raw_bytes = file.read(MAX_YAML_BYTES + 1)
    if len(raw_bytes) > MAX_YAML_BYTES:
        raise YamlError(f"is larger than {MAX_YAML_BYTES} bytes", fix="check that the path names the right file")
    try:
        return raw_bytes.decode("utf-8")
    except UnicodeDecodeError as error:
        invalid_byte, line = raw_bytes[error.start], raw_bytes.count(b"\n", 0, error.start) + 1
        raise YamlError(
            f"has the byte {invalid_byte:#04x}, expected UTF-8 text", line, fix="save the file as UTF-8"
        ) from error


class _SizeLimitedLoader(yaml.SafeLoader):
    """A PyYAML safe loader that enforces a `YamlReader`'s limits on nesting depth and node count."""

    def __init__(self, reader: YamlReader, text: str) -> None:
        super().__init__(text)
        self._reader = reader
        self._depth = self._node_count = 0

    def compose_node(self, parent: Node | None, index: Node | int | None) -> Node:
        self._depth += 1
        self._node_count += 1
        self._check_limit(self._depth, self._reader.max_depth, "levels")
        self._check_limit(self._node_count, self._reader.max_yaml_nodes, "nodes")
        node = super().compose_node(parent, index)
        self._depth -= 1
        return node

    def fetch_flow_collection_start(self, TokenClass: Any) -> None:  # noqa: ANN401, N803 - PyYAML's signature
        """Check the nesting depth at each opening bracket.

        Checking only in `compose_node` would be too late: PyYAML scans ahead, which takes quadratic time on deeply
        nested input.
        """
        self._check_limit(self.flow_level, self._reader.max_depth, "levels")
        super().fetch_flow_collection_start(TokenClass)

    def _check_limit(self, count: int, limit: int, unit: str) -> None:
        if count > limit:
            raise yaml.MarkedYAMLError(problem=f"more than {limit} {unit}", problem_mark=self.get_mark())


def _validate_and_measure_tree(node: Node, size_cache: dict[Node, tuple[int, int] | None]) -> tuple[int, int]:
    """Check that a YAML tree contains only plain data, and return its number of nodes and its depth.

    Aliases count as if they were expanded. ``size_cache`` holds the result for each node, so that a node with many
    aliases is measured only once. To detect cycles, a node's entry is None while its children are being checked.
    """
    if count_and_depth := size_cache.get(node):
        return count_and_depth
    if node in size_cache:
        raise YamlError("has an alias inside the value that it stands for", node.start_mark.line + 1)
    if get_short_tag(node) not in _ALLOWED_YAML_TAGS:
        raise YamlError(f"has the tag {get_short_tag(node)}; expected plain values only", node.start_mark.line + 1)
    size_cache[node] = None
    children: list[Node] = []
    if isinstance(node, MappingNode):
        _reject_duplicate_or_complex_keys(node)
        children = [key for key, _ in node.value if get_short_tag(key) != "!!merge"] + [
            value for _, value in node.value
        ]
    elif isinstance(node, SequenceNode):
        children = node.value
    elif get_short_tag(node) != "!!str":
        _check_scalar_matches_tag(node)
    child_sizes = [_validate_and_measure_tree(child, size_cache) for child in children]
    size_cache[node] = count_and_depth = (
        1 + sum(child_node_count for child_node_count, _ in child_sizes),
        1 + max((child_depth for _, child_depth in child_sizes), default=0),
    )
    return count_and_depth


def _reject_duplicate_or_complex_keys(node: MappingNode) -> None:
    line_by_key: dict[tuple[str, str], int] = {}
    for key, _ in node.value:
        line = key.start_mark.line + 1
        if not isinstance(key, ScalarNode):
            raise YamlError(f"has a {get_short_tag(key)} as a key; expected a plain value as a key", line)
        if first_occurrence_line := line_by_key.get((key.tag, key.value)):
            raise YamlError(
                f"has the key '{key.value}' twice, first in line {first_occurrence_line}; expected it once", line
            )
        line_by_key[key.tag, key.value] = line


def _check_scalar_matches_tag(node: Node) -> None:
    """Raise YamlError if a scalar is invalid for its tag, as in `!!bool maybe`.

    PyYAML itself raises many different exception types for such values.
    """
    if len(node.value) <= MAX_NUMERIC_STRING_LENGTH:
        with suppress(ValueError, LookupError, AttributeError, OverflowError, yaml.YAMLError):
            SafeConstructor().construct_object(node)
            return
    raise YamlError(
        f"has {node.value[:MAX_NUMERIC_STRING_LENGTH]!r}, which cannot be read as {get_short_tag(node)}; "
        "expected a value of that kind, or quotes around a text",
        node.start_mark.line + 1,
    )
