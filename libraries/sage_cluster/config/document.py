"""Read a configuration file safely: plain YAML data only, within limits of size and depth."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from sage_cli.yaml_typos import find_typo
from sage_cluster.config.typed import Scalar, as_typed
from sage_cluster.errors import ConfigError, ConfigNotFoundError
from sage_cluster.state.writing import cannot

MAX_BYTES = 1 << 20
MAX_DEPTH = 50
MAX_NODES = 100_000
MAX_CHARACTERS = 100
"""Of a value other than text: a number of a million digits takes minutes to read."""

_TAG = "tag:yaml.org,2002:"
_PLAIN_TAGS = frozenset(
    _TAG + name for name in ("str", "int", "float", "bool", "null", "seq", "map", "merge", "timestamp")
)
_MERGE = f"{_TAG}merge"
_CORRECT = "correct the file at that line"

KeyPath = tuple[str | int, ...]


@dataclass(frozen=True)
class Document:
    """A file's text, its data, its node graph (None when empty), and the line (from 1) of each key."""

    text: str
    data: dict[Any, Any]
    root: Node | None
    lines: dict[KeyPath, int]

    def line_of(self, key: tuple[Any, ...]) -> int:
        """The line of a key, or of the nearest key around it."""
        while key and key not in self.lines:
            key = key[:-1]
        return self.lines.get(key, 1)


def read_text(path: Path) -> str:
    """The file's text, up to 1 MiB of UTF-8. Raises ConfigNotFoundError or ConfigError."""
    try:
        # Not blocking, or opening a pipe would wait for its writer.
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise ConfigNotFoundError(
            "there is no configuration file",
            where=str(path),
            fix="create one with 'sage-cluster config init', or point SAGE_CONFIG to another file",
        ) from error
    except OSError as error:
        raise cannot("be opened", path, error) from error
    mode = os.fstat(descriptor).st_mode
    if not stat.S_ISREG(mode):
        os.close(descriptor)
        kind = "a directory" if stat.S_ISDIR(mode) else "not a regular file"
        raise ConfigError(f"is {kind}, expected a YAML file", where=str(path), fix="name a file instead")
    try:
        with os.fdopen(descriptor, "rb") as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise cannot("be read", path, error) from error
    if len(raw) > MAX_BYTES:
        raise ConfigError(
            f"is larger than {MAX_BYTES} bytes, expected a configuration file",
            where=str(path),
            fix="check that the path names the right file",
        )
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        byte = f"0x{raw[error.start]:02x}"
        raise ConfigError(
            f"has the byte {byte}, expected UTF-8 text", where=f"{path}:{line}", fix="save the file as UTF-8"
        ) from error


def parse(path: Path, text: str) -> Document:
    """Read the text of the file ``path``. Raises ConfigError with file and line."""
    where = str(path)
    root, data = _read(where, text)
    if root is None:
        return Document(text, {}, None, {})
    if not isinstance(root, MappingNode):
        what = f"is a {_shown_tag(root)} at the top level"
        raise _refusal(where, what, root.start_mark.line + 1, expected="sections such as 'head:'")
    return Document(text, as_typed(data), root, dict(_lines(root)))


def parse_value(key: str, text: str) -> Any:  # noqa: ANN401 - any value that YAML can hold
    """Read one value, given for ``key``, as YAML: plain data only. Raises ConfigError with key and line."""
    try:
        root, data = _read(key, text)
    except ConfigError as error:
        if error.fix == _CORRECT:
            error.fix = "give a plain value, and quote it if it is a string"
        raise
    if isinstance(root, ScalarNode) and root.style is None and text[root.end_mark.index :].lstrip().startswith("#"):
        raise ConfigError(
            "the value has ' #', which begins a comment in YAML",
            where=f"{key}:1",
            fix="put it in YAML's quotes inside the shell's: \"'a #b'\"",
        )
    return as_typed(data, key)


def _read(where: str, text: str) -> tuple[Node | None, Any]:
    """The node graph of a text and its data, with a `Scalar` for each number; None for both when it is empty."""
    if typo := find_typo(text, _Loader):
        raise ConfigError(typo.what, where=f"{where}:{typo.line}", fix=typo.fix)
    try:
        root = _compose(text)
        if root is None:
            return None, None
        size, height = _expanded(where, root, {}, set())
        if size > MAX_NODES:
            raise _refusal(where, f"has more than {MAX_NODES} nodes once its aliases are expanded", 1)
        if height > MAX_DEPTH:
            raise _refusal(where, f"has more than {MAX_DEPTH} levels once its aliases are expanded", 1)
        # Construction merges "<<" into the nodes it is given; the graph for edits must stay as written.
        return root, _Loader("").construct_document(_compose(text))
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        problem = " ".join(filter(None, (error.context, error.problem)))
        raise _refusal(where, f"is not valid YAML: {problem}", mark.line + 1 if mark else 1) from error
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, int(error.position)) + 1
        raise _refusal(where, f"has a character that YAML forbids: {error.reason}", line) from error


