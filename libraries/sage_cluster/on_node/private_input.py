"""Receives a node's environment variables on standard input.

The variables may hold secrets, and every user of the machine could read them on a command line.
"""

from __future__ import annotations

import json
import sys

from sage_cluster.on_node.errors import CannotError

ENV_PROMPT_KEY = "env_prompt"
"""The request key which announces that ``env`` follows on standard input. Its value is an optional prompt."""
EOF_CHARACTER = "\x04"
"""The EOF character that the controller sends to unblock login scripts. Surplus ones may reach this program."""


class InputLostError(CannotError):
    """A shell login script consumed the command's standard input, so the command did not run.

    The controller can retry the command with a pseudo-terminal.
    """


def read_env_from_stdin(prompt: str) -> dict[str, str]:
    """Read environment variables from standard input as one line of JSON.

    ``prompt`` is printed first unless it is empty. Raises InputLostError if no valid line arrives.
    """
    if prompt:
        sys.stdout.write(f"{prompt}\n")
        sys.stdout.flush()
    try:
        return dict(json.loads(sys.stdin.readline().lstrip(EOF_CHARACTER)))
    except (ValueError, TypeError) as error:
        raise InputLostError("the variables of env did not arrive: a login script here reads standard input") from error
