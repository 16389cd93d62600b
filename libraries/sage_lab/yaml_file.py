"""Reads a hand-written YAML file. Only plain data is allowed, and every error gives the line number."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml
from yaml.constructor import SafeConstructor

from sage_cli.scalars import format_yaml_scalar
from sage_cli.yaml_reader import YamlReader
from sage_lab.errors import YamlFileError


def read_yaml(path: Path) -> tuple[yaml.MappingNode, dict[Any, Any]]:
    """Read a YAML file that contains a mapping, and return (root node, parsed data).

    The root node provides the line numbers. Raises YamlFileError with the file name and line if the content is invalid.
    Raises OSError if the file cannot be read.
    """
    reader = YamlReader(
        YamlFileError, VerbatimScalarConstructor, max_depth=20, max_yaml_nodes=20_000, location_format="{}, line {}"
    )
    root_node, data = reader.read(path)
    if not isinstance(root_node, yaml.MappingNode):
        raise YamlFileError("has no keys and values", where=f"{path}, line 1", fix="write 'key: value' lines")
    return root_node, data


class VerbatimScalarConstructor(SafeConstructor):
    """A YAML constructor that preserves the spelling of values such as ``010``, ``1:30``, ``2.50`` and ``no``.

    Such values stay strings. Standard YAML would turn these examples into 8, 90, 2.5 and False.
    """

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:  # noqa: ANN401 - any value of YAML
        value = super().construct_object(node, deep)
        is_lossy_conversion = (
            isinstance(node, yaml.ScalarNode) and value is not None and format_yaml_scalar(value) != node.value
        )
        return node.value if is_lossy_conversion else value
