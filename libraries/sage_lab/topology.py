"""Lab topologies, which define the number and size of the nodes.

A topology comes from command-line options or from a file in resources/topologies.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any

from sage_cli import sizes
from sage_cli.data import DataNotFoundError, find_data_path
from sage_cli.scalars import coerce_to_number
from sage_lab.errors import TopologyError, YamlFileError

MIB = 1024**2
GIB = 1024**3
MAX_NODES = 200
NODE_NAME_PATTERN = re.compile(r"[a-z](?:[a-z0-9-]{0,30}[a-z0-9])?")
RAY_VERSION_PATTERN = re.compile(r"\d+\.\d+\.\d+(rc\d+)?")
RESERVED_NODE_NAME_PATTERN = re.compile(r"head|controller|control|cluster|base|localhost|worker-\d+|.*-control")


@dataclass(frozen=True)
class Topology:
    """The number and size of a lab's nodes.

    A lab has one head, the given number of ``workers``, and a spare node for each name in ``spares``.

    ``memory``, ``disk`` and ``shared_memory`` are the sizes of each node's RAM, writable disk and /dev/shm in bytes.
    ``processes`` limits the number of processes and threads per node. ``cpu_shares`` is the CPU scheduling weight of
    all nodes together. For comparison, one ordinary process on the host has a weight of 1024. The weight matters only
    when the CPUs are busy. ``ray`` selects a Ray release for the nodes instead of the locally installed one.
    """

    workers: int = 2
    spares: tuple[str, ...] = ()
    memory: int = 2 * GIB
    disk: int = 2 * GIB
    shared_memory: int = 512 * MIB
    processes: int = 8192
    cpu_shares: int = 1024
    ray: str | None = None

    @classmethod
    def of(cls, workers: int = 2, spares: Iterable[str] = ()) -> Topology:
        """Create a topology with the default node sizes. Raises TopologyError if an argument is invalid."""
        return cls.from_mapping({"workers": workers, "spares": list(spares)}, where="topology")

    @classmethod
    def load(cls, path: str | Path) -> Topology:
        """Load a topology from a YAML file.

        ``path`` may also be the name of a topology in ``resources/topologies``, either in your project or in this
        package. Raises TopologyError if the file is invalid. The error names the file, the key and the rejected value.
        """
        from sage_lab.yaml_file import read_yaml  # noqa: PLC0415 - only needed here

        if not os.path.lexists(path):
            try:
                path = find_data_path("resources/topologies", path, ".yaml")
            except DataNotFoundError as error:
                if Path(path).parent == Path():
                    raise TopologyError(str(error), where="topology", fix="correct the name or the path") from error
        try:
            _, content = read_yaml(Path(path))
        except OSError as error:
            available_files = ", ".join(str(file) for file in sorted(Path(path).parent.glob("*.yaml"))) or "none"
            raise TopologyError(
                f"cannot be read: {error.strerror}", where=str(path), fix=f"topologies there: {available_files}"
            ) from error
        except YamlFileError as error:
            raise TopologyError(error.what, where=error.where, fix=error.fix) from error
        return cls.from_mapping(content, where=str(path))

    @classmethod
    def from_mapping(cls, content: Mapping[Any, Any], where: str) -> Topology:
        """Create a topology from parsed YAML or JSON. Raises TopologyError if the content is invalid."""
        known_keys = [field.name for field in fields(cls)]
        for key in content:
            if key not in known_keys:
                raise TopologyError(f"unknown key {key!r}", where=where, fix=f"known keys: {', '.join(known_keys)}")
        field_values: dict[str, Any] = dict(content)
        worker_count = _parse_count(field_values.get("workers", cls.workers), "workers", where, minimum=0)
        field_values["workers"] = worker_count
        field_values["spares"] = _parse_spares(field_values.get("spares"), where)
        if not RAY_VERSION_PATTERN.fullmatch(str(field_values.get("ray") or "0.0.0")):
            raise TopologyError(
                f"ray is {field_values['ray']!r}", where=f"{where}, ray", fix="give a full Ray version, such as 2.49.2"
            )
        for key, minimum in (("processes", 64), ("cpu_shares", 2)):
            if key in field_values:
                field_values[key] = _parse_count(field_values[key], key, where, minimum=minimum)
        for key in ("memory", "disk", "shared_memory"):
            if key in field_values:
                field_values[key] = _parse_size(field_values[key], key, where)
        if 1 + worker_count + len(field_values["spares"]) > MAX_NODES:
            raise TopologyError(
                f"{worker_count} workers and {len(field_values['spares'])} spares are too many",
                where=where,
                fix=f"a lab has at most {MAX_NODES} nodes",
            )
        return cls(**field_values)

    def with_ray(self, release: str | None) -> Topology:
        """Return a copy of this topology that uses the given Ray release.

        If no release is given, returns this topology unchanged. Raises TopologyError if the release is invalid.
        """
        return self.from_mapping({**self.as_dict(), "ray": release}, where="topology") if release else self

    def as_dict(self) -> dict[str, Any]:
        """Return the topology as a JSON-serializable dict that ``from_mapping`` accepts."""
        return {**asdict(self), "spares": list(self.spares)}


def _parse_count(value: object, key: str, error_location: str, *, minimum: int) -> int:
    count = coerce_to_number(value)
    if isinstance(count, bool) or not isinstance(count, int) or count < minimum:
        raise TopologyError(
            f"{key} is {value!r}", where=f"{error_location}, {key}", fix=f"give an integer of at least {minimum}"
        )
    return count


def _parse_spares(value: object, error_location: str) -> tuple[str, ...]:
    spare_names = [] if value is None else value
    if not isinstance(spare_names, list | tuple):
        raise TopologyError(f"spares is {value!r}", where=f"{error_location}, spares", fix="give a list of names")
    valid_names: list[str] = []
    for name in spare_names:
        if not isinstance(name, str) or not NODE_NAME_PATTERN.fullmatch(name):
            raise TopologyError(
                f"{name!r} cannot be a node's name",
                where=f"{error_location}, spares",
                fix="use up to 32 lowercase letters, digits and hyphens, starting with a letter",
            )
        if RESERVED_NODE_NAME_PATTERN.fullmatch(name) or name in valid_names:
            raise TopologyError(
                f"the name {name!r} is taken", where=f"{error_location}, spares", fix="choose another name"
            )
        valid_names.append(name)
    return tuple(valid_names)


def _parse_size(value: object, key: str, error_location: str) -> int:
    with suppress(ValueError):
        if (size_bytes := sizes.parse_size(str(coerce_to_number(value)))) >= 64 * MIB:
            return size_bytes
    raise TopologyError(
        f"{key} is {value!r}", where=f"{error_location}, {key}", fix=f"give {sizes.SIZE_FORMAT_HINT}; 64 MiB at least"
    )
