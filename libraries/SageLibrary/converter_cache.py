"""Makes Robot inspect this package's argument converters once, instead of at every keyword call.

The inspection takes half of the time of a dry run. Robot has no setting for it, so its property is wrapped.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from robot.running import TestLibrary  # type: ignore[import-untyped]  # it has no type hints

CACHE_ATTRIBUTE = "_sage_converters"


@cache
def cache_converters() -> None:
    """Cache the converters of this package's libraries. Other libraries may change theirs, and are left alone."""
    inspect_converters = getattr(getattr(TestLibrary, "converters", None), "fget", None)
    if inspect_converters is None:  # a later Robot may cache them itself
        return

    def get_converters(library: Any) -> Any:  # noqa: ANN401 - Robot's own types
        if not getattr(library.code, "__module__", "").startswith(f"{__package__}."):
            return inspect_converters(library)
        if not hasattr(library, CACHE_ATTRIBUTE):
            setattr(library, CACHE_ATTRIBUTE, inspect_converters(library))
        return getattr(library, CACHE_ATTRIBUTE)

    TestLibrary.converters = property(get_converters)
