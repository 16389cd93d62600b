"""Identifies a test across runs, whatever their directories, top-level suites and repetitions."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import PurePath

REPETITION_SEPARATOR, ROW_SEPARATOR = " #", ": "
"""The separators in the names of a test's copies: "Start #2", and "Processes: raylet killed" with some of its rows."""


@dataclass(frozen=True)
class Identity:
    """A test as its suite has it. ``row`` has the first words of the rows, if a run took only these."""

    file: str
    name: str
    row: str = ""

    @classmethod
    def of(cls, source: str, name: str, row: str = "", repetition: int = 1) -> Identity:
        """Identify a result. ``source`` is relative to the run's directory, which a shipped suite lies outside of."""
        parts = PurePath(source).parts
        name = name.removesuffix(f"{REPETITION_SEPARATOR}{repetition}") if repetition > 1 else name
        name = name.removesuffix(f"{ROW_SEPARATOR}{row}") if row else name
        return cls("/".join(parts[-2:] if {"..", "site-packages"} & set(parts) else parts), name, row)

    def __str__(self) -> str:
        return f"{self.name}{ROW_SEPARATOR}{self.row}" if self.row else self.name


@dataclass(frozen=True)
class ListedTest:
    """A test of a run's suites that the run's selection left out."""

    identity: Identity
    tags: tuple[str, ...] = ()
