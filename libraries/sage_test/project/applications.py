"""Find the Ray applications in a project, for `sage-test init`."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from sage_apps.spec.script import Script

MAX_DEPTH = 4
MAX_READ_BYTES = 200_000
_SKIPPED_DIRECTORY_PATTERN = re.compile(r"\..*|tests?|docs?|results|robot|build|dist|node_modules|site-packages")
_MANIFEST_PATTERN = re.compile(rb"""(?m)^kind: *["']?Ray(Job|Service)\b""")
_LISTED_MANIFEST_PATTERN = re.compile(rb"""(?ms)\A(?=.*^items:).*^[ -]{2,4}kind: *["']?Ray(Job|Service)\b""")
_SERVE_CONFIG_PATTERN = re.compile(rb"(?ms)^applications:.*\bimport_path:")


def find_applications(directory: Path) -> list[Path]:
    """Return the relative paths of the files that start an application, the likeliest first.

    A manifest says most about production, and is followed by a Serve config, a service's script and a job's script.
    """
    ranked = [(rank, len(path.parts), path) for path in _list_files(directory) if (rank := _rank(path))]
    return [path.relative_to(directory) for *_, path in sorted(ranked)]


def _list_files(directory: Path) -> Iterator[Path]:
    for name, subdirectories, files in os.walk(directory):
        folder = Path(name)
        if "pyvenv.cfg" in files or "conda-meta" in subdirectories:
            subdirectories.clear()
            continue
        is_deepest = len(folder.relative_to(directory).parts) >= MAX_DEPTH
        subdirectories[:] = [
            one for one in subdirectories if not is_deepest and not _SKIPPED_DIRECTORY_PATTERN.fullmatch(one)
        ]
        yield from (folder / file for file in files if not file.startswith(("test_", "conftest")))


def _rank(path: Path) -> int:
    """Return the place of this kind of file in the order of preference, or 0 if it starts no application."""
    text = b""
    if path.suffix in {".py", ".yaml", ".yml"} and path.is_file():
        with suppress(OSError), path.open("rb") as file:
            text = file.read(MAX_READ_BYTES)
    if path.suffix != ".py":
        is_manifest = _MANIFEST_PATTERN.search(text) or _LISTED_MANIFEST_PATTERN.search(text)
        return 1 if is_manifest else 2 if _SERVE_CONFIG_PATTERN.search(text) else 0
    if not re.search(rb"(?m)^\s*(import|from) ray\b", text):
        return 0
    script = Script(path)
    if script.calls_serve_run or script.serve_app_variable_name:
        return 3
    return 4 if script.connects_to_ray_on_import or b"__main__" in text else 0
