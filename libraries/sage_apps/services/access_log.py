"""Filter Ray Serve's access log. A test sends many requests, and each one adds a line to the log."""

from __future__ import annotations

import re

SUCCESSFUL_REQUEST_PATTERN = re.compile(
    r"^\S*\(ServeReplica:.* INFO .* -- [A-Z]+ \S+ (2\d\d|OK) [\d.]+ms$\n?", re.MULTILINE
)


def strip_successful_requests(output: str) -> str:
    """Return a service's output with the access log lines of successful requests removed."""
    return SUCCESSFUL_REQUEST_PATTERN.sub("", output)
