"""Hands a user's command to a shell through the environment, which other users cannot read, unlike a command line."""

from __future__ import annotations

COMMAND_VARIABLE = "_SAGE_COMMAND"
RUN_COMMAND_SCRIPT = f'eval "unset {COMMAND_VARIABLE}; ${COMMAND_VARIABLE}"'
"""Shell code that runs the text of COMMAND_VARIABLE. The programs that it starts do not inherit the variable."""
