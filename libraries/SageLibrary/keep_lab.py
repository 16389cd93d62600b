"""Whether the lab stays up after a run, by KEEP_LAB in the environment, and how to inspect it then.

For scripts, ``python -m SageLibrary.keep_lab STATUS`` exits with 0 if the lab stays after a run with that exit status.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence

VARIABLE = "KEEP_LAB"
PAUSE = "PAUSE_ON_FAIL"
"""With anything in this variable a run waits where a step failed: see `SageLibrary.listeners.pause`."""
ALWAYS, ON_FAIL = "always", "on-fail"
MEANING = {"1": ALWAYS, "yes": ALWAYS, "true": ALWAYS, ON_FAIL: ON_FAIL, "": "", "0": "", "no": "", "false": ""}


def when() -> str:
    """When the lab stays: ALWAYS, ON_FAIL, or never (empty). Raises ValueError for another KEEP_LAB."""
    value = os.environ.get(VARIABLE, "")
    if value.lower() not in MEANING:
        raise ValueError(f"{VARIABLE} was '{value}', should be 1 (keep it) or {ON_FAIL} (keep it when a test failed)")
    return MEANING[value.lower()]


def is_kept(*, failed: bool) -> bool:
    """Whether the lab stays after a run that ended so. Raises ValueError for an unknown KEEP_LAB."""
    return when() == ALWAYS or (failed and when() == ON_FAIL)


def worth_a_look(failures: Sequence[str], nodes: Sequence[str], states: Mapping[str, str]) -> list[str]:
    """The nodes that the messages of failed tests name; else those that do not run; else all."""
    named = {node for node in nodes for text in failures if re.search(rf"(?<![\w-]){re.escape(node)}(?![\w-])", text)}
    ill = {node for node in nodes if states.get(node, "running") != "running"}
    return [node for node in nodes if node in (named or ill or nodes)]


def how_to_log_in(lab: str, nodes: Sequence[str]) -> str:
    """Commands to log in to these nodes of a lab, ready to be pasted into any shell."""
    return "\n".join(f"    {_program()} ssh --name {lab} {node}" for node in nodes)


def how_to_look(lab: str, nodes: Sequence[str]) -> str:
    """The same, and the command to take the lab down."""
    return f"{how_to_log_in(lab, nodes)}\n    {how_to_end(lab)}"


def how_to_end(lab: str) -> str:
    """The command to take this lab down, whichever is the usual one where it is typed."""
    return f"{_program()} down --name {lab}"


def _program() -> str:
    home = os.environ.get("SAGE_LAB_HOME")
    return f"{f'SAGE_LAB_HOME={shlex.quote(home)} ' if home else ''}sage-lab"


if __name__ == "__main__":
    try:
        sys.exit(not is_kept(failed=sys.argv[1] != "0"))
    except ValueError as error:
        sys.exit(str(error))
