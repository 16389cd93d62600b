"""Select the Vagrant box that the machines boot from.

If $SAGE_BOX is set, it names the box. Otherwise, a box is built on first use.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from sage_cli.data import get_bundled_path
from sage_lab.errors import LabError
from sage_lab.machine import box_scripts, lock
from sage_lab.progress import ProgressCallback
from sage_lab.providers.uml.kernel import get_image_cache_directory

BOX_BUILD_SCRIPT = get_bundled_path("provision/box/build.sh")
BOX_NAME_PATTERN = re.compile(r"sage-lab-[0-9a-f]{10}")
_BUILD_LOCK_TIMEOUT_SECONDS = 3600.0
"""Seconds to wait for another process that builds the box."""


class Box(NamedTuple):
    """The name and URL of a Vagrant box. If the box is not installed, Vagrant adds it from the URL."""

    name: str
    url: str | None = None


def get_wheel_directory() -> Path | None:
    """Return the wheel directory named by $SAGE_WHEELS, or None if the variable is not set.

    Raises LabError if the directory lacks a wheel for pip or Ray.
    """
    if not (configured_path := os.environ.get("SAGE_WHEELS")):
        return None
    directory = Path(configured_path).absolute()
    if missing_wheels := [name for name in ("pip", "ray") if not any(directory.glob(f"{name}-*.whl"))]:
        raise LabError(
            f"SAGE_WHEELS has no wheel of {' or '.join(missing_wheels)}",
            where=str(directory),
            fix="pip download --dest DIRECTORY --python-version 3.11 --only-binary=:all: pip 'ray[default]'",
        )
    return directory


def get_vagrant_home() -> Path:
    return Path(os.environ.get("VAGRANT_HOME") or "~/.vagrant.d").expanduser()


def get_box_name() -> str:
    """Return the name of the box that a new lab would get, without building it. Raises LabError."""
    get_wheel_directory()
    if configured_box := os.environ.get("SAGE_BOX"):
        return configured_box
    output_lines: list[str] = []
    _run_build_script("name", output_lines.append)
    return output_lines[-1]


@contextlib.contextmanager
def lock_usage_records() -> Iterator[Path]:
    """Lock and yield the directory in which all of this user's checkouts record the boxes that they use."""
    directory = get_vagrant_home() / "sage-lab"
    with lock.hold_file_lock(directory / "lock", timeout_seconds=600.0):
        yield directory


def record_use(name: str) -> None:
    """Protect a box from pruning while ``vagrant up`` has not yet made a machine from it. Raises LabError."""
    if not BOX_NAME_PATTERN.fullmatch(name):
        return
    try:
        with lock_usage_records() as records:
            (records / name).touch()
    except OSError as error:
        raise LabError(
            f"the use of the box cannot be recorded: {error}",
            where=str(get_vagrant_home()),
            fix="make this directory writable, or set VAGRANT_HOME to another",
        ) from error


def get_or_build_box(report: ProgressCallback) -> Box:
    """Return the Vagrant box to use, building it if needed. Progress is passed to ``report``. Raises LabError."""
    name, box_file = get_box_name(), get_image_cache_directory() / "sage-lab.box"
    record_use(name)
    if os.environ.get("SAGE_BOX") or any((get_vagrant_home() / "boxes" / name).rglob("box.img")):
        return Box(name)
    with lock.hold_file_lock(get_image_cache_directory() / "box.lock", timeout_seconds=_BUILD_LOCK_TIMEOUT_SECONDS):
        if not is_built(box_file, name):
            report(f"building the box {name} from Debian's packages, once; it takes a few minutes")
            _run_build_script("box", report)
    return Box(name, str(box_file))


def is_built(box_file: Path, name: str) -> bool:
    """Return whether the file holds the box of this name. Each build replaces the file."""
    name_file = box_file.with_name(f"{box_file.name}.name")
    return box_file.exists() and name_file.exists() and name_file.read_text(encoding="utf-8").strip() == name


def remove_abandoned_builds(report: ProgressCallback) -> None:
    """Remove the directories of killed builds. Raises LabError.

    The script does this, because the files of a build without root belong to subordinate user IDs.
    """
    if any(get_image_cache_directory().glob("*build.??????")):
        _run_build_script("clean", report)


def _run_build_script(build_target: str, report: ProgressCallback) -> None:
    fix = "fix the errors above, or set SAGE_BOX to another box"
    box_scripts.run(
        BOX_BUILD_SCRIPT, build_target, directory=get_image_cache_directory(), report=report, failure_advice=fix
    )
