"""Decides by the schema whether an unquoted YAML value is text or a number: ``3.10`` can be either."""

from __future__ import annotations

from dataclasses import dataclass
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import BaseModel

from sage_cli.scalars import as_number, as_text, is_octal_or_sexagesimal
from sage_cluster.config.ray_yaml import ENV_VARS
from sage_cluster.config.schema import FORMER_KEYS, Config


@dataclass(frozen=True)
class Scalar:
    """A number, boolean or date: the text in the file, and the value that YAML 1.1 gives it."""

    text: str
    value: object


def as_typed(data: object, key: str = "") -> Any:  # noqa: ANN401 - any value that YAML can hold
    """Replace each `Scalar` with plain data. ``key`` is the dotted key of ``data``; empty for a whole file."""
    expected: Any = Config
    for part in FORMER_KEYS.get(key, key).split(".") if key else ():
        expected = _item_type(expected, int(part) if part.isdecimal() and get_origin(expected) is tuple else part)
    return _resolved(data, expected)


def _resolved(data: object, expected: Any) -> object:  # noqa: ANN401 - a type
    if isinstance(data, dict):
        has_names = get_origin(expected) is dict
        result = {}
        for key, value in data.items():
            name = (key.text if has_names else key.value) if isinstance(key, Scalar) else key
            result[name] = _resolved(value, _item_type(expected, name))
        return result
    if isinstance(data, list):
        return [_resolved(item, _item_type(expected, index)) for index, item in enumerate(data)]
    if not isinstance(data, Scalar):
        return data
    if expected in {str, _AnyText} and (expected is _AnyText or not isinstance(data.value, bool)):
        # A value that round-trips to the same text keeps its type, so that `set` of the number 4 reads back as 4.
        return data.value if as_text(data.value) == data.text else data.text
    if is_octal_or_sexagesimal(data.text):
        return as_number(data.text) if expected in {int, float} else data.text
    return data.value


class _AnyText:
    """The type of a variable or a label, where ``no`` is text too. In `conda_env: no` it is a mistake."""


def _item_type(outer: Any, part: object) -> Any:  # noqa: ANN401 - a type
    """The type of the value at a key or an index of a type; None where the schema does not say."""
    if part == ENV_VARS and outer in (None, Any, dict[str, Any]):  # in a runtime environment
        return dict[str, str]
    if get_origin(outer) is dict:
        inner = _unwrap_type(get_args(outer)[1])
        return _AnyText if inner is str else inner
    if get_origin(outer) is tuple:
        # Refuse a number in a list of strings: it often comes from a string split at a comma, as in [--ports=1,2].
        inner = _unwrap_type(get_args(outer)[0])
        return None if inner is str else inner
    if isinstance(outer, type) and issubclass(outer, BaseModel) and part in outer.model_fields:
        return _unwrap_type(outer.model_fields[str(part)].annotation)
    return None


def _unwrap_type(annotation: object) -> object:
    """A type without its metadata and without ``| None``."""
    if get_origin(annotation) in {Annotated, Union, UnionType}:
        return _unwrap_type(get_args(annotation)[0])
    return annotation
