"""Support for the KEEP_LAB environment variable, which leaves the lab up for inspection after a test run.

Scripts can run ``python -m sage_harness.labs.keep_lab STATUS``, where STATUS is the exit status of the test run.
The command exits with 0 if the lab should stay up.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence

from sage_cli.sudo import format_command

KEEP_LAB_ENV_VAR = "KEEP_LAB"
PAUSE_ON_FAIL_ENV_VAR = "PAUSE_ON_FAIL"
"""The environment variable that makes a test run pause at a failed step. See `SageLibrary.listeners.pause`."""
KEEP_ALWAYS, KEEP_ON_FAILURE, KEEP_WARM = "always", "on-fail", "warm"
KEEP_MODES_BY_ENV_VALUE = {
    "1": KEEP_ALWAYS,
    "yes": KEEP_ALWAYS,
    "true": KEEP_ALWAYS,
    KEEP_ON_FAILURE: KEEP_ON_FAILURE,
    KEEP_WARM: KEEP_WARM,
    "": "",
    "0": "",
    "no": "",
    "false": "",
}


def read_keep_lab_mode() -> str:
    """Return when to keep the lab: "always", "on-fail", "warm" or "" (never). Raises ValueError for other values."""
    value = os.environ.get(KEEP_LAB_ENV_VAR, "")
    if value.lower() not in KEEP_MODES_BY_ENV_VALUE:
        raise ValueError(
            f"{KEEP_LAB_ENV_VAR} was '{value}', should be 1 (keep it), {KEEP_WARM} (keep Ray running too) "
            f"or {KEEP_ON_FAILURE} (keep it when a test failed)"
        )
    return KEEP_MODES_BY_ENV_VALUE[value.lower()]


def should_keep_lab(*, has_failed_tests: bool) -> bool:
    """Return whether the lab should stay up after the test run. Raises ValueError if KEEP_LAB is invalid."""
    mode = read_keep_lab_mode()
    return mode in {KEEP_ALWAYS, KEEP_WARM} or (has_failed_tests and mode == KEEP_ON_FAILURE)


def should_pause_on_failure() -> bool:
    """Return whether PAUSE_ON_FAIL is switched on."""
    return os.environ.get(PAUSE_ON_FAIL_ENV_VAR, "").lower() not in {"", "0", "no", "false"}


def find_suspect_nodes(
    failure_messages: Sequence[str], nodes: Sequence[str], states_by_node: Mapping[str, str]
) -> list[str]:
    """Return the nodes that are worth inspecting after a test failure.

    These are the nodes named in ``failure_messages``. If none is named, they are the nodes that are not running. If
    every node is running, all nodes are returned.
    """
    mentioned_nodes = {
        node for node in nodes for text in failure_messages if re.search(rf"(?<![\w-]){re.escape(node)}(?![\w-])", text)
    }
    unhealthy_nodes = {node for node in nodes if states_by_node.get(node, "running") != "running"}
    return [node for node in nodes if node in (mentioned_nodes or unhealthy_nodes or nodes)]


def format_login_commands(lab_name: str, nodes: Sequence[str]) -> str:
    """Return the shell commands that log in to these lab nodes, one per line."""
    return "\n".join(f"    {_format_sage_lab_command()} ssh --name {lab_name} {node}" for node in nodes)


def format_inspection_commands(lab_name: str, nodes: Sequence[str]) -> str:
    """Return the shell commands that log in to these nodes, followed by the command that removes the lab."""
    return f"{format_login_commands(lab_name, nodes)}\n    {format_lab_removal_command(lab_name)}"


def format_lab_removal_command(lab_name: str) -> str:
    """Return the shell command that removes this lab.

    The command names the lab explicitly, so it removes this lab even if the user's shell selects another one.
    """
    return f"{_format_sage_lab_command()} down --name {lab_name}"


def _format_sage_lab_command() -> str:
    lab_home = os.environ.get("SAGE_LAB_HOME")
    return format_command("sage-lab", f"SAGE_LAB_HOME={shlex.quote(lab_home)} " if lab_home else "")


if __name__ == "__main__":
    try:
        sys.exit(not should_keep_lab(has_failed_tests=sys.argv[1] != "0"))
    except ValueError as error:
        sys.exit(str(error))
