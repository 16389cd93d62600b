"""The first release's name of `SageLibrary.observers.timeline`."""

from sage_cli.deprecation import warn
from sage_results.report.colours import KINDS, OF_STATE
from SageLibrary.compat import Timeline

__all__ = ["COLOURS", "UNKNOWN", "WIDTH", "Timeline"]

COLOURS = {state: KINDS[kind] for state, kind in OF_STATE.items()}
UNKNOWN = KINDS["unknown"]
WIDTH = 760
"""The first release's timeline width in pixels. Timelines now fill the page."""

warn(__name__, "SageLibrary.observers.timeline")
