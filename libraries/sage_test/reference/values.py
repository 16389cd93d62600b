"""The vocabulary other than keywords: faults, targets, states, problems, arguments and times."""

from __future__ import annotations

import ast
from dataclasses import dataclass

from sage_cluster import NodeState
from sage_cluster.supervision.health import Health
from sage_lab.faults.catalogue import catalogue
from sage_test.reference.arguments import ARGUMENTS
from SageLibrary.application.job_promise import FINISH, SAME_OUTPUT
from SageLibrary.arguments import times
from SageLibrary.arguments.faults import ROLLING_RESTART
from SageLibrary.arguments.moment import LOG
from SageLibrary.arguments.target import ACTOR, LABEL, REPLICA_OF
from SageLibrary.arguments.vocabulary import plain, word_of
from SageLibrary.arguments.workload import Workload, names
from SageLibrary.chinese.words import words
from SageLibrary.keywords.connection import SshProblem
from SageLibrary.work.promise import ANSWER, LATENCY, REPLICAS, STALL, WORDS

TARGETS = {
    "the head": "The head.",
    "one worker": "The last worker of the lab.",
    "two workers": "The first two workers.",
    "all workers": "Every worker of the lab, without spares.",
    "every node": "The head and every worker.",
    "the busiest worker": "The worker on which most of Ray's processes work when the fault is injected.",
    "a node with a replica": "A worker with a replica of the Ray Serve application; the head if no worker has one.",
    REPLICA_OF: "The same for one deployment: 'a node with a replica of Prices'.",
    "a node with a gpu": "The first worker that offers a GPU; see `Declare Worker`.",
    LABEL: "The first worker with this label: 'a node with label zone=east'.",
    ACTOR: "The node where an actor of this class is when the fault is injected: 'the node of actor Counter'.",
}
PROMISES = {
    **{words: judge.__doc__ or "" for words, judge in WORDS.items()},
    ANSWER: "So many of all requests get an answer, whatever Ray may execute again: 'answer at least 99.9 %'.",
    STALL: "Nobody waits longer than the time that follows: 'stall at most 10 s'.",
    LATENCY: "A percentile of the latency, in which a failed request is the slowest: 'p99 at most 500 ms'.",
    REPLICAS: "A service has all replicas again in this time after the fault's end: 'replicas return within 60 s'.",
    SAME_OUTPUT: "A job's driver prints the same lines as without faults.",
    FINISH: "A job takes at most this long, the fault included: 'finish within 60 s'.",
}
MOMENTS = {
    "worker-1 is starting": "When the operation says so of this node; so with stopping, draining and others.",
    LOG: "When Ray writes this into a log, on any node: \"log says 'HandleDrainNode'\".",
}
STATES = {
    NodeState.RUNNING: "Its raylet runs and Ray calls it ALIVE.",
    NodeState.STOPPED: "It answers and has no process of this cluster.",
    NodeState.UNREACHABLE: "It does not answer, and Ray does not call it ALIVE.",
    NodeState.CUT_OFF: "It does not answer, though Ray calls it ALIVE.",
    NodeState.UNREGISTERED: "Its raylet runs, but Ray does not call it ALIVE.",
    NodeState.HUNG: "Its raylet, or the head's GCS, exists but does not answer.",
    NodeState.INCOMPLETE: "Processes are left, but the raylet, its sockets or the head's GCS are gone.",
}
SUPERVISED = {
    Health.RUNNING: "All is well.",
    Health.SUSPECT: "Something is wrong, but it may pass, or is only reported.",
    Health.LOST: "It does not work; it is repaired, or waited for while it cannot be reached.",
    Health.RECOVERING: "It is being repaired.",
    Health.QUARANTINED: "Repairs did not help: an operator has to look.",
}
PROBLEMS = {
    SshProblem.UNKNOWN_HOST: "The name does not resolve.",
    SshProblem.REFUSED: "The machine answers, but no SSH server listens.",
    SshProblem.NO_ANSWER: "Nothing answers: power, cable or firewall.",
    SshProblem.WRONG_KEY: "The key or the user is refused.",
    SshProblem.UNKNOWN_HOST_KEY: "The host's key is in no known hosts file.",
    SshProblem.CHANGED_HOST_KEY: "The host shows another key than the one on file.",
    SshProblem.COMMAND_TOO_SLOW: "The command ran beyond its deadline.",
    SshProblem.BROKEN: "The connection ended midway.",
}
NODES = {
    "head": "The head.",
    "worker-1": "The first worker; worker-2 and so on are the others.",
    "new-worker": "The spare: up and reachable, but not in the cluster.",
}


@dataclass(frozen=True)
class Value:
    """One word. ``kind`` is the set that it belongs to, ``chinese`` may be empty; keywords have ``arguments``."""

    kind: str
    word: str
    meaning: str
    chinese: str = ""
    arguments: tuple[str, ...] = ()


def values() -> list[Value]:
    chinese = words()
    found = []
    for kind in catalogue():
        options = "".join(f" {option.name}={option.default}: {option.meaning}." for option in kind.options)
        word = chinese.faults.get(plain(kind.name), "")
        found.append(Value(f"{kind.family.value} fault", kind.name, kind.does + options, word))
    restart = "The target's workers are drained and restarted one after another. Only for work, jobs and services."
    found.append(Value("operation as a fault", ROLLING_RESTART, restart, chinese.operations[ROLLING_RESTART]))
    found += [Value("target", word, meaning, chinese.targets.get(word, "")) for word, meaning in TARGETS.items()]
    found += [Value("node", word, meaning) for word, meaning in NODES.items()]
    for path in Workload.parse(", ".join(names())).programs:
        program = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))) or ""
        word = path.stem.replace("_", " ")
        found.append(Value("workload", word, program.partition("\n")[0], chinese.workloads.get(word, "")))
    found += [Value("promise", word, meaning, chinese.promises.get(word, "")) for word, meaning in PROMISES.items()]
    found += [Value("moment", word, meaning, chinese.moments.get(word, "")) for word, meaning in MOMENTS.items()]
    for name, members, translated in (
        ("state", STATES, chinese.states),
        ("supervised state", SUPERVISED, chinese.supervised_states),
        ("problem of SSH", PROBLEMS, chinese.problems),
    ):
        for member, meaning in members.items():
            found.append(Value(name, word_of(member), meaning, translated.get(word_of(member), "")))
    found += [Value("argument", name, said, chinese.arguments.get(name, "")) for name, said in ARGUMENTS.items()]
    found += [Value("time", example, "A length of time; a bare number is seconds.") for example in times.EXAMPLES]
    return found
