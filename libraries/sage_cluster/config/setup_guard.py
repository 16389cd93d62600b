"""Prevents harmful entries in ``setup_commands`` from running on the nodes.

Setup commands run before every operation on a node, even status queries and dry runs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from sage_cluster.config.document import Document, KeyPath
from sage_cluster.config.migration import has_unchecked_setup_commands
from sage_cluster.config.shell.hazards import find_hazard_in_script
from sage_cluster.config.shell.preparation import is_condition, is_harmless, prepares_environment
from sage_cluster.config.shell.syntax import CompoundStatement, ShellSyntaxError, Statement, parse_script

SETUP_COMMANDS_KEY = "setup_commands"
_NODE_SECTIONS = ("head", "worker", "ssh", "workers_ssh_hosts", "worker_groups")


@dataclass(frozen=True)
class SkippedCommand:
    """A setup command that is skipped because it may be harmful.

    ``safe_parts`` lists the harmless parts of the command, which still run. In `. venv/bin/activate && ray stop`, the
    safe part is `. venv/bin/activate`.
    """

    key: KeyPath
    command: str
    reason: str
    fix: str
    safe_parts: tuple[str, ...]


def find_unsafe_setup_commands(document: Document) -> list[SkippedCommand]:
    """Return the configuration's setup commands that are unsafe to run.

    A command is unsafe if it is known to be harmful. If the file's commands were imported unchecked, a command is also
    unsafe unless it is known to be harmless.
    """
    unsafe_commands = []
    is_unchecked = has_unchecked_setup_commands(document.text)
    for key, command in (
        entry
        for section_name in _NODE_SECTIONS
        for entry in _iter_setup_commands(document.data.get(section_name), (section_name,))
    ):
        if reason := find_hazard_in_script(command):
            fix = "remove it: setup commands run before every operation, including status and dry runs"
        elif is_unchecked and not ((script := _try_parse_shell_command(command)) and is_harmless(script)):
            reason = "was copied by an earlier 'config import' and is not known to be harmless"
            fix = "remove it; if it only prepares the environment, remove the file's comment 'Made of ...' instead"
        else:
            continue
        unsafe_commands.append(
            SkippedCommand(
                key, command, reason, fix, tuple(_iter_environment_setup_parts(_try_parse_shell_command(command)))
            )
        )
    return unsafe_commands


def remove_skipped_commands(data: Mapping[str, Any], skipped_commands: list[SkippedCommand]) -> Any:  # noqa: ANN401 - the file's content
    """Return a copy of configuration data without the given setup commands.

    Harmless parts of those commands, such as activating a virtual environment, are kept.
    """
    safe_parts_by_key = {entry.key: entry.safe_parts for entry in skipped_commands}

    def copy_with_replacements(value: object, setting_path: KeyPath) -> object:
        if isinstance(value, Mapping):
            return {name: copy_with_replacements(item, (*setting_path, name)) for name, item in value.items()}
        if isinstance(value, list):
            return [
                new_item
                for index, item in enumerate(value)
                for new_item in safe_parts_by_key.get(
                    (*setting_path, index), [copy_with_replacements(item, (*setting_path, index))]
                )
            ]
        return value

    return copy_with_replacements(data, ())


def _iter_setup_commands(value: object, key: KeyPath) -> Iterator[tuple[KeyPath, str]]:
    if isinstance(value, str) and key[-2:-1] == (SETUP_COMMANDS_KEY,) and isinstance(key[-1], int):
        yield key, value
    elif isinstance(value, dict | list):
        for name, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _iter_setup_commands(item, (*key, name))


def _try_parse_shell_command(command: str) -> Statement | None:
    try:
        return parse_script(command)
    except ShellSyntaxError:
        return None


def _iter_environment_setup_parts(statement: Statement | None) -> Iterator[str]:
    """Yield the parts of a shell statement that only prepare the environment.

    For example, `. venv/bin/activate && ray stop` yields its first command, which is still needed to find Ray.
    """
    if statement is None:
        return
    if isinstance(statement, CompoundStatement) and statement.kind in {"sequence", "and"}:
        for part in statement.parts:
            if statement.kind == "and" and is_condition(part):
                return
            yield from _iter_environment_setup_parts(part)
    elif prepares_environment(statement):
        yield statement.text
