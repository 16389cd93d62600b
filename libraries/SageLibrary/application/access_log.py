"""Filter Ray Serve's access log, which has one line for each of the many requests that a test sends."""

from __future__ import annotations

import re

SUCCESSFUL_REQUEST_PATTERN = re.compile(
    r"^\S*\(ServeReplica:.* INFO .* -- [A-Z]+ \S+ (2\d\d|OK) [\d.]+ms$\n?", re.MULTILINE
)


def strip_successful_requests(output: str) -> str:
    """Return a service's output with the access log lines of successful requests removed."""
    return SUCCESSFUL_REQUEST_PATTERN.sub("", output)
