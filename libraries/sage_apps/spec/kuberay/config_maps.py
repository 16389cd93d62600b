"""Turn the ConfigMaps of a manifest into the files that its containers get."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sage_apps.spec.generated import write_files

ConfigMaps = Mapping[str, Mapping[str, bytes]]


def read_config_map(document: Mapping[str, Any]) -> dict[str, bytes]:
    """Return the content of each key of a ConfigMap."""
    return {
        **{key: format_value(text).encode() for key, text in (document.get("data") or {}).items()},
        **{key: base64.b64decode(text) for key, text in (document.get("binaryData") or {}).items()},
    }


def write_volume(volume: Mapping[str, Any], config_maps: ConfigMaps) -> Path | None:
    """Write the files of a pod's volume into a directory. Return None unless it is one of these ConfigMaps."""
    reference = volume.get("configMap") or {}
    if (content := config_maps.get(reference.get("name", ""))) is None:
        return None
    items = reference.get("items") or [{"key": key, "path": key} for key in content]
    return write_files(tuple((item["path"], content[item["key"]]) for item in items))


def format_value(value: object) -> str:
    """Return the text of a variable or a ConfigMap's key. Helm renders an unset value as null, which is empty."""
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)
