"""Polling for the programs on a node."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    Seen = TypeVar("Seen")


def wait_until(
    look: Callable[[], Seen], deadline: float, good: Callable[[Seen], bool] = bool, *, every: float = 0.1
) -> Seen:
    """Poll ``look`` until its value is ``good`` or the monotonic deadline passes. Returns the last value."""
    while not good(seen := look()) and time.monotonic() < deadline:
        time.sleep(every)
    return seen
