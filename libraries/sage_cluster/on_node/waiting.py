"""A polling helper for code that runs on nodes."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    Result = TypeVar("Result")


def wait_until(
    check: Callable[[], Result], deadline: float, is_done: Callable[[Result], bool] = bool, *, interval: float = 0.1
) -> Result:
    """Call ``check`` repeatedly until ``is_done`` returns true for its result, or until ``deadline`` passes.

    ``deadline`` is a time.monotonic() value. Returns the last result in either case.
    """
    while not is_done(value := check()) and time.monotonic() < deadline:
        time.sleep(interval)
    return value
