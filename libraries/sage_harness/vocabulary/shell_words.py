"""Splits an argument into words as a shell does."""

from __future__ import annotations

import shlex


def split_shell_words(text: str) -> list[str]:
    """Split a line into words as a shell does. Raises ValueError for an unclosed quote."""
    try:
        return shlex.split(text)
    except ValueError as error:
        raise ValueError(f"a command or environment cannot be read: {str(error).lower()}") from error
