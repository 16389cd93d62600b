"""Writes the files of a run so that a kill or a full disk leaves no half of one."""

from __future__ import annotations

from pathlib import Path

from sage_cli.atomic_file import replace_file


def replace_text(path: Path, text: str) -> None:
    """Replace a file atomically. A character that UTF-8 cannot hold is written as its escape. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, text.encode("utf-8", errors="backslashreplace"))
