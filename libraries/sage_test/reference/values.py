"""Reference entries for the arguments of Robot keywords, and for values such as faults and node states."""

from __future__ import annotations

import ast
from dataclasses import dataclass

from sage_apps.jobs.promise import FINISH_WITHIN_PHRASE, SAME_OUTPUT_PHRASE
from sage_apps.judge.promise import (
    MAX_ANSWER_TIME_PHRASE,
    MAX_LATENCY_PHRASE,
    MAX_STALL_PHRASE,
    MIN_ANSWERED_PERCENT_PHRASE,
    REPLICA_RECOVERY_PHRASE,
)
from sage_apps.judge.streams import FIRST_TOKEN_PHRASE, TOKEN_GAP_PHRASE
from sage_cluster import NodeState
from sage_cluster.supervision.health import Health
from sage_harness.vocabulary import times
from sage_harness.vocabulary.choices import format_enum_member, normalise_name
from sage_harness.vocabulary.faults import NO_FAULT, ROLLING_RESTART
from sage_harness.vocabulary.moment import LOG_TRIGGER_PREFIX
from sage_harness.vocabulary.target import ACTOR, DEPENDENCY_TARGET_PREFIX, LABEL, REPLICA_OF
from sage_harness.vocabulary.workload import Workload, list_workload_names
from sage_lab.faults.catalogue import catalogue
from sage_lab.faults.kinds import Kind, Option
from sage_test.reference.arguments import ARGUMENT_DESCRIPTIONS
from SageLibrary.selftest.keywords.connection import SshProblem
from SageLibrary.translation.words import load_translations

TARGET_DESCRIPTIONS = {
    "the head": "The head node.",
    "one worker": "The lab's last worker.",
    "two workers": "The first two workers.",
    "all workers": "Every worker, but no spare.",
    "every node": "The head and every worker.",
    "each component": "For a job or service: the workers of all deployments, actors and placement groups, in turn.",
    "the busiest worker": "The worker with the most busy Ray processes when the fault is injected.",
    "a node with a replica": "A worker with a replica of the Ray Serve application; the head if no worker has one.",
    REPLICA_OF: "A node with a replica of this deployment: 'a node with a replica of Prices'.",
    "a node with a gpu": "The first worker with a GPU; see 'Set Worker Resources And Labels'.",
    LABEL: "The first worker with this label: 'a node with label zone=east'.",
    DEPENDENCY_TARGET_PREFIX: "The spare node of a server from 'Start Dependency': 'dependency postgresql'.",
    ACTOR: "The node that runs an actor of this class when the fault is injected: 'the node of actor Counter'.",
}
PROMISE_DESCRIPTIONS = {
    "be right": "Only the checks that always apply, such as correct answers and no forbidden second execution.",
    "lose nothing": "Every request that Ray may retry gets an answer.",
    "fail as documented": "Every request ends with an answer or a Ray error.",
    MIN_ANSWERED_PERCENT_PHRASE: "This share of all requests gets an answer, whether Ray may retry them or "
    "not: 'answer at least 99.9 %'.",
    MAX_STALL_PHRASE: "After the warm-up, no stall is longer than this: 'stall at most 10 s'. A workload stalls "
    "while it waits for an answer, and a service while a request and all later ones are overdue.",
    MAX_LATENCY_PHRASE: "A limit for any latency percentile; failed requests count as the slowest: "
    "'p99 at most 500 ms'.",
    MAX_ANSWER_TIME_PHRASE: "Every request, or every one of a name, is answered this fast: "
    "'search answers within 200 ms'.",
    FIRST_TOKEN_PHRASE: "No streamed answer waits longer for its first token: 'first token within 2 s'.",
    TOKEN_GAP_PHRASE: "No streamed answer waits longer for its next token, or for its end: 'token gap at most 1 s'.",
    REPLICA_RECOVERY_PHRASE: "A service has all its replicas this soon after the fault ends: "
    "'replicas return within 60 s'.",
    "lose no write": "Every write that a service acknowledged can be read back afterwards.",
    "duplicate no write": "No write to a service is stored twice, whether it was acknowledged or not.",
    "show no duplicate": "As 'duplicate no write', but listed as not checked if no read can show duplicates.",
    SAME_OUTPUT_PHRASE: "A job's driver prints the same lines as without faults.",
    FINISH_WITHIN_PHRASE: "A job takes at most this long, including the fault: 'finish within 60 s'.",
}
FAULT_TRIGGER_DESCRIPTIONS = {
    "worker-1 is starting": "When the operation reports this phase of a node; also stopping, draining and others.",
    LOG_TRIGGER_PREFIX: "When a log of Ray, or the job's output, has this text: \"log says 'HandleDrainNode'\".",
}
NODE_STATE_DESCRIPTIONS = {
    NodeState.RUNNING: "The raylet runs and Ray lists the node as ALIVE.",
    NodeState.STOPPED: "The node is reachable and runs no process of this cluster.",
    NodeState.UNREACHABLE: "The node does not answer, and Ray does not list it as ALIVE.",
    NodeState.CUT_OFF: "The node does not answer, but Ray lists it as ALIVE.",
    NodeState.UNREGISTERED: "The raylet runs, but Ray does not list the node as ALIVE.",
    NodeState.HUNG: "The raylet, or the head's GCS, exists but does not answer.",
    NodeState.INCOMPLETE: "Some processes run, but the raylet, its sockets or the head's GCS are gone.",
}
SUPERVISOR_STATE_DESCRIPTIONS = {
    Health.RUNNING: "The node is healthy.",
    Health.SUSPECT: "The node has a problem that may be transient, or that is only reported.",
    Health.LOST: "The node is down. The supervisor repairs it, or waits while it is unreachable.",
    Health.RECOVERING: "A repair is in progress.",
    Health.QUARANTINED: "Repairs did not help; the node needs an operator.",
}
SSH_PROBLEM_DESCRIPTIONS = {
    SshProblem.UNKNOWN_HOST: "The host name does not resolve.",
    SshProblem.REFUSED: "The machine answers, but no SSH server listens.",
    SshProblem.NO_ANSWER: "The connection times out: the machine is off, unplugged or behind a firewall.",
    SshProblem.WRONG_KEY: "The server rejects the key or the user.",
    SshProblem.UNKNOWN_HOST_KEY: "The host key is not in any known hosts file.",
    SshProblem.CHANGED_HOST_KEY: "The host key differs from the known one.",
    SshProblem.COMMAND_TOO_SLOW: "The command exceeded its timeout.",
    SshProblem.BROKEN: "The connection was lost during a command.",
}
NODE_NAME_DESCRIPTIONS = {
    "head": "The head node.",
    "worker-1": "The first worker; the others are worker-2 and so on.",
    "new-worker": "The spare: up and reachable, but not in the cluster.",
}
_CLUSTER_DEFAULT_DESCRIPTIONS = {"gcs port": "the cluster's GCS port", "temp dir": "the cluster's temp dir"}
_MACHINE_DEFAULT_DESCRIPTIONS = {("cpu hog", "processes"): "this machine's CPU count"}
"""Descriptions of option defaults that depend on the machine, keyed by fault and option.

The reference shows these instead of the real values, so that the page is the same on every machine.
"""


