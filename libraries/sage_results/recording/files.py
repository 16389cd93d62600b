"""Writes the files of a run so that a kill or a full disk leaves no half of one."""

from __future__ import annotations

import os
from pathlib import Path


def replace_text(path: Path, text: str) -> None:
    """Replace a file atomically. A character that UTF-8 cannot hold is written as its escape. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary_path = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        temporary_path.write_text(text, encoding="utf-8", errors="backslashreplace")
        temporary_path.replace(path)
    finally:
        temporary_path.unlink(missing_ok=True)
