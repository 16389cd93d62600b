"""Uses the configuration schema to decide whether an unquoted YAML value, such as ``3.10``, is a string or a number."""

from __future__ import annotations

from dataclasses import dataclass
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import BaseModel

from sage_cli.scalars import coerce_to_number, format_yaml_scalar, is_octal_or_sexagesimal
from sage_cluster.config.migration import migrate_key
from sage_cluster.config.ray_yaml import ENV_VARS_KEY
from sage_cluster.config.schema import Config


@dataclass(frozen=True)
class YamlScalar:
    """A YAML number, boolean or date. ``text`` is the source text, and ``value`` is the result of YAML 1.1 parsing."""

    text: str
    value: object


def apply_schema_types(data: object, dotted_key: str = "") -> Any:  # noqa: ANN401 - any value that YAML can hold
    """Convert the unquoted YAML values in ``data`` to the types that the configuration schema expects.

    For example, ``3.10`` becomes "3.10" where a string is expected. ``dotted_key`` says where ``data`` belongs in the
    configuration, such as "head.env". It is "" for the whole file.
    """
    expected_type: Any = Config
    for part in migrate_key(dotted_key).split(".") if dotted_key else ():
        expected_type = _get_item_type(
            expected_type, int(part) if part.isdecimal() and get_origin(expected_type) is tuple else part
        )
    return _convert_scalars_to_expected_types(data, expected_type)


def _convert_scalars_to_expected_types(data: object, expected_type: Any) -> object:  # noqa: ANN401 - a type
    if isinstance(data, dict):
        expects_string_keys = get_origin(expected_type) is dict
        converted_mapping = {}
        for key, value in data.items():
            converted_key = (key.text if expects_string_keys else key.value) if isinstance(key, YamlScalar) else key
            converted_mapping[converted_key] = _convert_scalars_to_expected_types(
                value, _get_item_type(expected_type, converted_key)
            )
        return converted_mapping
    if isinstance(data, list):
        return [
            _convert_scalars_to_expected_types(item, _get_item_type(expected_type, index))
            for index, item in enumerate(data)
        ]
    if not isinstance(data, YamlScalar):
        return data
    if expected_type in {str, _StringOnlyMarker} and (
        expected_type is _StringOnlyMarker or not isinstance(data.value, bool)
    ):
        # Keep the type if the value round-trips to the same text. The number 4, stored by `set`, then reads back as 4.
        return data.value if format_yaml_scalar(data.value) == data.text else data.text
    if is_octal_or_sexagesimal(data.text):
        return coerce_to_number(data.text) if expected_type in {int, float} else data.text
    return data.value


class _StringOnlyMarker:
    """A marker type for the values of environment variables and labels, which are always read as strings.

    For example, an unquoted ``no`` becomes the string "no". In other settings, ``no`` stays a boolean. `conda_env: no`
    is therefore an error, because that setting needs a string.
    """


def _get_item_type(container_type: Any, key_or_index: object) -> Any:  # noqa: ANN401 - a type
    """Return the type of ``container[key_or_index]``, given the container's type. Return None if it is unknown."""
    if key_or_index == ENV_VARS_KEY and container_type in (None, Any, dict[str, Any]):  # in a runtime environment
        return dict[str, str]
    if get_origin(container_type) is dict:
        item_type = _unwrap_type(get_args(container_type)[1])
        return _StringOnlyMarker if item_type is str else item_type
    if get_origin(container_type) is tuple:
        # Refuse a number in a list of strings: it often comes from a string split at a comma, as in [--ports=1,2].
        item_type = _unwrap_type(get_args(container_type)[0])
        return None if item_type is str else item_type
    if (
        isinstance(container_type, type)
        and issubclass(container_type, BaseModel)
        and key_or_index in container_type.model_fields
    ):
        return _unwrap_type(container_type.model_fields[str(key_or_index)].annotation)
    return None


def _unwrap_type(annotation: object) -> object:
    """Strip `Annotated` and `Optional` from a type annotation."""
    if get_origin(annotation) in {Annotated, Union, UnionType}:
        return _unwrap_type(get_args(annotation)[0])
    return annotation
