"""Lets a cell such as ``a node with label zone=east`` be a value where a keyword takes any named argument."""

from __future__ import annotations

import re

from robot import result, running

SENTENCE = re.compile(r"^([^=\\{]*[\s][^=\\{]*)=")
"""What stands before the first ``=`` has a space, so it is not the name of a fault's option."""


class LiteralEqualsListener:
    """Escapes that ``=``; Robot would take the cell for a named argument."""

    ROBOT_LISTENER_API_VERSION = 3

    def start_library_keyword(self, data: running.Keyword, keyword: running.LibraryKeyword, _: result.Keyword) -> None:
        if keyword.args.var_named and keyword.owner and hasattr(keyword.owner.instance, "check_keyword"):
            data.args = tuple(SENTENCE.sub(r"\1\\=", cell) if isinstance(cell, str) else cell for cell in data.args)
