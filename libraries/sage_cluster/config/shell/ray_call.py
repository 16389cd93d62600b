"""Finds `ray` invocations in shell commands, even if they run through a wrapper such as `sudo` or `conda run`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from sage_cluster.config.shell.preparation import is_known_safe_command
from sage_cluster.config.shell.syntax import Command, ShellSyntaxError, ShellWord, Statement, parse_script

_RAY_PROGRAM_PATTERN = re.compile(r"(.*/)?ray(\.scripts(\.scripts)?)?|.*[$`].*[^/]")
"""Matches the `ray` program, its Python module, or a shell expansion such as $RAY."""
_RAY_SUBCOMMANDS = frozenset({"start", "stop", "up", "down"})
_RAY_GLOBAL_OPTIONS = frozenset({"--logging-level", "--logging-format"})
_NON_WRAPPER_PROGRAMS = frozenset({"pkill", "pgrep", "killall", "logger"})
_HERE_DOCUMENT_PATTERN = re.compile(r"<<<\s*(?P<word>.*)|<<[^\n]*\n(?P<lines>.*)\n[^\n]*", re.DOTALL)


@dataclass(frozen=True)
class RayCall:
    """A parsed command of the form `WRAPPER... ray SUBCOMMAND OPTION...`.

    ``wrapper`` holds all words before `ray`, such as `sudo` or a variable assignment.
    """

    wrapper: tuple[ShellWord, ...]
    program: ShellWord
    action: str
    options: tuple[ShellWord, ...]


def find_ray_call(command: Command) -> RayCall | None:
    """Find a call of `ray start`, `stop`, `up` or `down` in a command. Returns None if there is no such call."""
    if is_known_safe_command(command) or command.program in _NON_WRAPPER_PROGRAMS:
        return None
    unquoted_words = [word.unquoted_text for word in command.words]
    for index, word in enumerate(command.words):
        if word.is_assignment or not _RAY_PROGRAM_PATTERN.fullmatch(unquoted_words[index]):
            continue
        subcommand_index = index + 1
        while (
            subcommand_index < len(unquoted_words)
            and unquoted_words[subcommand_index].partition("=")[0] in _RAY_GLOBAL_OPTIONS
        ):
            subcommand_index += 1 if "=" in unquoted_words[subcommand_index] else 2
        if subcommand_index < len(unquoted_words) and unquoted_words[subcommand_index] in _RAY_SUBCOMMANDS:
            return RayCall(
                command.words[:index], word, unquoted_words[subcommand_index], command.words[subcommand_index + 1 :]
            )
    return None


def find_nested_scripts(command: Command) -> Iterator[tuple[tuple[ShellWord, ...], Statement]]:
    """Yield the parts of a command that may be scripts, such as the argument of `bash -c` or a here-document.

    Each item is a (preceding words, parsed script) pair. For `bash -c 'ray stop'`, the preceding words are `bash -c`.
    """
    if is_known_safe_command(command) or command.program in _NON_WRAPPER_PROGRAMS:
        return
    script_candidates = [
        (index, word.unquoted_text) for index, word in enumerate(command.words) if not word.is_assignment
    ]
    # Only a quoted argument can be a script. An unquoted $(a b) is a substitution.
    script_candidates = [
        (index, text)
        for index, text in script_candidates
        if text != command.words[index].text and len(text.split()) > 1
    ]
    for redirection in command.redirections:
        if match := _HERE_DOCUMENT_PATTERN.fullmatch(redirection):
            script_candidates.append(
                (len(command.words), match["lines"] or ShellWord(match["word"] or "").unquoted_text)
            )
    for index, text in script_candidates:
        with suppress(ShellSyntaxError):
            yield command.words[:index], parse_script(text)
