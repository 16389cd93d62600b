"""Upgrades a configuration written for the first release to the current format. The file on disk is not changed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from sage_cli.formats import FORMAT_VERSION_KEY

_COMMON_OPTION_REPLACEMENTS = {
    "--node-ip-address": "bind_host",
    "--temp-dir": "temp_dir",
    "--node-name": "",
    "--address": "",
}
_OPTION_REPLACEMENTS_BY_SECTION = {
    "head": {
        **_COMMON_OPTION_REPLACEMENTS,
        "--port": "head_port",
        "--include-dashboard": "dashboard",
        "--dashboard-host": "dashboard_host",
        "--dashboard-port": "dashboard_port",
    },
    "worker": _COMMON_OPTION_REPLACEMENTS,
}
"""Maps each option that is no longer allowed in ``ray_args`` to the key that replaces it, or to "" if none does."""
_TRUE_STRINGS = {"1", "true", "t", "yes", "y", "on"}
"""The values that `ray start` reads as true."""


def migrate_config(data: Mapping[str, Any]) -> tuple[dict[str, Any], list[tuple[str, str]]]:
    """Convert configuration data to the current format. Return the converted data and a list of the changes.

    Each change is a (section name, note) pair. The note tells the user how to update the file.
    """
    migrated_data, migration_notes = dict(data), []
    for section_name, config_key_by_option in _OPTION_REPLACEMENTS_BY_SECTION.items():
        section = data.get(section_name)
        ray_args = section.get("ray_args") if isinstance(section, dict) else None
        if (
            FORMAT_VERSION_KEY in data
            or not isinstance(ray_args, list)
            or not all(isinstance(argument, str) for argument in ray_args)
        ):
            continue
        migrated_data[section_name] = migrated_section = {**data[section_name], "ray_args": []}
        for option, value, original_arguments in _split_options(ray_args, config_key_by_option):
            if option not in config_key_by_option or not value:
                migrated_section["ray_args"] += original_arguments
            elif config_key := config_key_by_option[option]:
                migrated_section[config_key] = value.lower() in _TRUE_STRINGS if config_key == "dashboard" else value
                migration_notes.append(
                    (section_name, f"{option} is read as {section_name}.{config_key}; set that key instead")
                )
            else:
                migration_notes.append((section_name, f"{option} is ignored, as the managers set it; remove it"))
    return migrated_data, migration_notes


def _split_options(arguments: list[str], options_with_value: Mapping[str, str]) -> Iterator[tuple[str, str, list[str]]]:
    """Split command-line arguments into (option, value, original arguments) tuples.

    For example, ``["--port", "1"]`` yields ``("--port", "1", ["--port", "1"])``. Only the options in
    ``options_with_value`` take the next argument as their value.
    """
    remaining_arguments = iter(arguments)
    for argument in remaining_arguments:
        option, equals_sign, value = argument.partition("=")
        if (
            option in options_with_value
            and not equals_sign
            and (next_argument := next(remaining_arguments, None)) is not None
        ):
            yield option, next_argument, [argument, next_argument]
        else:
            yield option, value, [argument]
