"""Adds the file and line of the call to Robot's warning about a deprecated keyword."""

from __future__ import annotations

from robot import result, running


class DeprecationLocationListener:
    """Appends the place of a deprecated keyword's call to its documentation, from which Robot builds the warning."""

    ROBOT_LISTENER_API_VERSION = 3

    def start_keyword(self, data: running.Keyword, outcome: result.Keyword) -> None:
        if outcome.doc.startswith("*DEPRECATED") and data.source:
            outcome.doc += f" ({data.source}:{data.lineno})" if data.lineno else f" ({data.source})"
