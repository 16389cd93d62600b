"""The variables of ``env`` arrive by standard input, since every user of a node can read a command line."""

from __future__ import annotations

import json
import sys

from sage_cluster.on_node.errors import CannotError

KEY = "env_prompt"
"""In a specification whose ``env`` follows as a line of JSON: what to send first, if anything."""
END_OF_INPUT = "\x04"
"""Sent to login scripts on a terminal; the last ones may reach this program instead."""


class InputLostError(CannotError):
    """A login script has read standard input, and nothing was done. On a terminal it can be sent after a prompt."""


def receive_env(prompt: str) -> dict[str, str]:
    """Raises InputLostError."""
    if prompt:
        sys.stdout.write(f"{prompt}\n")
        sys.stdout.flush()
    try:
        return dict(json.loads(sys.stdin.readline().lstrip(END_OF_INPUT)))
    except (ValueError, TypeError) as error:
        raise InputLostError("the variables of env did not arrive: a login script here reads standard input") from error
