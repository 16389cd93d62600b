"""Recognises commands that start or stop Ray, end processes or destroy data."""

from __future__ import annotations

import re

from sage_cluster.config.shell.preparation import is_known_safe_command
from sage_cluster.config.shell.ray_call import find_nested_scripts, find_ray_call
from sage_cluster.config.shell.syntax import Command, ShellSyntaxError, Statement, iter_commands, parse_script

RAY_CONTROL_HAZARD = "starts or stops Ray"
_CODE_EXECUTING_PROGRAMS = frozenset({"sh", "bash", "dash", "zsh", "ksh", "eval", "source", ".", "xargs"})
_COMMAND_START_REGEX, _COMMAND_END_REGEX = r"(?:^|(?<=[\s;&|(`'\"]))(?:\S*/)?", r"(?=$|[\s;&|)`'\"])"
_ANY_ARGS_REGEX = r"(?: \S++)*? "
_REGEX_BY_HAZARD = {
    RAY_CONTROL_HAZARD: r"ray[\s'\",]+(?:start|stop|up|down)|(?:(?:re)?start|stop|kill)[_-]?ray\S*"
    r"|ray[_-](?:(?:re)?start|stop)\S*",
    "ends processes or services": rf"p?kill(?! -0| -l)|killall|reboot|shutdown|poweroff|halt"
    rf"|fuser{_ANY_ARGS_REGEX}-\w*k\w*"
    rf"|(?:systemctl|service|supervisorctl|docker|docker-compose|podman){_ANY_ARGS_REGEX}(?:stop|restart|down|prune)"
    rf"|tmux{_ANY_ARGS_REGEX}kill-\w+|scancel",
    "deletes or overwrites data": r"rm|rmdir|unlink|shred|truncate|dd|mv|mkfs\S*|wipefs|umount|ipcrm|-delete|--delete"
    rf"|git{_ANY_ARGS_REGEX}(?:clean|reset)|redis-cli{_ANY_ARGS_REGEX}(?i:flushall|flushdb|shutdown)|shutil\.rmtree\S*",
    "removes or replaces installed packages": rf"(?:pip[\d.]*|conda|mamba|micromamba|apt|apt-get|yum|dnf)"
    rf"(?:{_ANY_ARGS_REGEX}(?:uninstall|remove|purge)"
    rf"|(?>{_ANY_ARGS_REGEX}install(?= )){_ANY_ARGS_REGEX}ray(?:[\[=<>~]\S*)?)",
}
_COMPILED_REGEX_BY_HAZARD = {
    hazard: re.compile(f"{_COMMAND_START_REGEX}(?:{pattern}){_COMMAND_END_REGEX}")
    for hazard, pattern in _REGEX_BY_HAZARD.items()
}


def find_hazard_in_script(script: str) -> str:
    """Describe the harmful effect of a shell script, such as "starts or stops Ray". Return "" if none is found."""
    try:
        return find_hazard(parse_script(script))
    except (ShellSyntaxError, RecursionError):
        return _find_hazard_in_text(script)  # bash may accept what the parser does not


def find_hazard(statement: Statement) -> str:
    """Return a description of a statement's harmful effect, such as "starts or stops Ray", or "" if none is found."""
    commands = list(iter_commands(statement))
    # In `echo ray stop | sh` and `eval $(echo ray stop)`, printed text is run.
    may_run_echoed_text = any(
        command.program in _CODE_EXECUTING_PROGRAMS and not is_known_safe_command(command) for command in commands
    )
    return next(filter(None, (_find_hazard_in_command(command, may_run_echoed_text) for command in commands)), "")


def _find_hazard_in_command(command: Command, may_run_echoed_text: bool) -> str:
    if is_known_safe_command(command) and not (may_run_echoed_text and command.program in {"echo", "printf"}):
        return ""
    if find_ray_call(command):
        return RAY_CONTROL_HAZARD
    here_documents = [text for text in command.redirections if text.startswith("<<")]
    nested_hazards = (find_hazard(script) for _, script in find_nested_scripts(command))
    return next(filter(None, nested_hazards), "") or _find_hazard_in_text(
        " ".join([*command.arguments, *here_documents])
    )


def _find_hazard_in_text(text: str) -> str:
    """Search unparsed text for a harmful command, and return a description of its effect, or "".

    Every word is checked, because a program such as sudo runs its arguments as a command.
    """
    return next((hazard for hazard, pattern in _COMPILED_REGEX_BY_HAZARD.items() if pattern.search(text)), "")
