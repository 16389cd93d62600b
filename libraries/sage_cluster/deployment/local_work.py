"""Finds and packs the directories and requirements files on the controller that declared work names."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.archive import Archive, pack
from sage_cluster.deployment.requirements import requirement_lines
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.work_paths import PACKAGE_URI, Reference, references


@dataclass
class PackedWork:
    """A declaration with URIs and package lists in place of local paths, and the archives by their source."""

    declared: dict[str, Any]
    archives: dict[tuple[Path, str, bool], Archive] = field(default_factory=dict)


def pack_work(config: ConfigManager, own: dict[str, Any], declared: dict[str, Any]) -> PackedWork:
    """Pack the paths of the ``declared`` work that the operator's ``own`` file names too.

    Other paths come from the cluster's record, which must not choose files on this machine; the head keeps their
    last upload. Raises ConfigError, DeploymentError.
    """
    packed, named = PackedWork(deepcopy(declared)), references(own)
    for place, reference in references(packed.declared).items():
        mine = named.get(place)
        if not (mine and mine.is_local and mine.value == reference.value):
            continue
        base = _base_directory(config, place[0])
        if not mine.is_code:
            reference.replace(_requirements(base, mine))
            continue
        path, excludes = base / Path(mine.value).expanduser(), mine.environment.get("excludes") or []
        if not path.is_dir():
            raise ConfigError(
                f"the {mine.field} of {place[0]} {place[1]} is not a directory: {path}",
                where=str(config.path),
                fix="give a directory, relative to the file that names it, or a URI that the nodes can reach",
            )
        is_module = mine.field == "py_modules"
        if (source := (path, json.dumps(excludes), is_module)) not in packed.archives:
            packed.archives[source] = pack(path, config, excludes, is_module=is_module)
        reference.replace(PACKAGE_URI + packed.archives[source].name)
    return packed


def _base_directory(config: ConfigManager, kind: str) -> Path:
    directory, serve = config.path.resolve().parent, config.load().work.serve
    is_in_serve_file = kind == "application" and isinstance(serve, str)
    return (directory / Path(serve).expanduser()).parent if is_in_serve_file else directory


def _requirements(base: Path, reference: Reference) -> list[str]:
    """Read a requirements file in the working directory, or else beside the file that names it."""
    name = Path(reference.value).expanduser()
    inside = base / Path(str(reference.environment.get("working_dir", ""))).expanduser() / name
    return requirement_lines(inside if inside.is_file() else base / name)
