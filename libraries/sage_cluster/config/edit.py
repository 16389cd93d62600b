"""Edits values in YAML text while preserving comments, key order, quotes and spacing.

PyYAML's node graph supplies the positions to edit. Some values, such as those reached through an alias, cannot be
edited in place. To detect a failed edit, the caller must parse the new text and compare it with the intended data.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import date, datetime
from pathlib import Path, PurePath
from typing import Any

import yaml
from yaml.nodes import CollectionNode, MappingNode, Node, ScalarNode, SequenceNode

from sage_cli.yaml_typos import contains_ascii_lookalike
from sage_cluster.errors import ConfigError

_MERGE_TAG = "tag:yaml.org,2002:merge"
_UNLIMITED_LINE_WIDTH = 1 << 30


def are_strictly_equal(first_value: object, second_value: object) -> bool:
    """Return whether two values are equal and have the same types. Unlike with ``==``, 1 does not equal True."""
    if type(first_value) is not type(second_value):
        return False
    if isinstance(first_value, dict) and isinstance(second_value, dict):
        return first_value.keys() == second_value.keys() and all(
            are_strictly_equal(value, second_value[key]) for key, value in first_value.items()
        )
    if isinstance(first_value, list) and isinstance(second_value, list):
        return len(first_value) == len(second_value) and all(map(are_strictly_equal, first_value, second_value))
    return first_value == second_value


def to_plain_data(value: Any, path: Path) -> Any:  # noqa: ANN401 - any value that YAML can hold
    """Convert a value to plain dicts, lists and scalars. Raises ConfigError for an unsupported type."""
    if isinstance(value, Mapping):
        return {key: to_plain_data(item, path) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [to_plain_data(item, path) for item in value]
    if isinstance(value, PurePath):
        return str(value)
    if value is None or type(value) in {str, bool, int, float, date, datetime}:
        return value
    raise ConfigError(
        f"{value!r} is a {type(value).__name__}, expected text, a number, true or false, a date, a list or a mapping",
        where=str(path),
        fix="give a plain value",
    )


def edit_yaml(text: str, root: Node | None, old_data: dict[Any, Any], new_data: dict[Any, Any]) -> str:
    """Edit YAML text so that it parses as ``new_data`` instead of ``old_data``.

    ``root`` is PyYAML's node graph of the text, or None for an empty document.
    """
    newline = "\r\n" if "\r\n" in text else "\n"
    if root is None:
        separator = newline if text and not text.endswith("\n") else ""
        return text + separator + _dump_in_block_style(new_data, newline) + newline if new_data else text
    editor = _YamlEditor(text, newline)
    editor.edit_node(root, old_data, new_data, offset_after_colon=None)
    return editor.apply_edits()


@dataclass
class _YamlEditor:
    text: str
    newline: str
    text_edits: list[tuple[int, int, str]] = field(default_factory=list)

    def apply_edits(self) -> str:
        text = self.text
        # Apply from the end backwards. Insertions at the same position keep their order.
        sorted_edits = sorted(enumerate(self.text_edits), key=lambda item: (*item[1][:2], item[0]), reverse=True)
        for _, (start, end, new_text) in sorted_edits:
            text = text[:start] + new_text + text[end:]
        return text

    def edit_node(
        self,
        node: Node,
        old_data: object,
        new_data: object,
        *,
        offset_after_colon: int | None,
        is_in_flow_collection: bool = False,
    ) -> None:
        """Record the text edits that change a YAML node's value from ``old_data`` to ``new_data``.

        ``offset_after_colon`` is the text position after the colon in ``key: value``, or None if the node has no key.
        ``is_in_flow_collection`` is true inside ``[...]`` or ``{...}``, where strings that contain commas need quotes.
        """
        if are_strictly_equal(old_data, new_data):
            return
        if isinstance(node, MappingNode) and isinstance(old_data, dict) and isinstance(new_data, dict):
            self._edit_mapping(node, old_data, new_data, offset_after_colon)
        elif isinstance(node, SequenceNode) and isinstance(old_data, list) and isinstance(new_data, list):
            self._edit_sequence(node, old_data, new_data, offset_after_colon)
        else:
            self._replace_node(node, new_data, offset_after_colon, is_in_flow_collection=is_in_flow_collection)

    def _edit_mapping(
        self, node: MappingNode, old_data: dict[Any, Any], new_data: dict[Any, Any], offset_after_colon: int | None
    ) -> None:
        # Values merged by "<<" are written elsewhere; the "<<" key itself stays.
        entries = [
            (None if key.tag == _MERGE_TAG else _key_node_to_dict_key(key, old_data), key, value)
            for key, value in node.value
        ]
        existing_keys = {name for name, key, _ in entries if key.tag != _MERGE_TAG}
        keep_flags = [key.tag == _MERGE_TAG or name in new_data for name, key, _ in entries]
        if not any(keep_flags) and not (node.value == [] and node.flow_style):
            self._replace_node(node, new_data, offset_after_colon)
            return
        for name, key, value in entries:
            if key.tag != _MERGE_TAG and name in new_data:
                offset_after_colon = self.text.find(":", key.end_mark.index) + 1
                self.edit_node(
                    value,
                    old_data[name],
                    new_data[name],
                    offset_after_colon=offset_after_colon,
                    is_in_flow_collection=bool(node.flow_style),
                )
        entry_spans = [(key.start_mark.index, self._find_end_offset(value)) for _, key, value in entries]
        self._remove_entries(entry_spans, keep_flags, is_flow_collection=bool(node.flow_style))
        new_entries = {
            name: value
            for name, value in new_data.items()
            if name not in existing_keys and not (name in old_data and are_strictly_equal(old_data[name], value))
        }
        if new_entries and node.flow_style:
            self._append_to_flow_collection(node, entry_spans, _dump_in_flow_style(new_entries)[1:-1])
        elif new_entries:
            indent = " " * node.value[0][0].start_mark.column
            self._insert_lines(
                max(end for _, end in entry_spans), _dump_in_block_style(new_entries, self.newline + indent), indent
            )

    def _edit_sequence(
        self, node: SequenceNode, old_data: list[Any], new_data: list[Any], offset_after_colon: int | None
    ) -> None:
        items: list[Node] = node.value
        if len(old_data) == len(new_data):
            for item, old_item, new_item in zip(items, old_data, new_data, strict=True):
                self.edit_node(
                    item, old_item, new_item, offset_after_colon=None, is_in_flow_collection=bool(node.flow_style)
                )
            return
        # Keep the items that recur in the same order, and append the rest of the new list.
        keep_flags, kept_item_count = [], 0
        for old_item in old_data:
            keep_flags.append(
                kept_item_count < len(new_data) and are_strictly_equal(old_item, new_data[kept_item_count])
            )
            kept_item_count += keep_flags[-1]
        if not any(keep_flags) and not (items == [] and node.flow_style):
            self._replace_node(node, new_data, offset_after_colon)
            return
        if node.flow_style:
            entry_spans = [(item.start_mark.index, self._find_end_offset(item)) for item in items]
            self._remove_entries(entry_spans, keep_flags, is_flow_collection=True)
            if new_data[kept_item_count:]:
                self._append_to_flow_collection(
                    node, entry_spans, _dump_in_flow_style(new_data[kept_item_count:])[1:-1]
                )
            return
        dash_offsets = [self.text.rfind("-", 0, item.start_mark.index) for item in items]
        self._remove_entries(
            [(dash_offset, self._find_end_offset(item)) for dash_offset, item in zip(dash_offsets, items, strict=True)],
            keep_flags,
            is_flow_collection=False,
        )
        last_item = items[-1]
        space_after_dash = self.text[dash_offsets[-1] + 1 : last_item.start_mark.index]
        space_after_dash = space_after_dash if space_after_dash and space_after_dash.strip(" ") == "" else " "
        indent = " " * (dash_offsets[-1] - self._find_line_start(dash_offsets[-1]))
        is_flow_style = isinstance(last_item, CollectionNode) and last_item.flow_style
        for value in new_data[kept_item_count:]:
            indented_newline = self.newline + indent + " " * (1 + len(space_after_dash))
            item_yaml = _dump_in_flow_style(value) if is_flow_style else _dump_in_block_style(value, indented_newline)
            self._insert_lines(self._find_end_offset(last_item), f"-{space_after_dash}{item_yaml}", indent)

    def _replace_node(
        self, node: Node, new_data: object, offset_after_colon: int | None, *, is_in_flow_collection: bool = False
    ) -> None:
        start, end = node.start_mark.index, self._find_end_offset(node)
        if isinstance(node, CollectionNode) and not node.flow_style:
            is_same_collection_type = (
                isinstance(new_data, dict) if isinstance(node, MappingNode) else isinstance(new_data, list)
            )
            if (new_data and is_same_collection_type) or offset_after_colon is None:
                indented_newline = self.newline + " " * (start - self._find_line_start(start))
                self.text_edits.append((start, end, _dump_in_block_style(new_data, indented_newline)))
            else:
                # The value's lines are removed; the new value follows the key, before any comment.
                self.text_edits.append((offset_after_colon, offset_after_colon, " " + _dump_in_flow_style(new_data)))
                self._remove_entries([(start, end)], [False], is_flow_collection=False)
            return
        if (
            start == end
            and offset_after_colon is not None
            and not is_in_flow_collection
            and isinstance(new_data, dict)
            and new_data
        ):
            text_through_colon = self.text[self._find_line_start(offset_after_colon) : offset_after_colon]
            indent = " " * (len(text_through_colon) - len(text_through_colon.lstrip(" -")) + 2)
            self._insert_lines(offset_after_colon, _dump_in_block_style(new_data, self.newline + indent), indent)
            return
        quote_style = node.style if isinstance(node, ScalarNode) and node.style in ("'", '"') else None
        new_text = (
            _dump_scalar(new_data, quote_style)
            if isinstance(new_data, str) and (quote_style or not is_in_flow_collection)
            else _dump_in_flow_style(new_data)
        )
        self.text_edits.append(
            (start, end, f" {new_text}" if start == end and offset_after_colon is not None else new_text)
        )

    def _remove_entries(
        self, entry_spans: list[tuple[int, int]], keep_flags: list[bool], *, is_flow_collection: bool
    ) -> None:
        for index, (start, end) in enumerate(entry_spans):
            if keep_flags[index]:
                continue
            if is_flow_collection and any(keep_flags[:index]):
                start = entry_spans[index - 1][1]  # noqa: PLW2901 - also remove the preceding separator
            elif is_flow_collection and index + 1 < len(entry_spans):
                end = entry_spans[index + 1][0]  # noqa: PLW2901 - also remove the following separator
            elif not is_flow_collection:
                start, end = self._extend_to_whole_lines(start, end, entry_spans[index + 1 :])  # noqa: PLW2901
            self.text_edits.append((start, end, ""))

    def _extend_to_whole_lines(self, start: int, end: int, later_entry_spans: list[tuple[int, int]]) -> tuple[int, int]:
        line_start = self._find_line_start(start)
        if self.text[line_start:start].strip(" "):
            # The entry shares its line with a dash, so the next entry moves up.
            return start, later_entry_spans[0][0] if later_entry_spans else end
        line_end = self.text.find("\n", end)
        if line_end >= 0:
            return line_start, line_end + 1
        newline_length = len(self.newline) if line_start else 0
        return line_start - newline_length, len(self.text)

    def _append_to_flow_collection(
        self, node: CollectionNode, entry_spans: list[tuple[int, int]], new_text: str
    ) -> None:
        if not entry_spans:
            insert_offset = node.end_mark.index - 1
            self.text_edits.append((insert_offset, insert_offset, new_text))
            return
        last_separator = self.text[entry_spans[-2][1] : entry_spans[-1][0]] if len(entry_spans) > 1 else ""
        separator = last_separator if re.fullmatch(r",\s*", last_separator) else ", "
        insert_offset = entry_spans[-1][1]
        self.text_edits.append((insert_offset, insert_offset, separator + new_text))

    def _insert_lines(self, after_offset: int, yaml_block: str, indent: str) -> None:
        line_end = self.text.find("\n", after_offset)
        insert_offset = len(self.text) if line_end < 0 else line_end - len(self.newline) + 1
        self.text_edits.append((insert_offset, insert_offset, self.newline + indent + yaml_block))

    def _find_end_offset(self, node: Node) -> int:
        """Return the offset at which a YAML node's text ends.

        PyYAML's end mark is not used for block collections, because it includes the comments that follow them.
        """
        if isinstance(node, MappingNode) and not node.flow_style:
            return max(self._find_end_offset(value) for _, value in node.value)
        if isinstance(node, SequenceNode) and not node.flow_style:
            return max(self._find_end_offset(item) for item in node.value)
        end: int = node.end_mark.index
        if isinstance(node, ScalarNode) and node.style in ("|", ">"):
            return len(self.text[:end].rstrip())
        return end

    def _find_line_start(self, offset: int) -> int:
        return self.text.rfind("\n", 0, offset) + 1


class _QuotingDumper(yaml.SafeDumper):
    """A YAML dumper that quotes any string with an ASCII lookalike, such as a no-break space.

    Without quotes, the character could be reported as a typo when the file is read again.
    """

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> ScalarNode:  # noqa: ANN401 - PyYAML's
        return super().represent_scalar(tag, value, style or ('"' if contains_ascii_lookalike(value) else None))


def _key_node_to_dict_key(key: Node, data: dict[Any, Any]) -> object:
    """Convert a YAML key node to the matching dict key in ``data``.

    Return the node's original text if that string is a key of ``data``. Otherwise, return the node's parsed value. For
    example, YAML parses the key ``1`` as an integer, but a mapping of Ray labels stores it as the string "1".
    """
    return key.value if key.value in data else yaml.SafeLoader("").construct_object(key)


def _dump_in_flow_style(value: object) -> str:
    text: str = yaml.dump(
        [value],
        Dumper=_QuotingDumper,
        default_flow_style=True,
        width=_UNLIMITED_LINE_WIDTH,
        allow_unicode=True,
        sort_keys=False,
    )
    return text.strip()[1:-1]


def _dump_scalar(value: str, style: str | None) -> str:
    text: str = yaml.dump(
        value, Dumper=_QuotingDumper, default_style=style, width=_UNLIMITED_LINE_WIDTH, allow_unicode=True
    )
    return text.removesuffix("\n").removesuffix("\n...")


def _dump_in_block_style(value: object, newline: str) -> str:
    """Dump a value as block-style YAML. Lines are joined with ``newline``, which includes the indentation."""
    if not isinstance(value, dict | list) or not value:
        return _dump_in_flow_style(value)
    text: str = yaml.dump(
        value,
        Dumper=_QuotingDumper,
        default_flow_style=False,
        width=_UNLIMITED_LINE_WIDTH,
        allow_unicode=True,
        sort_keys=False,
    )
    return text.rstrip("\n").replace("\n", newline)
