"""The directories that a lab has to itself on machines that others use too."""

from __future__ import annotations

import hashlib
import socket
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from sage_lab.errors import LabError
from sage_lab.inventory import InventoryMachine
from sage_lab.yaml_file import read_yaml


def make_own_settings(lab_directory: Path) -> dict[str, str]:
    """Return the node settings that keep a lab's files apart from those of other clusters and labs."""
    key = hashlib.sha256(f"{socket.gethostname()}:{lab_directory}".encode()).hexdigest()[:8]
    return {
        "temp_dir": f"/tmp/sage-lab-{key}",  # noqa: S108 - on the machines; short, because it holds sockets
        "sage_home": f"~/.sage/labs/{key}",
        "log_dir": f"~/.sage/labs/{key}/logs",
    }


def read_ray_directories(config_path: Path, machine: InventoryMachine) -> tuple[str, ...]:
    """Return the temp dirs that the lab's configuration gives to Ray. That of the machine's role comes first.

    Raises LabError if the file cannot be read. The managers' own default is never among them.
    """
    try:
        _, config = read_yaml(config_path)
    except OSError as error:
        raise LabError(
            f"the lab's Ray cannot be told from others: {error.strerror}",
            where=str(config_path),
            fix="restore the file, or build the lab again",
        ) from error
    templates = _iter_temp_dirs([config.get("head" if machine.role == "head" else "worker"), config])
    paths = (template.replace("{name}", machine.host).replace("{user}", machine.user) for template in templates)
    return tuple(dict.fromkeys(str(PurePosixPath(path)) for path in paths))


def _iter_temp_dirs(value: object) -> Iterator[str]:
    if isinstance(value, dict):
        if isinstance(value.get("temp_dir"), str):
            yield value["temp_dir"]
        value = list(value.values())
    for item in value if isinstance(value, list) else ():
        yield from _iter_temp_dirs(item)
