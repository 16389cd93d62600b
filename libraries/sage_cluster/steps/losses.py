"""Names the work that ends with a node, and that Ray does not bring back by itself."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from sage_cluster.config.definition import dump_workers_by_name
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.errors import NodeError, SshError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.answers import NoPythonError
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.nodes.status import try_probe
from sage_cluster.on_node.protocol import HostedWork, HostedWorkList, SpecWithTimeout
from sage_cluster.on_node.ray_api.hosted_work import list_hosted_work

MAX_NAMED = 10
SHOWN_SETTINGS = ("labels", "resources", "num_cpus", "num_gpus", "object_store_memory", "group", "user", "env")


def query_hosted_work(context: ClusterContext) -> HostedWorkList:
    """Return the work on all nodes. This never raises and waits only briefly, because a stop must go ahead."""
    config, coordinator = context.config.load(), context.coordinator
    head, timeout = get_head_node(config), config.cluster.answer_timeout / 10
    if coordinator.responding_witness_names and not coordinator.does_witness_respond(head.name):
        return {"work": [], "problem": "the head does not answer"}
    spec: SpecWithTimeout = {**head.spec, "env": {}, "timeout": timeout}
    try:
        return context.nodes.call(head, list_hosted_work, spec, 4 * timeout)
    except NoPythonError:  # then Ray cannot run there either
        return {"work": []}
    except (NodeError, SshError) as error:
        return {"work": [], "problem": error.what}


def describe_losses(work: Sequence[HostedWork], node: str, stopped_nodes: Collection[str]) -> str:
    """Return the jobs, last replicas and actors without restarts that end on one of the stopped nodes, or ""."""
    surviving = {each["name"] for each in work if each["kind"] == "replica" and each["node"] not in stopped_nodes}
    counts = Counter(
        (each["kind"], each["name"])
        for each in work
        if each["node"] == node
        and (each["kind"] in ("job", "actor") or (each["kind"] == "replica" and each["name"] not in surviving))
    )
    order = ("job", "replica", "actor")
    names = [
        _describe(kind, name, counts[kind, name])
        for kind, name in sorted(counts, key=lambda key: (order.index(key[0]), key))
    ]
    return ", ".join(names[:MAX_NAMED]) + (f" and {len(names) - MAX_NAMED} more" if names[MAX_NAMED:] else "")


def find_losses(context: ClusterContext, nodes: Collection[str], *, is_rolling: bool = False) -> dict[str, str]:
    """Return a sentence for each of these nodes whose stop ends work. The head takes all nodes' work with it."""
    if not nodes:
        return {}
    answer, head = query_hosted_work(context), context.config.load().head.host
    if problem := answer.get("problem"):
        return {next(iter(nodes)): f"it is unknown which work this ends: {problem}"}
    work = answer["work"]
    if head in nodes:
        work = [each if each["node"] in nodes else {**each, "node": head} for each in work]
    losses = {node: describe_losses(work, node, [node] if is_rolling else nodes) for node in nodes}
    return {node: f"its stop ends {text}" for node, text in losses.items() if text}


def find_final_losses(context: ClusterContext, nodes: Collection[str]) -> dict[str, str]:
    """Return the jobs and the actors without restarts on each of these workers, which nothing would bring back.

    Raises NodeError or SshError if the head cannot be asked. No worker can be drained then.
    """
    head = get_head_node(context.config.load())
    spec: SpecWithTimeout = {**head.spec, "env": {}, "timeout": head.spec["answer_timeout"]}
    answer = context.nodes.call(head, list_hosted_work, spec, 4 * spec["timeout"])
    if problem := answer.get("problem"):
        workers = (node for node in get_worker_nodes(context.config.load()) if node.name in nodes)
        probes = ((node.name, try_probe(context.nodes, node)) for node in workers)
        running = next((name for name, probe in probes if isinstance(probe, dict) and probe["raylet"]), None)
        return {running: f"unknown work ({problem})"} if running else {}
    work = [each for each in answer["work"] if each["kind"] != "replica"]
    return {node: losses for node in nodes if (losses := describe_losses(work, node, nodes))}


