"""Proves that a command ran on a node, and explains why one did not.

An exit status is no proof: a login script or a forced command can end with 0 in the command's place.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sage_cli.node_call.loader import HEADER
from sage_cluster.errors import SshError
from sage_cluster.ssh.connection import KILLED_EXIT_STATUS, CommandResult
from sage_cluster.ssh.pool import SshPool
from sage_cluster.ssh.target import Target
from sage_cluster.ssh.text import escape_control_characters

BEGIN_MARKER = "sage-cluster-command-begins"
BEGIN_SCRIPT = 'echo "$0-begins"; exec "$@"'
"""The marker is put together here, so that a program that only prints its arguments does not show it."""


def run_with_proof(pool: SshPool, target: Target, argv: Sequence[str], timeout: float | None = None) -> CommandResult:
    """Run a command, and return its result without what login scripts printed. Raises SshError if it did not begin."""
    result = pool.run(target, ["sh", "-c", BEGIN_SCRIPT, BEGIN_MARKER.removesuffix("-begins"), *argv], timeout=timeout)
    _, marker, output = result.stdout.partition(f"{BEGIN_MARKER}\n")
    if not marker:
        raise SshError(
            f"the login works, but ended with status {result.returncode} before the command began: "
            f"{quote_output(result)}",
            where=str(target),
            fix=advise_on_missing_answer(result, target),
        )
    return replace(result, stdout=output)


def quote_output(result: CommandResult) -> str:
    """Return what a node printed in place of an answer."""
    if HEADER.split()[-1] in result.stderr + result.stdout:  # the output would show the request's secrets
        return "another program read the request"
    return escape_control_characters(result.stderr.strip()[-2000:] or result.stdout.strip()[:200]) or "no output"


def advise_on_missing_answer(result: CommandResult, target: Target) -> str:
    """Return the remedy for a command that ended without an answer, or an empty string if its cause is unknown."""
    output = result.stderr + result.stdout
    if "Password change required" in output or "password has expired" in output:
        return f"this user's password has expired: log in once with 'ssh {target.host}', and change it"
    if result.returncode == KILLED_EXIT_STATUS:
        return "a signal ended it, or sshd closed its session: see sshd's log for ChannelTimeout, and the kernel's log"
    if "Traceback (most recent call last)" in output:
        return ""
    return (
        f"check that 'ssh {target.host} echo ok' prints ok; if a login script ends the shell or starts another one, "
        "restrict that to interactive shells; a ForceCommand must run $SSH_ORIGINAL_COMMAND"
    )
