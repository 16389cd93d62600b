"""Starts Ray on the head node."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from sage_cluster.config.definition import SECTIONS_AFFECTING_HEAD, SECTIONS_AFFECTING_WORKERS
from sage_cluster.config.environment import ENVIRONMENT_KEYS
from sage_cluster.config.exposure import format_open_ports_warning
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, RayStartError
from sage_cluster.model import OperationResult
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.fingerprint import uses_current_settings
from sage_cluster.nodes.spec import RayNode, get_head_node, select_peer_hosts
from sage_cluster.on_node.protocol import DashboardStatus, HeadStartResponse
from sage_cluster.parallel import run_on_nodes, start_with_retry
from sage_cluster.provisioning.prepare import Preparation, StartKind
from sage_cluster.steps.places import move_ended_nodes, record_starts

StartupStageCallback = Callable[[str], None] | None


@dataclass(frozen=True)
class HeadStartResult:
    """The outcome of starting the head.

    ``is_running`` says whether Ray now runs on the head. ``is_newly_started`` says whether this operation started it.
    If only the dashboard is unresponsive, ``result`` has an error, but ``is_running`` is still true.
    """

    result: OperationResult
    is_running: bool
    is_newly_started: bool


def start_head(
    context: ClusterContext, request: StartRequest, on_stage: StartupStageCallback = None
) -> HeadStartResult:
    """Start the head unless it is already running. A NodeError or SshError is returned as a failed result.

    ``on_stage`` is called from another thread each time the head reaches a new startup stage.
    """
    context.config.check_no_conflicts()
    move_ended_nodes(context, [get_head_node(context.config.load())], fence=request.fence)
    config = context.config.load()
    kind = StartKind.RESTART if request.fence else StartKind.START
    if request.recover or request.keeps_release:
        kind = StartKind.RESUME
    request = replace(
        request, recover=request.recover and config.recovery.keep_workers, peer_hosts=select_peer_hosts(config)
    )
    is_newly_started, outcome = False, OperationResult("start head")

    def start_and_verify_head(head: RayNode) -> dict[str, object]:
        nonlocal is_newly_started, outcome
        prepared = Preparation(context).prepare_start(head, kind)
        context.nodes.download_token_if_missing(head)
        start_reply = _start_ray(context, prepared.node, request, on_stage)
        record_starts(context, [head], {head.name: start_reply})
        is_newly_started = not start_reply["already_running"]
        state = {row["node_id"]: row["state"] for row in start_reply["nodes"]}.get(start_reply["node_id"])
        if state != "ALIVE":
            raise NodeError(
                "the head started, but Ray does not call it ALIVE", where=head.name, timed_out=state is None
            )
        details = {key: value for key, value in start_reply.items() if key not in {"nodes", "dashboard"}}
        if start_reply.get("has_token") is False:
            details["warnings"] = [
                *start_reply.get("warnings", ()),
                format_open_ports_warning(config, context.config.path),
            ]
        if start_reply["dashboard"]:
            try:
                details["dashboard"] = check_dashboard(head, start_reply["dashboard"])["url"]
            except NodeError as error:
                details["problem"] = str(error)
                outcome = replace(outcome, error=str(error), error_kind=error.kind)
        if uses_current_settings(head, start_reply):
            applied_config_sections = (
                SECTIONS_AFFECTING_HEAD if config.workers else (*SECTIONS_AFFECTING_HEAD, *SECTIONS_AFFECTING_WORKERS)
            )
            context.coordinator.record_applied_edits(
                lambda key: key[0] in applied_config_sections and key not in ENVIRONMENT_KEYS
            )
        context.membership.mark_wanted([head.name])
        return details

    (result,) = run_on_nodes(
        context, [get_head_node(config)], start_and_verify_head, running_phase="starting", success_phase="running"
    )
    return HeadStartResult(replace(outcome, nodes=(result,)), result.success, is_newly_started)


def _start_ray(
    context: ClusterContext, head: RayNode, request: StartRequest, on_stage: StartupStageCallback
) -> HeadStartResponse:
    try:
        return start_with_retry(context, head, partial(context.nodes.start_head, head, request, on_stage=on_stage))
    except RayStartError as error:
        if not request.recover:
            raise
        # The dead GCS's tables may be the cause. A head without its workers is better than no head.
        context.journal.record("storage given up", node=head.name, error=str(error))
        return _start_ray(context, head, replace(request, recover=False), None)


def check_dashboard(head: RayNode, dashboard: DashboardStatus) -> DashboardStatus:
    """Raise NodeError if the dashboard's status shows a problem. Otherwise return the status unchanged."""
    if "problem" in dashboard:
        raise NodeError(
            f"the dashboard at {dashboard['url']} does not answer: {dashboard['problem']}",
            where=head.name,
            fix="check dashboard.log: sage-cluster logs head --log dashboard.log",
            timed_out=dashboard.get("timed_out", False),
        )
    return dashboard
