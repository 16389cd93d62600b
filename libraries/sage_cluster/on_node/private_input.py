"""The variables of ``env`` arrive by standard input, since every user of a node can read a command line."""

from __future__ import annotations

import json
import sys

from sage_cluster.on_node.errors import CannotError

KEY = "env_prompt"
"""Specification key that says ``env`` follows as a JSON line. Its value is the prompt to send first, if any."""
END_OF_INPUT = "\x04"
"""EOF character for login scripts on a terminal. The last ones sent may reach this program instead."""


class InputLostError(CannotError):
    """A login script consumed standard input, so nothing was done. The input can be resent on a terminal."""


def receive_env(prompt: str) -> dict[str, str]:
    """Print the prompt, if any, and read ``env`` from standard input. Raises InputLostError."""
    if prompt:
        sys.stdout.write(f"{prompt}\n")
        sys.stdout.flush()
    try:
        return dict(json.loads(sys.stdin.readline().lstrip(END_OF_INPUT)))
    except (ValueError, TypeError) as error:
        raise InputLostError("the variables of env did not arrive: a login script here reads standard input") from error
