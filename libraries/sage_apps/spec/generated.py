"""Write the files that a manifest or a runtime environment has inline."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from functools import cache
from pathlib import Path, PurePosixPath


@cache
def write_files(files: tuple[tuple[str, bytes], ...]) -> Path:
    """Return a directory with these files, which lasts as long as this process. Raises ValueError for a bad name."""
    root = Path(tempfile.mkdtemp(prefix="sage-manifest-"))
    atexit.register(shutil.rmtree, root, ignore_errors=True)
    (directory := root / "files").mkdir()
    for name, content in files:
        check_relative_path(name)
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    for path in root.rglob("*"):
        path.chmod(0o755)
    return directory


def check_relative_path(name: str) -> str:
    """Return the name of a file in a volume. Raises ValueError if it leads out of the volume."""
    if PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
        raise ValueError(f"the path '{name}' leads out of its volume")
    return name
