"""Helpers for passing a user's command line on to another machine over SSH."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any

PASSTHROUGH_CONTEXT_SETTINGS: dict[str, Any] = {"ignore_unknown_options": True, "allow_interspersed_args": False}
"""The click settings for a command that passes its trailing arguments, including options, to another program."""


def build_remote_command(arguments: Sequence[str]) -> list[str]:
    """Convert command-line arguments into the remote command to pass to ssh.

    A single argument is passed unchanged, so it may use shell syntax. Several arguments are quoted and joined. A
    leading ``--`` is dropped, as in `kubectl exec`.
    """
    command = arguments[1:] if arguments and arguments[0] == "--" else arguments
    return [command[0] if len(command) == 1 else shlex.join(command)] if command else []
