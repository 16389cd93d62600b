"""Progress reporting."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

ProgressCallback = Callable[[str], None]
"""A callback that receives progress messages, such as a completed step and its duration."""


def discard_progress(_: str) -> None:
    """Discard a progress message."""


@contextlib.contextmanager
def report_step(report: ProgressCallback, step_description: str) -> Iterator[None]:
    """Time a ``with`` block. If it succeeds, pass ``step_description`` and the elapsed seconds to ``report``."""
    started_at = time.monotonic()
    yield
    report(f"{step_description} ({time.monotonic() - started_at:.1f} s)")
