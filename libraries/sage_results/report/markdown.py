"""Escapes text for GitHub Flavored Markdown."""

from __future__ import annotations

import re

from sage_results.recording.text import to_single_line

SYNTAX_TO_ESCAPE_PATTERN = re.compile(
    r"[\\`*\[\]|~$]"
    r"|(?<![^\W_])_|_(?![^\W_])"  # an underscore inside a word does not mark emphasis
    r"|&(?=#?\w+;)"
    r"|:(?=//)|(?<=www)\."  # addresses would become links
    r"|^[-+#>]",
    re.IGNORECASE,
)
ORDERED_LIST_MARKER_PATTERN = re.compile(r"^(\d+)([.)] )")


def escape_markdown(text: str) -> str:
    """Escape text for Markdown and collapse it into one line. The result is safe in headings, lists and tables."""
    escaped_text = SYNTAX_TO_ESCAPE_PATTERN.sub(r"\\\g<0>", to_single_line(text)).replace("<", "&lt;")
    return ORDERED_LIST_MARKER_PATTERN.sub(r"\1\\\2", escaped_text)
