"""Reads an inventory file and keeps line numbers, so that errors can name the file, line and key."""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

import yaml

from sage_cli import sizes
from sage_cli.scalars import coerce_to_number, format_yaml_scalar
from sage_cli.yaml_reader import MAX_YAML_BYTES
from sage_lab.errors import InventoryError, YamlFileError
from sage_lab.yaml_file import VerbatimScalarConstructor, read_yaml

ChoiceT = TypeVar("ChoiceT", bound=str)

_ANSIBLE_INI_PATTERN = re.compile(rb"^\[[\w.-]+(:vars|:children)?\]\s*([#;].*)?$|^[^#\n]*\sansible_\w+=", re.MULTILINE)


def read_inventory_file(path: Path) -> InventoryMapping:
    """Return an inventory file's top-level mapping. Raises InventoryError if the file is unreadable or invalid."""
    try:
        root_yaml_node, data = read_yaml(path)
    except OSError as error:
        raise InventoryError(f"cannot be read: {error.strerror}", where=str(path), fix="check the path") from error
    except YamlFileError as error:
        if _is_ansible_ini(path):
            raise _make_ansible_format_error(path) from error
        raise InventoryError(error.what, where=error.where, fix=error.fix) from error
    ansible_groups = [
        group for group in data.values() if isinstance(group, dict) and group.keys() & {"hosts", "children"}
    ]
    if ansible_groups and "machines" not in data:
        raise _make_ansible_format_error(path)
    return InventoryMapping(path, root_yaml_node)


def _is_ansible_ini(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return bool(_ANSIBLE_INI_PATTERN.search(file.read(MAX_YAML_BYTES).removeprefix(codecs.BOM_UTF8)))


def _make_ansible_format_error(path: Path) -> InventoryError:
    return InventoryError(
        "is an inventory in Ansible's format, which sage-lab does not read",
        where=str(path),
        fix="list the hosts below 'machines:' as in resources/inventories/example.yaml; "
        "to manage them without a lab, use 'sage-cluster config import'",
    )


class InventoryMapping:
    """A YAML mapping in the inventory file."""

    def __init__(self, path: Path, yaml_node: yaml.MappingNode) -> None:
        self._path = path
        self._first_line_number = yaml_node.start_mark.line + 1
        self._value_node_by_key: dict[str, yaml.Node] = {str(key.value): value for key, value in yaml_node.value}
        self._key_node_by_name = {str(key.value): key for key, _ in yaml_node.value}

    def has_key(self, key: str) -> bool:
        """Return whether this mapping contains the key."""
        return key in self._value_node_by_key

    def reject_unknown_keys(self, known_keys: Sequence[str]) -> None:
        """Raise InventoryError for any key that is not in ``known_keys``."""
        for name, key_node in self._key_node_by_name.items():
            if name not in known_keys:
                raise self._make_error(key_node, name, "is not a known key", f"known keys: {', '.join(known_keys)}")

    def get_string(self, key: str, default: str | None = None) -> str:
        """Return the value of ``key`` as a string.

        Raises InventoryError if the value is invalid, or if the key is missing and there is no default.
        """
        value = format_yaml_scalar(self._get_value(key))
        if value is None and default is not None:
            return default
        if not isinstance(value, str) or not value.strip() or not value.isprintable():
            raise self.make_error_for_key(key, "is missing" if value is None else f"is {value!r}", "give a string")
        return value

    def get_integer(self, key: str, default: int | None) -> int | None:
        """Return the value of ``key`` as a positive integer, or ``default`` if the key is missing.

        Raises InventoryError if the value is invalid.
        """
        value = coerce_to_number(self._get_value(key))
        if value is None:
            return default
        if isinstance(value, bool) or not isinstance(value, int) or value < 1:
            raise self.make_error_for_key(key, f"is {value!r}", "give a positive integer")
        return value

    def get_size(self, key: str) -> int | None:
        """Return the value of ``key`` as a size in bytes, or None if the key is missing.

        Raises InventoryError unless the value is a positive size.
        """
        value = self._get_value(key)
        if value is None:
            return None
        with suppress(ValueError):
            if size := sizes.parse_size(str(coerce_to_number(value))):
                return size
        raise self.make_error_for_key(key, f"is {value!r}", f"give {sizes.SIZE_FORMAT_HINT}")

    def get_choice(self, key: str, choices: tuple[ChoiceT, ...], default: ChoiceT) -> ChoiceT:
        """Return the value of ``key``. Raises InventoryError unless the value is one of ``choices``."""
        value = self.get_string(key, default)
        for choice in choices:
            if value == choice:
                return choice
        raise self.make_error_for_key(key, f"is {value!r}", f"use {', '.join(choices)}")

    def get_local_path(self, key: str, default: str | None = None) -> str:
        """Return the value of ``key`` as an absolute path.

        A relative path is resolved against the directory of the inventory file.
        """
        return str(self._path.resolve().parent / Path(self.get_string(key, default)).expanduser())

    def get_mappings(self, key: str) -> list[InventoryMapping]:
        """Return the value of ``key`` as a list of mappings. Raises InventoryError if it is missing or invalid."""
        list_node = self._value_node_by_key.get(key)
        if not isinstance(list_node, yaml.SequenceNode) or not list_node.value:
            raise self.make_error_for_key(
                key, "is missing or not a list", "list one entry per machine below it, such as '- name: head'"
            )
        for item in list_node.value:
            if not isinstance(item, yaml.MappingNode):
                raise self._make_error(item, key, "has an entry without keys", "write '- name: worker-1'")
        return [InventoryMapping(self._path, item) for item in list_node.value]

    def make_error_for_key(self, key: str, problem: str, fix: str) -> InventoryError:
        """Create an InventoryError that points to the line of the key's value.

        If the key is missing, the error points to the first line of this mapping.
        """
        return self._make_error(self._value_node_by_key.get(key), key, problem, fix)

    def _get_value(self, key: str) -> Any:  # noqa: ANN401 - any YAML value
        node = self._value_node_by_key.get(key)
        if node is None:
            return None
        return VerbatimScalarConstructor().construct_object(node, deep=True)

    def _make_error(self, yaml_node: yaml.Node | None, key: str, problem: str, fix: str) -> InventoryError:
        line_number = yaml_node.start_mark.line + 1 if yaml_node is not None else self._first_line_number
        return InventoryError(f"{key} {problem}", where=f"{self._path}, line {line_number}, {key}", fix=fix)
