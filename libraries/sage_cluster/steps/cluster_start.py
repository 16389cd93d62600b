"""The steps that start a whole cluster, in their order."""

from __future__ import annotations

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import REPAIRS_PAUSED_KEY
from sage_cluster.model import OperationResult
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.steps.declared_work import DeclaredWork
from sage_cluster.steps.departure import clean_up_departed_workers, record_departures
from sage_cluster.steps.results import with_warnings
from sage_cluster.steps.start import HeadAndWorkersStarter
from sage_cluster.steps.supervisor import await_supervisor, launch_supervisor, update_supervisor_on_head


def start_cluster(context: ClusterContext, request: StartRequest, *, is_reconcile: bool) -> list[OperationResult]:
    """Start the head, the supervisor, the workers and the declared work. The caller must hold the cluster's lock.

    The first result is the head's. With ``is_reconcile``, earlier work is removed even if none is declared now.
    """
    context.supervisor_process.end_outdated()  # an older supervisor may not understand the state that this start writes
    starter = HeadAndWorkersStarter(context, _get_worker_names(context), request)
    with starter.starting_head():
        # A restart keeps the nodes marked as wanted, so the supervisor retries if the head fails to start.
        supervisor = launch_supervisor(context)
        starter.start_workers()
    head, workers_result = starter.finish()
    error = "the workers were not started, because the head did not start"
    results = [
        with_warnings(head.result, _collect_warnings(context)),
        workers_result or OperationResult("start workers", error=error, error_kind="consequence"),
    ]
    if head.is_running:
        record_departures(context)
        if not is_reconcile:  # that drains them first
            clean_up_departed_workers(context)
        results.append(DeclaredWork(context).start_workloads(remove_if_empty=is_reconcile or head.is_newly_started))
        results.append(update_supervisor_on_head(context))
    if supervisor:
        results.append(await_supervisor(context, supervisor))
    return results


def _get_worker_names(context: ClusterContext) -> set[str]:
    return set(context.config.load().names_by_place.values())


def _collect_warnings(context: ClusterContext) -> list[str]:
    coordinator = context.coordinator
    warnings = [f"other controllers may not see this one, as on {error}" for error in coordinator.lease_save_errors]
    if coordinator.intent.value(REPAIRS_PAUSED_KEY):
        warnings.append(f"{coordinator.intent.author(REPAIRS_PAUSED_KEY)} has paused repairs: sage-cluster resume")
    return [*warnings, *context.config.get_warnings()]
