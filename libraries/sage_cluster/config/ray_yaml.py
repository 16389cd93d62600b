"""Prepares YAML data for Ray's JSON APIs, which need dates and ``env_vars`` values to be strings.

This applies to Serve configs and runtime environments.
"""

from __future__ import annotations

from datetime import date
from typing import Any

from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode

from sage_cli.scalars import format_yaml_scalar
from sage_cli.yaml_reader import get_short_tag

ENV_VARS_KEY = "env_vars"


class RayYamlConstructor(SafeConstructor):
    """A YAML constructor that reads dates and ``env_vars`` values as strings, so that ``3.10`` does not become 3.1."""

    def construct_object(self, node: Node, deep: bool = False) -> Any:  # noqa: ANN401 - any YAML value
        return node.value if get_short_tag(node) == "!!timestamp" else super().construct_object(node, deep)

    def construct_mapping(self, node: MappingNode, deep: bool = False) -> dict[Any, Any]:
        mapping = super().construct_mapping(node, deep)
        env_vars_node = {key.value: value for key, value in node.value}.get(ENV_VARS_KEY)
        if isinstance(env_vars_node, MappingNode):
            self.flatten_mapping(env_vars_node)
            mapping[ENV_VARS_KEY] = {
                name_node.value: value.value if isinstance(value, ScalarNode) else self.construct_object(value)
                for name_node, value in env_vars_node.value
            }
        return mapping


def stringify_dates_and_env_vars(data: Any) -> Any:  # noqa: ANN401 - any YAML value
    """Return a copy of parsed YAML data in which dates and ``env_vars`` entries are converted to strings."""
    if isinstance(data, list):
        return [stringify_dates_and_env_vars(item) for item in data]
    if not isinstance(data, dict):
        return format_yaml_scalar(data) if isinstance(data, date) else data
    mapping = {stringify_dates_and_env_vars(key): stringify_dates_and_env_vars(value) for key, value in data.items()}
    if isinstance(variables := mapping.get(ENV_VARS_KEY), dict):
        mapping[ENV_VARS_KEY] = {
            format_yaml_scalar(name): format_yaml_scalar(value) for name, value in variables.items()
        }
    return mapping
