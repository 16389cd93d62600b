"""The first release's name of `SageLibrary.observers.timeline`."""

from sage_cli.deprecation import warn
from sage_results.report.colours import KINDS, OF_STATE
from SageLibrary.compat import Timeline

__all__ = ["COLOURS", "UNKNOWN", "WIDTH", "Timeline"]

COLOURS = {state: KINDS[kind] for state, kind in OF_STATE.items()}
UNKNOWN = KINDS["unknown"]
WIDTH = 760
"""Pixels of a timeline then; today it is as wide as its page."""

warn(__name__, "SageLibrary.observers.timeline")
