"""Keeps Robot from reading a cell such as ``a node with label zone=east`` as a named argument."""

from __future__ import annotations

import re
from typing import Any

from robot import result, running

PHRASE_WITH_EQUALS_PATTERN = re.compile(r"^([^=\\{]*[\s][^=\\{]*)=")
"""Matches an argument with a space before its first ``=``. Such text cannot be a ``name=value`` fault option."""


class EscapeEqualsSignListener:
    """Escapes the ``=`` in text such as ``a node with label zone=east``.

    Robot would otherwise read the text as a named argument.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        data.args = escape_phrases(data, keyword)


def escape_phrases(step: running.Keyword, keyword: running.LibraryKeyword) -> tuple[Any, ...]:
    """Return the step's cells, escaped if the keyword is one of SageLibrary that takes options of any name."""
    if not (keyword.args.var_named and keyword.owner and hasattr(keyword.owner.instance, "check_keyword")):
        return tuple(step.args)
    return tuple(
        PHRASE_WITH_EQUALS_PATTERN.sub(r"\1\\=", cell) if isinstance(cell, str) else cell for cell in step.args
    )