def _compose(text: str) -> Node | None:
    loader = _Loader(text)
    try:
        root: Node | None = loader.get_single_node()
    finally:
        loader.dispose()
    empty = isinstance(root, ScalarNode) and root.value == "" and root.style is None
    return None if empty else root


class _Loader(yaml.SafeLoader):
    """PyYAML's safe loader that stops at deep nesting and at too many nodes."""

    depth = 0
    nodes = 0

    def compose_node(self, parent: Node | None, index: Node | int | None) -> Node:
        self.depth += 1
        self.nodes += 1
        if self.depth > MAX_DEPTH:
            raise self._more_than(f"{MAX_DEPTH} levels")
        if self.nodes > MAX_NODES:
            raise self._more_than(f"{MAX_NODES} nodes")
        try:
            return super().compose_node(parent, index)
        finally:
            self.depth -= 1

    def fetch_flow_collection_start(self, TokenClass: Any) -> None:  # noqa: ANN401, N803 - as PyYAML has it
        """Stop at deep nesting here already: the scanner looks ahead, at a cost that grows with the square of it."""
        if self.flow_level > MAX_DEPTH:
            raise self._more_than(f"{MAX_DEPTH} levels")
        super().fetch_flow_collection_start(TokenClass)

    def construct_object(self, node: Node, deep: bool = False) -> Any:  # noqa: ANN401 - any value that YAML can hold
        value = super().construct_object(node, deep)
        is_converted = isinstance(node, ScalarNode) and not isinstance(value, str | None)
        return Scalar(node.value, value) if is_converted else value

    def _more_than(self, limit: str) -> yaml.MarkedYAMLError:
        return yaml.MarkedYAMLError(problem=f"more than {limit}", problem_mark=self.get_mark())


def _refusal(where: str, what: str, line: int, *, expected: str = "one YAML mapping of plain values") -> ConfigError:
    return ConfigError(f"{what}; expected {expected}", where=f"{where}:{line}", fix=_CORRECT)


def _expanded(where: str, node: Node, known: dict[int, tuple[int, int]], open_nodes: set[int]) -> tuple[int, int]:
    """How many nodes and levels there are, aliases expanded. A node is visited once: a bomb costs nothing."""
    if id(node) in known:
        return known[id(node)]
    line = node.start_mark.line + 1
    if id(node) in open_nodes:
        raise _refusal(where, "has an alias inside the value that it stands for", line)
    if node.tag not in _PLAIN_TAGS:
        raise _refusal(where, f"has the tag {_shown_tag(node)}", line, expected="plain values only")
    open_nodes.add(id(node))
    children: list[Node] = []
    if isinstance(node, MappingNode):
        _refuse_unusable_keys(where, node)
        children = [key for key, _ in node.value if key.tag != _MERGE] + [value for _, value in node.value]
    elif isinstance(node, SequenceNode):
        children = node.value
    elif isinstance(node, ScalarNode) and node.tag != f"{_TAG}str":
        _refuse_unreadable(where, node)
    below = [_expanded(where, child, known, open_nodes) for child in children]
    open_nodes.discard(id(node))
    known[id(node)] = (
        1 + sum(size for size, _ in below),
        1 + max((height for _, height in below), default=0),
    )
    return known[id(node)]


def _refuse_unreadable(where: str, node: ScalarNode) -> None:
    """PyYAML's constructors fail in many ways on a value that does not fit its tag (`!!bool maybe`)."""
    reason: Exception | None = None
    if len(node.value) <= MAX_CHARACTERS:
        try:
            SafeConstructor().construct_object(node)
        except (ValueError, LookupError, AttributeError, OverflowError, yaml.YAMLError) as error:
            reason = error
        else:
            return
    shown = repr(node.value[:MAX_CHARACTERS])
    what = f"has {shown}, which cannot be read as {_shown_tag(node)}"
    expected = "a value of that kind, or quotes around a text"
    raise _refusal(where, what, node.start_mark.line + 1, expected=expected) from reason


def _shown_tag(node: Node) -> str:
    tag: str = node.tag
    return tag.replace(_TAG, "!!")


def _refuse_unusable_keys(where: str, node: MappingNode) -> None:
    first: dict[tuple[str, str], int] = {}
    for key, _ in node.value:
        line = key.start_mark.line + 1
        if not isinstance(key, ScalarNode):
            raise _refusal(where, f"has a {_shown_tag(key)} as a key", line, expected="a plain value as a key")
        if (key.tag, key.value) in first:
            before = first[key.tag, key.value]
            raise _refusal(where, f"has the key '{key.value}' twice, first in line {before}", line, expected="it once")
        first[key.tag, key.value] = line


def _lines(node: Node, path: KeyPath = ()) -> Iterator[tuple[KeyPath, int]]:
    if isinstance(node, MappingNode):
        for key, value in node.value:
            yield (*path, key.value), key.start_mark.line + 1
            yield from _lines(value, (*path, key.value))
    elif isinstance(node, SequenceNode):
        for index, item in enumerate(node.value):
            yield (*path, index), item.start_mark.line + 1
            yield from _lines(item, (*path, index))
