"""Translates failure messages into the language of the running suite."""

from __future__ import annotations

from robot.libraries.BuiltIn import BuiltIn, RobotNotRunningError


def localize_error(error: Exception) -> Exception:
    """Translate an assertion error's message if the suite has imported a translated version of this library."""
    try:
        libraries: dict[str, object] = BuiltIn().get_library_instance(all=True)  # type: ignore[assignment]  # a dict
    except RobotNotRunningError:
        return error
    for library in libraries.values() if isinstance(error, AssertionError) else ():
        if translate := getattr(library, "in_its_language", None):
            return type(error)(translate(str(error)))
    return error
