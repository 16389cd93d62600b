"""Restarts workers one at a time, so that the cluster's work continues."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError, SshError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes_by_name
from sage_cluster.on_node.protocol import RayNodeInfo
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.prepare import StartKind
from sage_cluster.steps.application_watch import WorkNotBackError
from sage_cluster.steps.losses import find_losses
from sage_cluster.steps.release_mixing import MixedReleasesError
from sage_cluster.steps.roll_guard import RollGuard
from sage_cluster.steps.roll_reversal import RollReversal
from sage_cluster.steps.worker_steps import WorkerSteps

RESTART_NOT_BEGUN_PHASE = "waiting"
"""The phase that is reported for a worker whose restart never began."""
WORKER_DOWN_ADVICE = "see to that first, then restart again, or add --no-check"
FAILED_START_PHASES = ("starting", "joining")


class _RequiredWorkerDownError(Exception):
    """The rolling restart cannot continue, because another worker is already down. The message names that worker."""


class RollingRestart:
    """Restarts workers so that at most one is down at a time."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._worker_steps = WorkerSteps(context)
        self._guard = RollGuard(context)

    def run(
        self,
        workers: Sequence[RayNode],
        required_worker_names: Collection[str],
        *,
        names_to_skip_if_down: Collection[str] = (),
        check: bool = True,
    ) -> tuple[NodeResult, ...]:
        """Drain, stop and start each worker in turn. The next one waits until it is ALIVE and the replicas are back.

        Workers that are already down are started first, or skipped if they are in ``names_to_skip_if_down``.

        ``required_worker_names`` lists the workers that must be up before another worker may be stopped. If one of them
        is down, the remaining workers are not restarted, and their results explain why.

        If a Serve application does not return, or a worker with a new release or new settings, the roll is undone.
        Without ``check``, it goes on if Serve does not say which applications it has. Applications that changed their
        release, failed or forbid the roll have a result too.
        """
        try:
            alive_names = {row["node_name"] for row in self._query_alive_nodes()[1]}
        except SageError as error:
            return tuple(
                NodeResult(node.name, False, RESTART_NOT_BEGUN_PHASE, error=str(error), error_kind=error.kind)
                for node in workers
            )
        skipped_names = set(names_to_skip_if_down) - alive_names
        selected = [node for node in workers if node.name not in skipped_names]
        results: dict[str, NodeResult] = {}
        reversal, reason, advice = RollReversal(self._context), "", ""
        try:
            for name, loss in find_losses(self._context, [node.name for node in selected], is_rolling=True).items():
                self._context.report(name, f"warning: {loss}")
            self._guard.begin([node.name for node in workers], check=check)
            self._restart_in_turn(selected, alive_names, set(required_worker_names) - skipped_names, results)
            others = self._guard.finish()
        except _RequiredWorkerDownError as error:
            reason, advice, others = str(error), WORKER_DOWN_ADVICE, []
            if failed_name := self._put_back_after_failed_start(reversal, results):
                reason, advice = f"{failed_name} did not return", ""
        except MixedReleasesError as error:
            reason, others = (
                f"{error.where} would mix releases",
                [NodeResult(error.where, False, "checking", error=str(error), error_kind=error.kind)],
            )
        except WorkNotBackError as error:
            outcome = self._put_back(reversal, results)
            failure = WorkNotBackError(f"{error.what}\n{outcome}", where=error.where, fix=error.fix)
            reason, others = (
                f"{error.where} did not return",
                [NodeResult(error.where, False, "starting", error=str(failure), error_kind=error.kind)],
            )
        except (NodeError, SshError) as error:
            reason, others = (
                "the roll was cut short",
                [NodeResult("work", False, "waiting", error=str(error), error_kind=error.kind)],
            )
        return (
            *(results.get(node.name) or make_skipped_result(node.name, reason, advice) for node in selected),
            *others,
        )

    def _restart_in_turn(
        self,
        workers: Sequence[RayNode],
        alive_names: Collection[str],
        required_worker_names: Collection[str],
        results: dict[str, NodeResult],
    ) -> None:
        """Add each worker's result to ``results``, in the order of their restarts."""
        has_added_workers = False
        for node in sorted(workers, key=lambda worker: worker.name in alive_names):
            # Without applications, look again only after a restart, during which one may have been deployed.
            if node.name in alive_names and (results or self._guard.may_have_replicas):
                self._guard.wait(has_added_workers=has_added_workers)
            has_added_workers = node.name not in alive_names
            results[node.name] = self._restart_worker(node, required_worker_names)
            if not results[node.name].success:
                raise _RequiredWorkerDownError(f"{node.name} is away")
        if self._guard.may_have_replicas:
            self._guard.wait(has_added_workers=has_added_workers)

    def _put_back_after_failed_start(self, reversal: RollReversal, results: dict[str, NodeResult]) -> str:
        """Undo the roll if a worker that it has changed did not start, or has died since. Return its name, or ""."""
        try:
            alive_names = {row["node_name"] for row in self._query_alive_nodes()[1]}
        except SageError:  # no worker can start without the head, whose repair brings them back
            return ""
        failures = {
            name: each
            for name, each in results.items()
            if each.phase in FAILED_START_PHASES or (each.success and name not in alive_names)
        }
        if failures:
            reversal.record_attempted_settings(failures)
        if not (down_names := reversal.select_changed(list(failures))):
            return ""
        outcome = self._put_back(reversal, results, down_names)
        for name in down_names:
            cause, now = failures[name].error or f"{name}: Ray ended there after its restart", results[name]
            error = "\n".join(dict.fromkeys(filter(None, (cause, now.error, outcome))))
            results[name] = replace(now, success=False, error=error, error_kind=failures[name].error_kind)
        return down_names[0]

    def _put_back(
        self, reversal: RollReversal, results: dict[str, NodeResult], down_names: Collection[str] = ()
    ) -> str:
        """Undo the roll's steps in reverse order, update the workers' results, and return a sentence on the outcome.

        The workers in ``down_names`` go first, so that no other is taken away beside them.
        """
        changed = sorted(reversal.select_changed(list(results)), key=lambda name: name in down_names)
        has_changes = bool(changed) or self._guard.has_moved_applications
        try:
            with reversal.former_settings():
                while changed:
                    (node,) = get_worker_nodes_by_name(self._context.config.load(), [changed.pop()])
                    restore_release = partial(reversal.restore_release, node.name, changed)
                    result = self._restart_worker(node, (), restore_release, is_down=node.name in down_names)
                    error = result.error or f"{node.name}: it has its former release and settings again"
                    kind = "consequence" if result.success else result.error_kind
                    results[node.name] = replace(
                        result, success=False, phase="putting back", error=error, error_kind=kind
                    )
                    if not result.success:
                        return f"the roll has stopped, and {node.name} could not be put back"
                    # While an update is pending, these workers were down, and have no replica.
                    if not self._guard.is_update_pending and set(changed).isdisjoint(down_names):
                        self._guard.wait_for_replicas()
            self._guard.put_back()
        except (NodeError, SshError) as error:
            return f"the roll has stopped, and putting it back has failed too: {error.where}: {error.what}"
        if not has_changes:
            return "the roll has stopped; it had changed no release and no setting"
        self._guard.finish()
        return "the roll has stopped and was put back; the former release and settings run"

    def _restart_worker(
        self,
        node: RayNode,
        required_worker_names: Collection[str],
        restore_release: Callable[[], None] | None = None,
        *,
        is_down: bool = False,
    ) -> NodeResult:
        """Restart a worker with the deployed release, or with the one that ``restore_release`` records.

        With ``is_down``, the remains of a failed start are killed instead of drained.
        """
        start_time = time.monotonic()
        stop_details: Mapping[str, Any] = {}
        try:
            head_address, alive_nodes = self._query_alive_nodes()
            alive_nodes_by_name = {ray_node_info["node_name"]: ray_node_info for ray_node_info in alive_nodes}
            ray_node_info = alive_nodes_by_name.get(node.name)
            if is_down:
                if not (stop_result := self._worker_steps.stop([node], force=True)[0]).success:
                    return stop_result
            elif ray_node_info:
                down_worker_names = [
                    name for name in required_worker_names if name != node.name and name not in alive_nodes_by_name
                ]
                if down_worker_names:
                    raise _RequiredWorkerDownError(f"{', '.join(down_worker_names)} is away")
                self._context.journal.record("away", node=node.name)
                drain_and_stop = partial(
                    self._worker_steps.drain_and_stop,
                    head_address=head_address,
                    node_id=ray_node_info["node_id"],
                )
                stop_result = run_on_nodes(
                    self._context, [node], drain_and_stop, running_phase="draining", success_phase="stopped"
                )[0]
                if not stop_result.success:
                    return stop_result
                stop_details = stop_result.details
            if restore_release:
                restore_release()
            result = self._worker_steps.start([node], kind=StartKind.RESUME if restore_release else StartKind.RESTART)[
                0
            ]
        except SageError as error:
            result = NodeResult(node.name, False, "restarting", error=str(error), error_kind=error.kind)
        elapsed_seconds = time.monotonic() - start_time
        if result.success:
            self._context.journal.record("back", node=node.name, seconds=round(elapsed_seconds, 3))
        details = {
            **result.details,
            "drained": stop_details.get("drained", False),
            "warnings": [*stop_details.get("warnings", ()), *result.details.get("warnings", ())],
        }
        return replace(result, elapsed=elapsed_seconds, details=details)

    def _query_alive_nodes(self) -> tuple[str, list[RayNodeInfo]]:
        """Return the head's address and the nodes that Ray reports as ALIVE. Raises NodeError or SshError."""
        head_probe, raylet = self._worker_steps.probe_running_head()
        if "nodes" not in head_probe:
            raise NodeError(
                f"Ray did not list its nodes: {head_probe.get('ray_problem', 'no GCS runs')}",
                where=get_head_node(self._context.config.load()).name,
                fix="check gcs_server.out: sage-cluster logs head",
            )
        return raylet["address"], [row for row in head_probe["nodes"] if row["state"] == "ALIVE"]


def make_skipped_result(node_name: str, reason: str, advice: str = WORKER_DOWN_ADVICE) -> NodeResult:
    """Return a failed result for a worker whose restart was skipped because of a problem elsewhere.

    ``reason`` describes that problem, for example "worker-2 is away".
    """
    error = f"{node_name}: not restarted, because {reason}" + (f"\n  -> {advice}" if advice else "")
    return NodeResult(node_name, False, RESTART_NOT_BEGUN_PHASE, error=error, error_kind="consequence")