def warn_of_losses(context: ClusterContext, nodes: Collection[str]) -> None:
    """Add what the stop of these nodes ends to the running operation's result. A repair asks nothing."""
    if not context.coordinator.is_repairing:
        for node, warning in find_losses(context, nodes).items():
            context.operations.warn(node, warning)


def describe_drain(context: ClusterContext, node: str, before: Sequence[HostedWork], *, is_drained: bool) -> list[str]:
    """Return the warnings about a node that is about to be stopped after its drain. ``before`` is the earlier work.

    Serve normally ends its replicas before the drain's deadline, and its proxy keeps the node in use until then.
    """
    own = [each for each in before if each["node"] == node]
    ended_kinds = ("replica", "job") if is_drained else ("replica",)
    ended = [each for each in own if each["kind"] in ended_kinds]
    if is_drained and not ended:
        return []
    answer = query_hosted_work(context)
    is_known = "problem" not in answer
    work = (
        [each for each in answer["work"] if each["node"] != node or each["kind"] not in ended_kinds]
        if is_known
        else before
    )
    losses = describe_losses([*work, *ended] if is_known else work, node, [node])
    if is_drained:
        return [f"its stop ends {losses}"] if losses else []
    if serving := sorted(
        {each["name"] for each in answer["work"] if (each["kind"], each["node"]) == ("replica", node)}
    ):
        requests = f"the requests that its replicas of {', '.join(serving[:MAX_NAMED])} are serving"
        losses = f"{losses}, and {requests}" if losses else requests
    kinds = {each["kind"] for each in (*own, *work) if each["node"] == node}
    if is_known and not losses and kinds and kinds <= {"replica", "ray"}:
        return []
    in_use = f"still in use after {context.config.load().cluster.drain_timeout:g} s"
    lost = f"its stop ends {losses}" if losses else "its remaining tasks, actors and objects were lost"
    restarting = sorted({each["name"] for each in work if (each["kind"], each["node"]) == ("restartable", node)})
    if restarting and not losses:
        names = ", ".join(restarting[:MAX_NAMED])
        lost = f"Ray restarts its actors ({names}) elsewhere, and any remaining tasks and objects were lost"
    return [f"{in_use}, so {lost}; raise cluster.drain_timeout if tasks need longer"]


def add_losses_to_plan(
    context: ClusterContext, plan: Iterable[NodeResult], *, is_rolling: bool = False
) -> list[NodeResult]:
    """Return the results of a dry run that would stop their nodes, with a warning wherever that ends work."""
    results = list(plan)
    stopped = [each.name for each in results if each.success]
    losses = find_losses(context, stopped, is_rolling=is_rolling)
    return [
        replace(each, details={**each.details, "warnings": [*each.details.get("warnings", ()), losses[each.name]]})
        if each.name in losses
        else each
        for each in results
    ]


def describe_dropped_settings(config: SharedConfig, name: str) -> list[str]:
    """Return a warning with the settings that a worker loses by its removal, without values that may be secret."""
    entry = dump_workers_by_name(config.load()).get(name, {})
    shown = {key: sorted(value) if key == "env" else value for key, value in entry.items() if key in SHOWN_SETTINGS}
    settings = [
        f"{key}: {json.dumps(shown[key], default=str)}" if key in shown else key
        for key in entry
        if key not in ("host", "port", "name")
    ]
    advice = "'worker stop --drain' keeps them"
    return [f"its removal drops its own settings ({'; '.join(settings)}); {advice}"] if settings else []


def _describe(kind: str, name: str, count: int) -> str:
    if kind == "job":
        return f"the job {name}"
    if kind == "replica":
        return f"the last {'replica' if count == 1 else 'replicas'} of {name}"
    return f"the actor {name} without restarts" if count == 1 else f"{count} actors {name} without restarts"
