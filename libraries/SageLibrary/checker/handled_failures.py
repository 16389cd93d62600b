"""Tells whether a suite expects that a step may fail."""

from __future__ import annotations

import re

from robot import result

_ERROR_HANDLER_PATTERN = re.compile(r"Run Keyword And (Expect Error|Ignore Error|Return Status|Warn On Failure)$", re.I)


def is_failure_handled(outcome: object, *, by_retry: bool = False) -> bool:
    """Return whether a step runs in a TRY block, or in a keyword such as `Run Keyword And Expect Error`.

    With ``by_retry``, `Wait Until Keyword Succeeds` counts too.
    """
    while outcome := getattr(outcome, "parent", None):
        name = outcome.name or "" if isinstance(outcome, result.Keyword) else ""
        if _ERROR_HANDLER_PATTERN.search(name) or (by_retry and name.lower().endswith("wait until keyword succeeds")):
            return True
        if isinstance(outcome, result.TryBranch) and outcome.type == outcome.TRY:
            return True
    return False
