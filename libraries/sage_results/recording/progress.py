"""Distinguishes progress messages from node states. The cluster manager reports both through the same callback."""

from __future__ import annotations

import re

KEYWORD_PROGRESS_PREFIX = "step: "
"""The prefix of log messages that report the progress of a long-running keyword. The console shows these messages."""
INTERIM_PROGRESS_PATTERN = re.compile(
    r"deploying|installing|checking|rolling back|sending .+|sent \d+ %|waiting for .+"
)
"""Matches the progress messages that are followed by another message about the same node."""
FINAL_PROGRESS_PATTERN = re.compile(
    r"packaging|planned|checked|deployed|rolled back|(?:deploying|checking|rolling back) failed|.+ begins"
)
"""Matches an operation's last progress message about a node."""


def is_progress_message(message: str) -> bool:
    """Return whether a message reports an operation's progress or result, rather than a node's new state."""
    return bool(INTERIM_PROGRESS_PATTERN.fullmatch(message) or FINAL_PROGRESS_PATTERN.fullmatch(message))
