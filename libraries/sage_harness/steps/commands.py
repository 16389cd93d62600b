"""Runs `sage-cluster` and checks its output."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import warnings
from pathlib import Path

import click
from click.testing import CliRunner, Result
from robot.api import logger

from sage_cluster import NodeResult, OperationResult
from sage_cluster.cli import main
from sage_harness.context import Context
from sage_harness.managers.choice import require_own_managers

COMMANDS_WITH_ERRORS_ON_STDOUT = {"status", "wait", "setup-ssh", "ssh"}
"""Commands that may exit with a non-zero status and explain the reason on standard output instead of standard error."""
NONEXISTENT_CONFIG_PATH = "/dev/null/config.yaml"
"""An invalid path for SAGE_CONFIG, to check that ``--config`` takes precedence."""
CLI_ENVIRON_OVERRIDES = {"SAGE_CONFIG": NONEXISTENT_CONFIG_PATH, "VISUAL": "true", "EDITOR": "true"}
"""The environment variables for `sage-cluster` commands. The editor is set to a program that does nothing."""


@click.command()
@click.argument("arguments", nargs=-1)
def _run_in_child(arguments: tuple[str, ...]) -> None:
    argv = [sys.executable, "-m", "sage_cluster.cli", *arguments]
    child = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    click.echo(child.stdout, nl=False)
    click.echo(child.stderr, nl=False, err=True)
    sys.exit(child.returncode)


def run_cli_command(context: Context, command: str, config_path: Path | None = None) -> Result:
    """Run a `sage-cluster` command, in this process if possible, and return its result.

    ``config_path`` defaults to the lab's configuration file. Raises AssertionError if the command crashes.
    """
    require_own_managers("command line")
    config_path = (config_path or context.lab.config_path).absolute()
    # Use a symlink, to check that it selects the same cluster as the configuration file itself. It stays near that
    # file, because an upload of the results would follow it to a lab's secrets.
    config_symlink = config_path.parent / "link" / "link-to-config.yaml"
    config_symlink.parent.mkdir(exist_ok=True)
    config_symlink.unlink(missing_ok=True)
    config_symlink.symlink_to(config_path)
    arguments = ["--config", str(config_symlink), *shlex.split(command)]
    runner = CliRunner(env=CLI_ENVIRON_OVERRIDES)
    # `sage-cluster ssh` replaces its process, which would end the whole run with the status of ssh.
    result = runner.invoke(_run_in_child, ["--", *arguments]) if "ssh" in arguments else runner.invoke(main, arguments)
    logger.info(f"sage-cluster {command}\nstatus {result.exit_code}\n{result.output}")
    if result.exception and not isinstance(result.exception, SystemExit):
        raise AssertionError(f"'{command}' raised {result.exception!r}, should print an error") from result.exception
    return result


def check_command_result(
    context: Context, config_path: Path, expected_status: int, command: str, *expected_texts: str
) -> None:
    """Run a `sage-cluster` command, and check its exit status and output.

    The command must exit with ``expected_status``. Every string in ``expected_texts`` must appear in its output or in a
    Python warning that it emits. Raises AssertionError otherwise.
    """
    with warnings.catch_warnings(record=True) as caught_warnings:
        warnings.simplefilter("always")
        result = run_cli_command(context, command, config_path)
    if result.exit_code != expected_status:
        raise AssertionError(
            f"the status of '{command}' was {result.exit_code}, should be {expected_status}:\n{result.output}"
        )
    output = "\n".join([result.output, *(str(warning.message) for warning in caught_warnings)])
    missing_texts = [part for part in expected_texts if part not in output]
    if missing_texts or "Traceback" in output:
        raise AssertionError(f"'{command}' printed '{output}', should contain {missing_texts} and no traceback")
    # An operation's result goes to standard output even if it failed.
    stderr_may_be_empty = (
        not expected_status or "FAILED" in result.stdout or COMMANDS_WITH_ERRORS_ON_STDOUT & {*shlex.split(command)}
    )
    if not stderr_may_be_empty and not result.stderr.strip():
        raise AssertionError(f"'{command}' printed its error on standard output, should be on standard error")


def parse_operation_result(output: str, command: str, fallback_error: str) -> OperationResult:
    """Parse the output of `sage-cluster --json` into an operation result.

    If the operation was rejected, the result contains only an error message. If there is no valid output, for example
    because the command was killed, ``fallback_error`` is used as the message.
    """
    try:
        result = json.loads(output)
    except ValueError:
        return OperationResult(command, error=fallback_error)
    if "nodes" not in result:
        return OperationResult(command, error=result["error"])
    nodes = tuple(NodeResult(**node) for node in result["nodes"])
    return OperationResult(
        result["operation"], nodes, result["elapsed"], result["error"], result["dry_run"], result["error_kind"]
    )
