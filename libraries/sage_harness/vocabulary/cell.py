"""Escapes text for use as a cell in a Robot suite."""

from __future__ import annotations

import re

_ARGUMENT_LIKE_WORD = re.compile(
    r"( (?:ask|body|body_file|check|check_during|data|during|environment|expect|expect_upgraded|faults|field|headers|"
    r"mount|rate|read_back|requests|requirements|results|seed|status|timeout|upgrade|when|working_dir))="
)
"""Matches text that would look like an argument of an application's keyword after a lost separator."""


def escape_robot_cell(text: str) -> str:
    """Escape text so that Robot reads it back unchanged as a single cell."""
    text = re.sub(r"(\\|[$@&%](?=\{)|^#|^\.\.\.$)", r"\\\1", text)
    text = _ARGUMENT_LIKE_WORD.sub(r"\1\\=", text)
    text = re.sub(r"^ | $|(?<= ) ", "${SPACE}", text)
    return re.sub(r"[^\S ]", lambda space: f"\\u{ord(space[0]):04x}", text)
