"""Parses and validates fault options, and fills in their defaults."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from sage_lab.faults.errors import FaultOptionError
from sage_lab.faults.kinds import Kind, Option

_SECONDS_PER_UNIT = {"ms": 0.001, "s": 1.0, "m": 60.0, "min": 60.0, "h": 3600.0}
_DURATION_PART_PATTERN = re.compile(r"(\d+(?:\.\d+)?)\s*(ms|s|min|m|h)\s*")


def resolve_options(kind: Kind, raw_options: Mapping[str, Any]) -> dict[str, Any]:
    """Validate a fault's options, and return them with the defaults filled in.

    Strings are converted to the type of each option. Raises FaultOptionError for an unknown option or an invalid value.
    The error says which options or values are valid.
    """
    options_by_name = {option.name: option for option in kind.options}
    unknown_names = [name for name in raw_options if name not in options_by_name]
    if unknown_names:
        raise FaultOptionError(
            f"there is no option {unknown_names[0]!r}",
            where=kind.name,
            fix=f"options: {', '.join(options_by_name) or 'none'}",
        )
    return {
        name: _convert_value(kind, option, raw_options.get(name, option.default))
        for name, option in options_by_name.items()
    }


def parse_options(assignments: tuple[str, ...]) -> dict[str, str]:
    """Parse strings of the form ``name=value`` into a dictionary. Raises FaultOptionError for any other form."""
    options: dict[str, str] = {}
    for assignment in assignments:
        name, separator, value = assignment.partition("=")
        if not separator or not name:
            raise FaultOptionError(f"{assignment!r} is not an option", where="--option", fix="write name=value")
        options[name] = value
    return options


def parse_duration(text: str) -> float:
    """Convert a duration such as ``30s``, ``1m30s`` or ``500ms`` to seconds.

    A number without a unit is taken as seconds. Raises FaultOptionError if the text is not a duration.
    """
    try:
        return _validate_duration(float(text), text)
    except ValueError:
        pass
    number_unit_pairs = _DURATION_PART_PATTERN.findall(text)
    if not number_unit_pairs or _DURATION_PART_PATTERN.sub("", text).strip():
        raise FaultOptionError(f"{text!r} is not a duration", where="time", fix="write for example 30s or 1m30s")
    return _validate_duration(sum(float(number) * _SECONDS_PER_UNIT[unit] for number, unit in number_unit_pairs), text)


def _validate_duration(seconds: float, text: str) -> float:
    if not 0 <= seconds < float("inf"):
        raise FaultOptionError(f"{text!r} is not a duration", where="time", fix="write for example 30s")
    return seconds


def _convert_value(kind: Kind, option: Option, raw_value: object) -> int | float | str:
    value_type = type(option.default)
    try:
        value = value_type(str(raw_value))
    except (TypeError, ValueError):
        raise _make_option_error(kind, option, raw_value, f"use {_describe_type(value_type)}") from None
    if option.choices and value not in option.choices:
        raise _make_option_error(kind, option, raw_value, f"use {' or '.join(option.choices)}")
    if isinstance(value, int | float) and not (
        (option.least is None or value >= option.least) and (option.most is None or value <= option.most)
    ):
        raise _make_option_error(kind, option, raw_value, f"use {_describe_range(option)}")
    if value == 0 and not option.allows_zero:
        raise _make_option_error(kind, option, raw_value, "use a positive or negative number; 0 has no effect")
    return value


def _make_option_error(kind: Kind, option: Option, raw_value: object, fix: str) -> FaultOptionError:
    return FaultOptionError(f"option {option.name} cannot be {raw_value!r}", where=kind.name, fix=fix)


def _describe_range(option: Option) -> str:
    if option.least is None:
        return f"at most {option.most:g}"
    if option.most is None:
        return f"at least {option.least:g}"
    return f"{option.least:g} to {option.most:g}"


def _describe_type(value_type: type) -> str:
    return {"int": "an integer", "float": "a number"}.get(value_type.__name__, "text")
