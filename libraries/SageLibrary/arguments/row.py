"""The cells that every table of faults under work has in common."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta

from SageLibrary.arguments.faults import Faults
from SageLibrary.arguments.moment import Moment
from SageLibrary.arguments.target import Target


@dataclass(frozen=True)
class Row:
    """Which faults hit which nodes for how long, during which operation, at which moment, and with which options."""

    faults: Faults
    target: Target
    lasting: timedelta
    during: str
    when: Moment
    options: Mapping[str, object]
