"""Checks of commands, settings, events, roles and secrets, which a keyword itself rejects only on a lab."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator

import click
from robot import running
from robot.libraries.BuiltIn import BuiltIn

from sage_apps.services.placeholders import ENV_PLACEHOLDER_PREFIX, find_placeholder_names
from sage_apps.services.request_mix import RequestMix
from sage_harness.vocabulary.checks import KeywordCall
from sage_harness.vocabulary.command import check_command
from sage_harness.vocabulary.event import check_event
from sage_harness.vocabulary.faults import Faults, get_traits
from sage_harness.vocabulary.setting import check_setting
from sage_harness.vocabulary.shell_words import split_shell_words
from sage_harness.vocabulary.target import Target
from sage_lab.faults import Place

COMMAND_KEYWORDS = (
    "command_should_affect_only_these_nodes",
    "command_should_exit_with",
    "command_should_prompt",
    "command_should_wait_for_the_cluster_lock",
    "command_with_custom_config_should_exit_with",
    "json_output_should_contain_value",
)
CHECKS_OF_NAMED_NODES = (
    "at_most_one_worker_should_be_down",
    "commands_should_run_in_parallel",
    "deployed_command_should_print",
    "module_should_be_importable",
    "node_should_be_clean",
    "ray_session_logs_should_be_archived",
    "repaired_node_should_run_a_task",
    "worker_should_have_been_drained",
)
"""The checks that are inconclusive without a node."""
_WORKER_TARGET_PATTERN = re.compile(r"(new-)?worker(-\d+)?|(one|two|all|the busiest) workers?|every node|dependency .*")


def check_names(call: KeywordCall) -> None:
    """Raise ValueError if the call names a command, setting, event or target that cannot work on any lab."""
    arguments = call.arguments
    if call.name in CHECKS_OF_NAMED_NODES and not (arguments.get("nodes") or arguments.get("workers")):
        raise ValueError("no node is named, so nothing would be checked; name at least one, such as worker-1")
    if call.name in COMMAND_KEYWORDS and arguments.get("status") != click.UsageError.exit_code:
        check_command(split_shell_words(arguments["command"]))
    elif call.name == "start_background_operation":
        check_command(arguments["words"])
    elif call.name in {"configure", "get_setting"}:
        check_setting(arguments["key"], value if isinstance(value := arguments.get("value"), str) else None)
    elif call.name == "supervisor_should_log_event":
        check_event(arguments["node"], arguments["event"])
    if isinstance(operation := arguments.get("during"), str):
        check_command(split_shell_words(operation))
    for fault, target in _pair_faults_with_targets(call):
        if get_traits(fault).place is Place.HEAD and _WORKER_TARGET_PATTERN.fullmatch(target):
            raise ValueError(f"'{fault}' cannot hit '{target}'; target the head, or use 'power cut'")
        if get_traits(fault).place is Place.WORKER and target in {"head", "the head", "every node"}:
            raise ValueError(f"only a worker can be '{fault}'; target one, or use 'power cut'")


class Doubts:
    """Finds what is wrong unless something else provides for it: an unset secret, or a head's fault on a worker."""

    def __init__(self) -> None:
        self._set_variables: set[str] = set()
        self._may_head_have_moved = False

    def observe(self, step: running.Keyword, keyword_name: str) -> None:
        """Record a step that sets an environment variable or moves the head."""
        if keyword_name == "Set Environment Variable" and step.args:
            self._set_variables.add(BuiltIn()._variables.replace_string(step.args[0], ignore_errors=True))
        self._may_head_have_moved |= "head move" in " ".join(map(str, step.args))

    def find(self, call: KeywordCall, requests: RequestMix | None = None) -> Iterator[str]:
        """Yield the warnings for a call. ``requests`` are those of the current service, if they are known."""
        for fault, target in () if self._may_head_have_moved else _pair_faults_with_targets(call):
            if get_traits(fault).place is Place.HEAD_PROCESS and _WORKER_TARGET_PATTERN.fullmatch(target):
                yield f"'{fault}' hits a process that only the head runs; target the head instead of '{target}'"
        if call.name == "serve_application":
            texts = [*map(str, call.kwargs.values()), *(requests.list_texts() if requests else ())]
        else:
            texts = [call.arguments["environment"]] if call.name == "submit_job" else []
        for placeholder in find_placeholder_names(*texts):
            name = placeholder.removeprefix(ENV_PLACEHOLDER_PREFIX)
            if name != placeholder and name not in self._set_variables and not os.environ.get(name, "").strip():
                yield f"the environment variable {name} is not set; set it before the run"


def _pair_faults_with_targets(call: KeywordCall) -> list[tuple[str, Target]]:
    if not {"kind", "target"} <= call.arguments.keys():
        return []
    pairs = Faults.parse(call.arguments["kind"]).pair_with_targets(Target(call.arguments["target"]))
    return [(fault, part) for fault, target in pairs for part in target.parts]
