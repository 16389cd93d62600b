"""Recognises Ray Serve's access log, which has a line for each of the many requests that a test sends."""

from __future__ import annotations

import re

SUCCESSFUL_REQUEST = re.compile(r"^\S*\(ServeReplica:.* INFO .* -- [A-Z]+ \S+ (2\d\d|OK) [\d.]+ms$\n?", re.MULTILINE)


def without_successful_requests(output: str) -> str:
    """A service's output without the access log's lines for requests that succeeded."""
    return SUCCESSFUL_REQUEST.sub("", output)
