"""Converts the shell commands that start Ray on a node into configuration settings.

The options and environment variables of `ray start` are imported. Commands that are known to prepare the shell
environment become setup commands. All other commands are reported as not imported.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.config.importers.ray_options import import_ray_start_options
from sage_cluster.config.shell.hazards import RAY_CONTROL_HAZARD, find_hazard
from sage_cluster.config.shell.preparation import CONDA_PROGRAMS, is_condition, is_harmless, prepares_environment
from sage_cluster.config.shell.ray_call import RayCall, find_nested_scripts, find_ray_call
from sage_cluster.config.shell.syntax import (
    Command,
    CompoundStatement,
    ShellWord,
    Statement,
    iter_commands,
    parse_script,
)

_CONDA_ACTIVATE_PATTERN = re.compile(rf"(?:(?:\S*/)?(?:{'|'.join(CONDA_PROGRAMS)})|source) activate ([\w./~-]+)")
_CONDA_RUN_PATTERN = re.compile(
    rf"(?:^|[ /])(?:{'|'.join(CONDA_PROGRAMS)}) run\b.*? (?:-n|--name|-p|--prefix)[ =]([\w./~-]+)(?: |$)"
)
_PYTHON_PROJECT_TOOLS = frozenset({"uv", "uvx", "poetry", "pipenv", "pdm", "hatch", "pixi"})
_HEAD_IP_VARIABLE = "RAY_HEAD_IP"


class StartCommandImporter:
    """Converts the shell commands that start Ray on the head or on the workers into configuration settings.

    Call `import_command` for each command, in the order in which the commands would run.
    """

    def __init__(self, draft: DraftConfig, role: str) -> None:
        self._draft = draft
        self._role = role
        self._settings = draft.sections[role]
        self._shell_variables: dict[str, str] = {}
        self._has_seen_ray_start = False

    def import_command(self, script: str) -> None:
        """Import one start command. Raises ValueError if it is not valid bash, or if an option has invalid JSON."""
        statement = parse_script(script)
        changes_directory = any(command.program in {"cd", "pushd"} for command in iter_commands(statement))
        if changes_directory and not _count_ray_starts(statement) and not is_harmless(statement):
            # Each entry runs in a separate shell, so this `cd` does not affect the directory in which Ray starts.
            self._omit_statement(statement)
        else:
            self._visit_statement(statement)

    def _visit_statement(self, statement: Statement, conditions: tuple[str, ...] = ()) -> None:
        if isinstance(statement, CompoundStatement) and statement.kind in {"sequence", "and"}:
            for part in statement.parts:
                if statement.kind == "and" and is_condition(part) and part is not statement.parts[-1]:
                    conditions += (part.text,)
                else:
                    self._visit_statement(part, conditions)
        elif self._has_seen_ray_start:
            self._draft.record_omission(statement.text, "it runs after `ray start`")
        elif (num_ray_starts := _count_ray_starts(statement)) > 1:
            self._draft.record_omission(
                statement.text, f"it has several `ray start`; set their options in {self._role}"
            )
        elif num_ray_starts:
            for condition in conditions:
                self._draft.record_omission(condition, "Ray is started without a condition")
            self._visit_ray_start(statement)
        elif prepares_environment(statement):
            self._import_setup_command(statement, conditions)
        else:
            self._omit_statement(statement, conditions)

    def _visit_ray_start(self, statement: Statement) -> None:
        if isinstance(statement, CompoundStatement):
            if statement.kind == "control":
                self._draft.record_omission(statement.text, "only its `ray start` is taken, without a condition")
            for part in statement.parts:
                if statement.kind == "subshell" or _count_ray_starts(part):
                    self._visit_statement(part)
                elif statement.kind == "pipeline" and not self._has_seen_ray_start:
                    # Keep the "|", so that a password piped into sudo is recognised and masked.
                    self._draft.record_omission(f"{part.text} | ...", "Ray is started without input")
                elif statement.kind != "control":
                    self._omit_statement(part)
            return
        if call := find_ray_call(statement):
            self._import_wrapper_command(call.wrapper)
            self._import_ray_call(call)
        for wrapper_words, script in () if call else find_nested_scripts(statement):
            if _count_ray_starts(script):
                self._import_wrapper_command(wrapper_words)
                self._visit_statement(script)
        for redirection in statement.redirections:
            self._draft.record_omission(redirection, "Ray's logs are kept in temp_dir and log_dir")

    def _import_ray_call(self, call: RayCall) -> None:
        self._has_seen_ray_start = True
        program = call.program.expand(self._shell_variables) or re.sub(
            r"^\$(HOME|\{HOME\})/", "~/", call.program.unquoted_text
        )
        if re.fullmatch(r"~?/[^$`]*", program):
            self._draft.set(self._role, "ray_command", program, original_setting_name=call.program.text)
        elif re.search("[/$`]", program):
            self._draft.record_omission(call.program.text, f"set {self._role}.ray_command to its absolute path")
        import_ray_start_options(self._draft, self._role, call.options, self._shell_variables)

    def _import_wrapper_command(self, wrapper_words: Sequence[ShellWord]) -> None:
        command_words: list[ShellWord] = []
        for word in wrapper_words:
            if word.is_assignment and (
                not command_words or {"env", "sudo"} & {_get_basename(earlier_word) for earlier_word in command_words}
            ):
                self._import_env_assignment(word)
            else:
                command_words.append(word)
        wrapper_text = " ".join(word.text for word in command_words)
        if match := _CONDA_RUN_PATTERN.search(
            " ".join(word.expand(self._shell_variables) or word.unquoted_text for word in command_words)
        ):
            self._settings["conda_env"] = match[1]
            omission_reason = f"replaced by {self._role}.conda_env"
        elif _PYTHON_PROJECT_TOOLS & {_get_basename(word) for word in command_words}:
            omission_reason = (
                f"set {self._role}.ray_command to the `ray` of that environment, such as PROJECT/.venv/bin/ray"
            )
        else:
            omission_reason = "Ray is started directly, as the SSH user"
        if wrapper_text and wrapper_text != "env":
            self._draft.record_omission(wrapper_text, omission_reason)

    def _import_env_assignment(self, assignment: ShellWord) -> None:
        name, _, value = (assignment.expand(self._shell_variables) or "").partition("=")
        if name.isidentifier() and name.isascii():
            self._settings.setdefault("env", {})[name] = value
        else:
            self._visit_statement(
                parse_script(f"export {assignment.text}")
            )  # the `env` setting cannot express shell expansions

    def _import_setup_command(self, statement: Statement, conditions: tuple[str, ...]) -> None:
        text = f"if {' && '.join(conditions)}; then {statement.text}; fi" if conditions else statement.text
        self._track_shell_variables(statement, is_unconditional=isinstance(statement, Command) and not conditions)
        unconditional_words = statement.words if isinstance(statement, Command) and not conditions else ()
        if match := _CONDA_ACTIVATE_PATTERN.fullmatch(
            " ".join(word.expand(self._shell_variables) or word.unquoted_text for word in unconditional_words)
        ):
            self._settings["conda_env"] = match[1]
        elif re.search(rf"\$\{{?{_HEAD_IP_VARIABLE}\b", text):
            self._draft.record_omission(text, f"only `ray up` sets {_HEAD_IP_VARIABLE}")
        elif not text.isprintable():
            self._draft.record_omission(text, f"write it on one line in {self._role}.setup_commands")
        elif text not in self._settings.setdefault("setup_commands", []):
            self._settings["setup_commands"].append(text)

    def _track_shell_variables(self, statement: Statement, *, is_unconditional: bool) -> None:
        """Track shell variable assignments, so that `$PORT` can be expanded in `PORT=6380; ray start --port=$PORT`."""
        for command in iter_commands(statement):
            for word in command.words:
                value = word.expand(self._shell_variables)
                name = word.unquoted_text.partition("=")[0]
                if (
                    value
                    and is_unconditional
                    and name.isidentifier()
                    and command.program in {"", "export"}
                    and "=" in value
                ):
                    self._shell_variables[name] = value.partition("=")[2]
                elif word.is_assignment or command.program == "unset":
                    self._shell_variables.pop(name.rstrip("+"), None)

    def _omit_statement(self, statement: Statement, conditions: tuple[str, ...] = ()) -> None:
        self._track_shell_variables(statement, is_unconditional=False)
        if (hazard := find_hazard(statement)) == RAY_CONTROL_HAZARD:
            omission_reason = "sage-cluster starts and stops Ray itself"
        elif hazard:
            omission_reason = f"it {hazard}"
        else:
            omission_reason = (
                f"not known to prepare an environment; if it only does that, add it to {self._role}.setup_commands"
            )
        self._draft.record_omission(" && ".join([*conditions, statement.text]), omission_reason)


def _count_ray_starts(statement: Statement) -> int:
    """Count the `ray start` calls in a shell statement. Calls inside ``$(...)`` are not counted."""
    if isinstance(statement, CompoundStatement):
        return sum(map(_count_ray_starts, statement.parts))
    if call := find_ray_call(statement):
        return int(call.action == "start")
    return sum(_count_ray_starts(script) for _, script in find_nested_scripts(statement))


def _get_basename(word: ShellWord) -> str:
    return word.unquoted_text.rpartition("/")[2]
