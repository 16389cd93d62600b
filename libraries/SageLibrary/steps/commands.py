"""`sage-cluster` within this process, and what it prints."""

from __future__ import annotations

import json
import shlex
import warnings
from pathlib import Path

from click.testing import CliRunner, Result
from robot.api import logger

from sage_cluster import NodeResult, OperationResult
from sage_cluster.cli import main
from SageLibrary.context import Context

ANSWERS = {"status", "wait", "setup-ssh"}
"""Commands that say by their status what they found: they print it as an answer, not as an error."""
ELSEWHERE = "/dev/null/config.yaml"
"""The configuration that the environment names; ``--config`` takes precedence over it."""
ENVIRON = {"SAGE_CONFIG": ELSEWHERE, "VISUAL": "true", "EDITOR": "true"}
"""The editor changes nothing."""


def call(context: Context, command: str, config: Path | None = None) -> Result:
    """Run the command on the lab's configuration, or on another. Raises AssertionError for a traceback."""
    link = context.results() / "link-to-config.yaml"  # a link to a configuration means the same cluster
    link.unlink(missing_ok=True)
    link.symlink_to((config or context.lab.config_path).absolute())
    done = CliRunner(env=ENVIRON).invoke(main, ["--config", str(link), *shlex.split(command)])
    logger.info(f"sage-cluster {command}\nstatus {done.exit_code}\n{done.output}")
    if done.exception and not isinstance(done.exception, SystemExit):
        raise AssertionError(f"'{command}' raised {done.exception!r}, should print an error") from done.exception
    return done


def should_end_with(context: Context, config: Path, status: int, command: str, *parts: str) -> None:
    """Raise AssertionError unless the command ends with this status and prints all parts; warnings count as printed."""
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        done = call(context, command, config)
    if done.exit_code != status:
        raise AssertionError(f"the status of '{command}' was {done.exit_code}, should be {status}:\n{done.output}")
    printed = "\n".join([done.output, *(str(one.message) for one in warned)])
    missing = [part for part in parts if part not in printed]
    if missing or "Traceback" in printed:
        raise AssertionError(f"'{command}' printed '{printed}', should contain {missing} and no traceback")
    # A result is an answer, good or bad.
    answered = not status or "FAILED" in done.stdout or ANSWERS & {*shlex.split(command)}
    if not answered and not done.stderr.strip():
        raise AssertionError(f"'{command}' printed its error on standard output, should be on standard error")


def result_of(answer: str, words: str, error: str) -> OperationResult:
    """The result that `sage-cluster --json` printed; one that was refused has no more than its ``error``.

    A command that was killed has printed nothing.
    """
    try:
        result = json.loads(answer)
    except ValueError:
        return OperationResult(words, error=error)
    if "nodes" not in result:
        return OperationResult(words, error=result["error"])
    nodes = tuple(NodeResult(**node) for node in result["nodes"])
    return OperationResult(result["operation"], nodes, result["elapsed"], result["error"], result["dry_run"])
