"""Converts a configuration of an earlier release to today's format as it is read. The file on disk is not changed."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from sage_cli.formats import FORMAT_VERSION_KEY

FORMER_DEFAULT_DIRECTORIES = frozenset(
    {"/var/tmp/ray", "/tmp/ray_head", "/tmp/ray_worker"}  # noqa: S108 - on the nodes
    | {"/var/tmp/sage_head_logs", "/tmp/sage_head_logs", "/tmp/sage_worker_logs", "/tmp/sage_logs"}  # noqa: S108
)
"""The directories that SAGE and release 0.1.0 write into a new file. No user chose them, so they count as defaults."""
_RENAMED_KEYS = {"recovery.beat": "recovery.heartbeat_interval"}
"""Maps each former key to today's, which is in the same section."""
_UNCHECKED_IMPORT_PATTERN = re.compile(r"^# Made of .* by 'sage-cluster config import'\.\s*$", re.MULTILINE)
"""Matches the comment that release 0.1.0 wrote at the top of an imported configuration."""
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
    for key in _RENAMED_KEYS.values():
        section_name, name = key.split(".")
        if (stored_name := find_stored_key(data, (section_name, name))[1]) != name:
            migrated_data[section_name] = renamed_section = dict(migrated_data[section_name])
            renamed_section[name] = renamed_section.pop(stored_name)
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


def migrate_key(dotted_key: str) -> str:
    """Return today's name of a dotted key."""
    return _RENAMED_KEYS.get(dotted_key, dotted_key)


def find_stored_key(data: Mapping[str, Any], key: Sequence[Any]) -> tuple[Any, ...]:
    """Return the path under which a file's ``data`` stores today's ``key``, so that edits and errors go to that line.

    The result is a former key only if the file has it and lacks today's.
    """
    for former_key, current_key in _RENAMED_KEYS.items():
        section_name, former_name = former_key.split(".")
        section = data.get(section_name)
        is_renamed = list(key) == current_key.split(".")
        if is_renamed and isinstance(section, dict) and former_name in section and key[1] not in section:
            return section_name, former_name
    return tuple(key)


def has_unchecked_setup_commands(text: str) -> bool:
    """Return whether `config import` of release 0.1.0 wrote the file.

    That release copied all unrecognised commands into ``setup_commands``, even `ray stop` or `rm -rf`.
    """
    return bool(_UNCHECKED_IMPORT_PATTERN.search(text))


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
