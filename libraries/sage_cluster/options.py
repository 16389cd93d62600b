"""Validates the options of an operation before any node is contacted."""

from __future__ import annotations

import math
from collections.abc import Sequence


def validate_operation_options(
    *, wait: float = 0.0, names: Sequence[str] | None = None, **boolean_options: bool
) -> None:
    """Raise TypeError if an option has the wrong type, or ValueError if ``wait`` is negative or not finite.

    ``wait`` must be a number of seconds. ``names`` must be a list of strings. All other options must be booleans.
    """
    if isinstance(wait, bool) or not isinstance(wait, int | float):
        raise TypeError(f"wait was {wait!r}, should be seconds")
    if not math.isfinite(wait) or wait < 0:
        raise ValueError(f"wait was {wait!r}, should be seconds, 0 or more")
    if names is not None and (isinstance(names, str) or not all(isinstance(name, str) for name in names)):
        raise TypeError(f"names was {names!r}, should be a list of workers' names")
    for option, value in boolean_options.items():
        if not isinstance(value, bool):
            raise TypeError(f"{option} was {value!r}, should be True or False")