@dataclass(frozen=True)
class ReferenceEntry:
    """An entry in the reference, which describes a keyword or a value that suites can use.

    ``kind`` is the entry's category, such as ``target``. ``chinese`` is the Chinese name, and may be empty. Only
    keywords have ``arguments``. ``is_self_test`` marks a keyword that tests only `sage_cluster` itself.
    """

    kind: str
    word: str
    meaning: str
    chinese: str = ""
    arguments: tuple[str, ...] = ()
    is_self_test: bool = False


def list_argument_value_entries() -> list[ReferenceEntry]:
    chinese_translations = load_translations()
    entries = []
    for fault_kind in catalogue():
        options_text = "".join(_describe_option(fault_kind, option) for option in fault_kind.options)
        term = chinese_translations.faults.get(normalise_name(fault_kind.name), "")
        entries.append(
            ReferenceEntry(f"{fault_kind.family.value} fault", fault_kind.name, fault_kind.does + options_text, term)
        )
    rolling_restart_description = (
        "Drains and restarts the target workers one at a time. Only for workloads, jobs and services."
    )
    entries.append(
        ReferenceEntry(
            "operation as a fault",
            ROLLING_RESTART,
            rolling_restart_description,
            chinese_translations.operations[ROLLING_RESTART],
        )
    )
    no_fault_description = "Injects nothing, for a baseline or an upgrade. Only for workloads, jobs and services."
    entries.append(
        ReferenceEntry(
            "operation as a fault", NO_FAULT, no_fault_description, chinese_translations.operations[NO_FAULT]
        )
    )
    entries += [
        ReferenceEntry("target", term, explanation, chinese_translations.targets.get(term, ""))
        for term, explanation in TARGET_DESCRIPTIONS.items()
    ]
    entries += [ReferenceEntry("node", term, explanation) for term, explanation in NODE_NAME_DESCRIPTIONS.items()]
    for workload_path in Workload.parse(", ".join(list_workload_names())).programs:
        docstring = ast.get_docstring(ast.parse(workload_path.read_text(encoding="utf-8"))) or ""
        term = workload_path.stem.replace("_", " ")
        entries.append(
            ReferenceEntry("workload", term, docstring.partition("\n")[0], chinese_translations.workloads.get(term, ""))
        )
    entries += [
        ReferenceEntry("promise", term, explanation, chinese_translations.promises.get(term, ""))
        for term, explanation in PROMISE_DESCRIPTIONS.items()
    ]
    entries += [
        ReferenceEntry("moment", term, explanation, chinese_translations.moments.get(term, ""))
        for term, explanation in FAULT_TRIGGER_DESCRIPTIONS.items()
    ]
    for name, description_by_enum_member, translations in (
        ("state", NODE_STATE_DESCRIPTIONS, chinese_translations.states),
        ("supervised state", SUPERVISOR_STATE_DESCRIPTIONS, chinese_translations.supervised_states),
        ("problem of SSH", SSH_PROBLEM_DESCRIPTIONS, chinese_translations.problems),
    ):
        for enum_member, explanation in description_by_enum_member.items():
            entries.append(
                ReferenceEntry(
                    name,
                    format_enum_member(enum_member),
                    explanation,
                    translations.get(format_enum_member(enum_member), ""),
                )
            )
    entries += [
        ReferenceEntry("argument", name, description, chinese_translations.arguments.get(name, ""))
        for name, description in ARGUMENT_DESCRIPTIONS.items()
    ]
    entries += [
        ReferenceEntry("time", example, "A duration; a bare number is seconds.") for example in times.DURATION_EXAMPLES
    ]
    return entries


def _describe_option(kind: Kind, option: Option) -> str:
    """Return a sentence that describes one option of a fault, including the option's default value in suites."""
    default = (
        _CLUSTER_DEFAULT_DESCRIPTIONS.get(option.of_cluster)
        or _MACHINE_DEFAULT_DESCRIPTIONS.get((kind.name, option.name))
        or option.default
    )
    return f" Option {option.name}: {option.meaning} (default: {default})."
