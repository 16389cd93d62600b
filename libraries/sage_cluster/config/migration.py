"""Migrates a configuration of the first release in memory. The file itself is not changed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from sage_cli.formats import KEY

_EVERY_NODE = {"--node-ip-address": "bind_host", "--temp-dir": "temp_dir", "--node-name": "", "--address": ""}
_KEYS = {
    "head": {
        **_EVERY_NODE,
        "--port": "head_port",
        "--include-dashboard": "dashboard",
        "--dashboard-host": "dashboard_host",
        "--dashboard-port": "dashboard_port",
    },
    "worker": _EVERY_NODE,
}
"""Arguments that ``ray_args`` used to override, each with the key that sets it now, if any."""
_TRUE = {"1", "true", "t", "yes", "y", "on"}
"""The values that `ray start` reads as true."""


def migrated(data: Mapping[str, Any]) -> tuple[dict[str, Any], list[tuple[str, str]]]:
    """Return the content in the current format, and for each change its section and the edit to make in the file."""
    result, notes = dict(data), []
    for name, keys in _KEYS.items():
        section = data.get(name)
        arguments = section.get("ray_args") if isinstance(section, dict) else None
        if KEY in data or not isinstance(arguments, list) or not all(isinstance(text, str) for text in arguments):
            continue
        result[name] = changed = {**data[name], "ray_args": []}
        for option, value, words in _options(arguments, keys):
            if option not in keys or not value:
                changed["ray_args"] += words
            elif key := keys[option]:
                changed[key] = value.lower() in _TRUE if key == "dashboard" else value
                notes.append((name, f"{option} is read as {name}.{key}; set that key instead"))
            else:
                notes.append((name, f"{option} is ignored, as the managers set it; remove it"))
    return result, notes


def _options(arguments: list[str], with_value: Mapping[str, str]) -> Iterator[tuple[str, str, list[str]]]:
    """Each option, its value, and the one or two arguments that it is written in."""
    remaining = iter(arguments)
    for text in remaining:
        option, equals, value = text.partition("=")
        if option in with_value and not equals and (following := next(remaining, None)) is not None:
            yield option, following, [text, following]
        else:
            yield option, value, [text]
