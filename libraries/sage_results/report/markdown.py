"""Escapes text for GitHub Flavored Markdown."""

from __future__ import annotations

import re

from sage_results.recording.text import one_line

MARKUP = re.compile(
    r"[\\`*\[\]|~$]"
    r"|(?<![^\W_])_|_(?![^\W_])"  # within a word an underscore is no emphasis
    r"|&(?=#?\w+;)"
    r"|:(?=//)|(?<=www)\."  # addresses would become links
    r"|^[-+#>]",
    re.IGNORECASE,
)
NUMBERED_ITEM = re.compile(r"^(\d+)([.)] )")


def escaped(text: str) -> str:
    """The text as one line that is shown literally in a heading, a list item or a table cell."""
    literal = MARKUP.sub(r"\\\g<0>", one_line(text)).replace("<", "&lt;")
    return NUMBERED_ITEM.sub(r"\1\\\2", literal)
