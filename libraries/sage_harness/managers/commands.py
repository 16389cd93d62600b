"""Fills in and runs the shell commands of a manager's definition, and keeps their output with the results."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from jinja2 import Environment, StrictUndefined, TemplateError
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.managers.definition import ManagerDefinition, ManagersError, OperationName
from sage_harness.redaction import redact
from sage_harness.waiting import scale_seconds
from sage_results.report.baseline import get_run_directory
from sage_results.report.log import render_links
from sage_results.report.manager_output import MANAGER_OUTPUT_DIRECTORY

MAX_ERROR_OUTPUT_LINES = 12
QUESTIONS = ("status", "list workers", "identify", "finish")
"""The commands whose standard output is their answer."""


@dataclass(frozen=True)
class CommandEnd:
    """A command's answer, and its error with the last lines of output if it failed."""

    answer: str = ""
    error: str = ""
    timed_out: bool = False


class CommandRunner:
    """Runs the commands of the definition at ``path`` in ``directory``."""

    def __init__(self, path: Path, directory: Path) -> None:
        self.path, self.definition = path, ManagerDefinition.read(path)
        self._directory = directory
        robot = BuiltIn()
        self._log_directory = Path(robot.get_variable_value("${OUTPUT DIR}")) if robot.robot_running else directory
        self.results = get_run_directory(self._log_directory) / MANAGER_OUTPUT_DIRECTORY

    def run(self, name: OperationName, values: Mapping[str, object], *, writes_files: bool = True) -> CommandEnd:
        """Write the definition's files, and run a command. Raises ManagersError for an unknown placeholder."""
        self._directory.mkdir(exist_ok=True)
        values = {**values, "cwd": Path.cwd(), "results": self.results}
        try:
            for file_name, text in self.definition.files.items() if writes_files else ():
                (path := self._directory / file_name).parent.mkdir(parents=True, exist_ok=True)
                path.write_text(JINJA_ENV_FOR_FILES.from_string(text).render(values), encoding="utf-8")
            command = JINJA_ENV_FOR_COMMANDS.from_string(self.definition.commands[name]).render(values)
        except TemplateError as error:
            raise ManagersError(
                f"{self.path}: {error}; docs/commands.md#a-file-of-commands lists the placeholders"
            ) from error
        status, answer, output = self._run_shell(command, has_answer=name in QUESTIONS)
        if name != "identify":
            self._keep_output(name, f"$ {command}\n{output}{answer}")
        if status == 0:
            return CommandEnd(answer)
        limit = scale_seconds(self.definition.timeout)
        end = f"did not end within {limit:g} s" if status is None else f"ended with status {status}"
        lines = [line for line in (output + answer).splitlines() if line.strip()][-MAX_ERROR_OUTPUT_LINES:]
        return CommandEnd("", "\n".join([f"the command for '{name}' {end}; its last output:", *lines]), status is None)

    def _run_shell(self, command: str, *, has_answer: bool) -> tuple[int | None, str, str]:
        """Return the exit status, or None after a timeout; the answer; and the other output."""
        with tempfile.TemporaryFile() as answer, tempfile.TemporaryFile() as output:
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", command],
                cwd=self._directory,
                env={**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
                stdin=subprocess.DEVNULL,
                stdout=answer if has_answer else output,
                stderr=output,
                process_group=0,
            )
            status = None
            try:
                with suppress(subprocess.TimeoutExpired):
                    status = process.wait(scale_seconds(self.definition.timeout))
            finally:  # also if the test is aborted first
                if process.returncode is None:
                    os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
            answer.seek(0)
            output.seek(0)
            return status, answer.read().decode(errors="replace"), output.read().decode(errors="replace")

    def _keep_output(self, name: str, text: str) -> None:
        self.results.mkdir(parents=True, exist_ok=True)
        path = self.results / f"{datetime.now(UTC):%H%M%S.%f}-{name.replace(' ', '-')}.txt"
        path.write_text(redact(text), encoding="utf-8")
        logger.info(render_links(f"'{name}'", {"output": os.path.relpath(path, self._log_directory)}), html=True)


def _format_option(value: object, name: str) -> str:
    """Format a shell-quoted ``name=value`` option. Return an empty string if the value is None."""
    return "" if value is None else f"{name}={shlex.quote(str(value))}"


def _quote_for_shell(value: object) -> str:
    arguments = value if isinstance(value, list | tuple) else [value]
    return " ".join(shlex.quote(str(argument)) for argument in arguments if argument is not None)


JINJA_ENV_FOR_FILES = Environment(undefined=StrictUndefined, autoescape=False, keep_trailing_newline=True)  # noqa: S701 - not HTML
JINJA_ENV_FOR_FILES.filters.update(option=_format_option, quote=_quote_for_shell)
JINJA_ENV_FOR_COMMANDS = Environment(undefined=StrictUndefined, autoescape=False, finalize=_quote_for_shell)  # noqa: S701 - quoted for a shell
