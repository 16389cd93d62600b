"""Writes text as a cell of a suite."""

from __future__ import annotations

import re


def escaped(text: str) -> str:
    """A text as a cell that Robot reads back unchanged."""
    text = re.sub(r"(\\|[$@&%](?=\{)|^#|^\.\.\.$)", r"\\\1", text)
    text = re.sub(r"^ | $|(?<= ) ", "${SPACE}", text)
    return re.sub(r"[^\S ]", lambda space: f"\\u{ord(space[0]):04x}", text)
