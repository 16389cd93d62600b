"""Tags that describe how a keyword affects the cluster.

`sage-test plan` and the linter read these tags. They are also used to check that each test is tagged correctly.
"""

from __future__ import annotations

from collections.abc import Iterable

INJECTS_FAULT_TAG = "breaks"
LEAVES_FAULT_ACTIVE_TAG = "left-broken"
"""Marks a keyword whose fault stays active after the keyword returns. A test that uses it needs a teardown."""
OPERATION_TAG = "operation"
"""Marks a keyword that only runs a cluster operation, such as a start or a stop.

The operation's result is automatically compared with the actual state of the nodes.
"""
CHECK_TAG = "check"
"""Marks a keyword that checks something, and leaves the nodes as it found them or as its own operation reports."""
_FAULT_TAG_PREFIX = "fault: "


def make_fault_tags(fault_name: str = "", *, leaves_fault_active: bool = False) -> list[str]:
    """Return the Robot tags that mark a keyword as injecting a fault.

    Pass the fault's name if the keyword always injects the same one. Set ``leaves_fault_active`` if the fault is still
    in effect when the keyword returns.
    """
    return [
        INJECTS_FAULT_TAG,
        *([LEAVES_FAULT_ACTIVE_TAG] if leaves_fault_active else []),
        *([_FAULT_TAG_PREFIX + fault_name] if fault_name else []),
    ]


def extract_fault_names(tags: Iterable[str]) -> list[str]:
    """Return the fault names in a keyword's tags."""
    return [tag.removeprefix(_FAULT_TAG_PREFIX) for tag in tags if tag.startswith(_FAULT_TAG_PREFIX)]
