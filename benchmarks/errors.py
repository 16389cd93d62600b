"""The benchmarks' error class."""

from __future__ import annotations


class BenchmarkError(Exception):
    """A measurement failed. Gives ``what`` happened, ``where`` (a node, variant or command), and the ``fix``."""

    def __init__(self, what: str, *, where: str, fix: str) -> None:
        super().__init__(f"{where}: {what}; {fix}")
