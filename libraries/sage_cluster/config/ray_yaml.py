"""Serve configs and runtime environments as Ray's JSON APIs need them: dates and ``env_vars`` are text."""

from __future__ import annotations

from datetime import date
from typing import Any

from yaml.constructor import SafeConstructor
from yaml.nodes import MappingNode, Node, ScalarNode

from sage_cli.scalars import as_text
from sage_cli.yaml_reader import short_tag

ENV_VARS = "env_vars"


class RayConstructor(SafeConstructor):
    """Keeps dates and ``env_vars`` as they were typed, so that ``3.10`` does not become 3.1."""

    def construct_object(self, node: Node, deep: bool = False) -> Any:  # noqa: ANN401 - any YAML value
        return node.value if short_tag(node) == "!!timestamp" else super().construct_object(node, deep)

    def construct_mapping(self, node: MappingNode, deep: bool = False) -> dict[Any, Any]:
        mapping = super().construct_mapping(node, deep)
        variables = {key.value: value for key, value in node.value}.get(ENV_VARS)
        if isinstance(variables, MappingNode):
            self.flatten_mapping(variables)
            mapping[ENV_VARS] = {
                name.value: value.value if isinstance(value, ScalarNode) else self.construct_object(value)
                for name, value in variables.value
            }
        return mapping


def as_ray_data(data: Any) -> Any:  # noqa: ANN401 - any YAML value
    """Return a copy of already parsed data, with dates and ``env_vars`` as text."""
    if isinstance(data, list):
        return [as_ray_data(item) for item in data]
    if not isinstance(data, dict):
        return as_text(data) if isinstance(data, date) else data
    mapping = {as_ray_data(key): as_ray_data(value) for key, value in data.items()}
    if isinstance(variables := mapping.get(ENV_VARS), dict):
        mapping[ENV_VARS] = {as_text(name): as_text(value) for name, value in variables.items()}
    return mapping
