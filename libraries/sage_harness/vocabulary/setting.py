"""Checks a key of the cluster's configuration, and its value, without a configuration file."""

from __future__ import annotations

from functools import cache
from typing import Annotated, Any

from pydantic import TypeAdapter, ValidationError

from sage_cluster.cli.config import is_known_key, make_unknown_key_error
from sage_cluster.config.document import parse_value
from sage_cluster.config.schema import Config
from sage_cluster.errors import ConfigError


@cache
def check_setting(key: str, text: str | None = None) -> None:
    """Raise ValueError if the key is unknown, or if its value is invalid whatever the other settings are."""
    if not is_known_key(key):
        raise ValueError(" ".join(str(make_unknown_key_error(key)).split()))
    if text is None:
        return
    try:
        value = parse_value(key, text)
    except ConfigError as error:
        raise ValueError(" ".join(str(error).split())) from error
    section, _, name = key.partition(".")
    section_type = Config.model_fields[section].annotation if section in Config.model_fields else None
    field = getattr(section_type, "model_fields", {}).get(name)
    if field is None or name == "ray_args":  # older options in it are migrated when the file is read
        return
    try:
        Config.model_validate({section: {name: value}})
    except ValidationError:
        own_type: Any = Annotated[field.annotation, *field.metadata, None]
        try:  # the value may only conflict with another key's default
            TypeAdapter(own_type).validate_python(value)
        except ValidationError as error:
            raise ValueError(f"{key} has to be {field.description or error.errors()[0]['msg']}") from error
