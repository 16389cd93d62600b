"""An allowlist of shell commands that are read-only or that only set up the shell environment."""

from __future__ import annotations

import re

from sage_cluster.config.shell.syntax import Command, Statement, iter_commands

CONDA_PROGRAMS = frozenset({"conda", "mamba", "micromamba"})
_CONDITION_PROGRAMS = frozenset({"test", "[", "which", "type", "grep"})

_ENVIRONMENT_SETUP_BUILTINS = frozenset(
    {"export", "unset", "declare", "typeset", "readonly", "ulimit", "umask", "cd", "pushd", "popd"}
)
_ENVIRONMENT_SETUP_SUBCOMMANDS = {
    **dict.fromkeys(CONDA_PROGRAMS, "activate|deactivate"),
    "module": "load|add|unload|rm|del|purge|use|unuse|swap|switch|restore|reset|try-load",
    "spack": "load|unload|env activate",
    "pyenv": "shell|activate|deactivate",
    "nvm": "use",
}
_SHELL_HOOK_SUBCOMMANDS = {
    **dict.fromkeys(CONDA_PROGRAMS, r"shell\.\w+ (hook|activate)|shell hook"),
    "pyenv": "init|virtualenv-init",
    "direnv": "export|hook",
    "pixi": "shell-hook",
    "poetry": "env activate",
    "spack": "load|env activate",
    "brew": "shellenv",
    "mise": "activate|env",
}
"""Commands that print shell code for `eval`."""
_READ_ONLY_SUBCOMMANDS = {
    **dict.fromkeys(CONDA_PROGRAMS, "info"),
    "poetry": "env info",
    "pyenv": "root|prefix",
    "command": "-[vV]",
}
_READ_ONLY_PROGRAMS = _CONDITION_PROGRAMS | {
    *("true", "false", ":", "echo", "printf", "sleep", "pwd", "nproc", "id", "whoami", "uname", "printenv", "getconf"),
    *("cat", "cut", "head", "tail", "tr", "wc", "ls", "dirname", "basename", "realpath", "readlink", "expr", "seq"),
}
_SAFE_SCRIPT_PATH_PATTERN = re.compile(
    r"/(profile\.d|init)/[^/]+$|(^|[/._-])(activate|v?env|environment|profile|\w*shrc|\w*vars|conda|mamba|modules?"
    r"|secrets?|envrc|virtualenvwrapper)([._-][^/]*)?$"
)
_UNSAFE_SCRIPT_NAME_PATTERN = re.compile(r"(?<![a-z])((re)?start|stop|kill|clean|reset|(un)?install)[^/]*$")


def prepares_environment(statement: Statement) -> bool:
    """Return whether a statement sets up the shell environment and has no other side effects."""
    commands = [statement] if isinstance(statement, Command) else list(iter_commands(statement))
    return is_harmless(statement) and any(_is_environment_setup_command(command) for command in commands)


def is_harmless(statement: Statement) -> bool:
    """Return whether all commands in a statement are known to have no side effects outside the shell."""
    return all(is_known_safe_command(command) and not command.writes_file for command in iter_commands(statement))


def is_condition(statement: Statement) -> bool:
    """Return whether a shell statement is a side-effect-free test, such as `[ -f FILE ]`."""
    programs = {command.program for command in iter_commands(statement)}
    return (
        is_harmless(statement)
        and not prepares_environment(statement)
        and bool(programs & {*_CONDITION_PROGRAMS, "command"})
    )


def is_known_safe_command(command: Command) -> bool:
    """Return whether a command is known to be safe: it is read-only, or it only sets up the shell environment.

    The command's substitutions and redirections are not checked.
    """
    return (
        _is_environment_setup_command(command)
        or _is_read_only(command)
        or _matches_subcommand(command, _SHELL_HOOK_SUBCOMMANDS)
    )


def _is_environment_setup_command(command: Command) -> bool:
    program, arguments = command.program, command.arguments[1:]
    if not command.arguments:
        return bool(command.words)
    if program in {"source", ".", "eval"} and _evaluates_shell_hook(command):
        return True
    if program in {"source", "."}:
        sourced_path = "".join(arguments[:1]).lower()
        return bool(_SAFE_SCRIPT_PATH_PATTERN.search(sourced_path)) and not _UNSAFE_SCRIPT_NAME_PATTERN.search(
            sourced_path
        )
    if program == "set":
        return arguments in (["-a"], ["+a"], ["-o", "allexport"], ["+o", "allexport"])
    return program in _ENVIRONMENT_SETUP_BUILTINS | {"ml", "workon", "deactivate"} or _matches_subcommand(
        command, _ENVIRONMENT_SETUP_SUBCOMMANDS
    )


def _evaluates_shell_hook(command: Command) -> bool:
    """Return whether a command just loads a known tool's shell setup, like `eval "$(conda shell.bash hook)"`."""
    nested_commands = [
        nested_command for substitution in command.substitutions for nested_command in iter_commands(substitution)
    ]
    substitution_match = re.fullmatch(r"[$<]\([^()]*\)|`[^`]*`", " ".join(command.arguments[1:]))
    return (
        bool(substitution_match)
        and len(nested_commands) == 1
        and _matches_subcommand(nested_commands[0], _SHELL_HOOK_SUBCOMMANDS)
    )


def _is_read_only(command: Command) -> bool:
    arguments = command.arguments[1:]
    if command.program == "hostname":
        return all(argument in {"-i", "-I", "-f", "-s"} for argument in arguments)
    if command.program == "awk":
        return any(re.fullmatch(r"\{ ?print \$\w+;? ?\}", argument) for argument in arguments)
    return command.program in _READ_ONLY_PROGRAMS or _matches_subcommand(command, _READ_ONLY_SUBCOMMANDS)


def _matches_subcommand(command: Command, regex_by_program: dict[str, str]) -> bool:
    pattern = regex_by_program.get(command.program)
    return bool(pattern and re.match(rf"({pattern})( |$)", " ".join(command.arguments[1:])))
