"""Distinguishes progress messages from node states. The cluster manager reports both through the same callback."""

from __future__ import annotations

import re

KEYWORD_PROGRESS_PREFIX = "step: "
"""The prefix of log messages that report the progress of a long-running keyword. The console shows these messages."""
INTERIM_PROGRESS_PATTERN = re.compile(
    r"deploying|installing|checking|rolling back|sending .+|sent \d+ %|waiting for .+"
    r"|(?:fetching|resolving|copying|pulling|unpacking|packaging|returning to) .+|taking the lease"
)
"""Matches the progress messages that are followed by another message about the same node."""
FINAL_PROGRESS_PATTERN = re.compile(
    r"packaging|planned|checked|deployed|rolled back|(?:deploying|checking|rolling back) failed|.+ begins"
)
"""Matches an operation's last progress message about a node."""
CONTROLLER_LABEL = "controller"
"""The name under which the controller reports. It is no node, so none of its messages is a state."""


def is_progress_message(message: str, node: str = "") -> bool:
    """Return whether a message reports an operation's progress or result, rather than a node's new state."""
    return node == CONTROLLER_LABEL or bool(
        INTERIM_PROGRESS_PATTERN.fullmatch(message) or FINAL_PROGRESS_PATTERN.fullmatch(message)
    )
