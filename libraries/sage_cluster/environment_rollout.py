"""Switches a cluster to a new Python and Ray environment.

The new environment is installed next to the old one, so that a failed switch can be rolled back.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from sage_cluster.config.environment import (
    ENVIRONMENT_KEYS,
    EnvironmentSelection,
    has_requested_versions,
)
from sage_cluster.context import ClusterContext
from sage_cluster.errors import DeploymentError, NodeError, RefusedError, SshError
from sage_cluster.model import NodeResult, OperationResult, combine_error_kinds
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.provisioning.environments.image import has_moved_tag
from sage_cluster.provisioning.environments.selection import (
    drop_unused_records,
    is_head_running,
    open_environment,
    resolve_requested_environment,
    save_selection,
)
from sage_cluster.provisioning.prepare import Preparation
from sage_cluster.steps.cluster_start import start_cluster
from sage_cluster.steps.cluster_stop import stop_for_restart
from sage_cluster.steps.plan import DryRunPlanner
from sage_cluster.steps.restart_check import prepare_restart


class EnvironmentRollout:
    """Installs and activates the configured Python and Ray versions during a cluster start or restart.

    The versions change only when a new Ray session begins. A failed installation on any node can cancel the change, and
    a failed start can roll it back. If ``check`` is false, only a failure on the head has these effects.
    """

    def __init__(self, context: ClusterContext, *, is_restart: bool = False, check: bool = True) -> None:
        self._context, self._is_restart, self._should_check = context, is_restart, check
        self._initial_selection = context.config.compare().environment_selection or EnvironmentSelection()
        self._is_managed = context.config.load().uses_managed_environment
        self._target = open_environment(context)
        self._was_head_running = False
        self._initial_hold = context.config.gather_hold_evidence().recorded_hold
        self._failures_by_node: dict[str, NodeResult] = {}

    def make_planner(self) -> DryRunPlanner:
        """Return a planner for the environment that a start would use. Raises NodeError or SshError."""
        self._choose_target_environment(dry_run=True)
        return DryRunPlanner(self._context, Preparation(self._context, self._target, dry_run=True))

    def stage(self) -> None:
        """Choose the environment. A new one is installed with the cluster's code, while Ray keeps running.

        Raises RefusedError.
        """
        if not self._is_managed:
            return
        try:
            self._choose_target_environment(dry_run=False)
            preparation = Preparation(self._context, self._target)
            if self._is_changing_environment or preparation.needs_first_build(preparation.config.head.host):
                self._install(preparation)
        except (DeploymentError, NodeError, SshError) as error:
            raise RefusedError(str(error)) from error

    def check_restart(self) -> None:
        """Check that the nodes could start in the staged environment. Raises RefusedError."""
        with self._context.config.assume_restarted():
            config = self._target.load_config()
            head, workers, check = get_head_node(config), get_worker_nodes(config), self._should_check
            prepare_restart(self._context, head, workers, "nothing was stopped", check=check, environment=self._target)

    def start(self, request: StartRequest, *, is_reconcile: bool = False) -> list[OperationResult]:
        """Start the cluster in the environment that `stage` chose, or else in the selected one.

        If the environment is new and the start fails, the cluster is restarted in the previous environment.
        """
        if not self._is_managed:
            return start_cluster(self._context, request, is_reconcile=is_reconcile)
        environment_selection = self._initial_selection
        if self._is_changing_environment:
            environment_in_use = (
                environment_selection.current if environment_selection.current or self._was_head_running else None
            )
            previous_environment = (
                environment_in_use if environment_selection.is_proven else environment_selection.previous
            )
            environment_selection = EnvironmentSelection(
                current=self._target.name,
                previous=None if previous_environment == self._target.name else previous_environment,
                is_proven=False,
            )
            save_selection(self._context, environment_selection)
        results = start_cluster(self._context, request, is_reconcile=is_reconcile)
        if (
            not environment_selection.is_proven
            and environment_selection.previous is not None
            and (rollback_reasons := self._find_rollback_reasons(results))
        ):
            return self._roll_back(environment_selection.previous, rollback_reasons, request, is_reconcile=is_reconcile)
        if results[0].success:
            if not environment_selection.is_proven:
                save_selection(self._context, environment_selection.model_copy(update={"is_proven": True}))
                drop_unused_records(self._context, environment_selection)
            if has_requested_versions(self._target.name, self._context.config.load()):
                self._context.coordinator.record_applied_edits(ENVIRONMENT_KEYS.__contains__)
            config = self._context.config.load()
            failed_names = {node.name for result in results for node in result.failed}
            nodes = [get_head_node(config), *get_worker_nodes(config)]
            self._target.activate_if_selected(node for node in nodes if node.name not in failed_names)
        return results

    @property
    def _is_changing_environment(self) -> bool:
        return self._target.name != self._initial_selection.current

    def _choose_target_environment(self, *, dry_run: bool) -> None:
        is_requested = has_requested_versions(self._target.name, self._context.config.load())
        if not is_requested or has_moved_tag(self._context, may_pull=not dry_run):
            self._was_head_running = is_head_running(self._context)
            if self._is_restart or not self._was_head_running:
                self._target = resolve_requested_environment(self._context, dry_run=dry_run)

    def _install(self, preparation: Preparation) -> None:
        from sage_cluster.provisioning.carry_over import carry_code_over  # noqa: PLC0415 - loads deployment code

        self._record_failures_or_abort(preparation.install_environment(preparation.releases.nodes).values())
        self._record_failures_or_abort(carry_code_over(self._context, preparation, is_required=self._should_check))

    def _record_failures_or_abort(self, results: Iterable[NodeResult]) -> None:
        self._failures_by_node |= {result.name: result for result in results if not result.success}
        if self._context.config.load().head.host in self._failures_by_node:
            outcome_text = "Ray was neither stopped nor started"
        elif self._failures_by_node and self._is_changing_environment and self._was_head_running and self._should_check:
            outcome_text = (
                "nothing was stopped; to go ahead without these workers, add --no-check (check=False in Python)"
            )
        else:
            return
        failure = OperationResult("prepare", tuple(self._failures_by_node.values()))
        raise NodeError(f"{failure.message}\n{outcome_text}", timed_out=failure.timed_out)

    def _find_rollback_reasons(self, results: Sequence[OperationResult]) -> Sequence[NodeResult | OperationResult]:
        relevant_results = results if self._should_check else results[:1]
        errors = [
            node for result in relevant_results for node in result.failed if node.name not in self._failures_by_node
        ]
        return errors or [result for result in relevant_results if result.error]

    def _roll_back(
        self,
        previous_environment: str,
        reasons: Sequence[NodeResult | OperationResult],
        request: StartRequest,
        *,
        is_reconcile: bool,
    ) -> list[OperationResult]:
        failed, restored = map(self._context.config.describe_environment, (self._target.name, previous_environment))
        self._context.report("cluster", f"returning to {restored}")
        self._context.journal.record("environment rolled back", failed=self._target.name, restored=previous_environment)
        stop_for_restart(self._context)
        if self._initial_hold:  # the previous Ray may be too old for a token
            self._context.coordinator.record_held_settings(self._initial_hold)
        save_selection(self._context, EnvironmentSelection(current=previous_environment))
        results = start_cluster(self._context, request, is_reconcile=is_reconcile)
        outcome_text = "runs again" if all(result.success for result in results) else "has problems too"
        rollback_error = NodeError(
            f"it did not come up with {failed}, and {outcome_text} with {restored}",
            where="cluster",
            fix="correct the cause and restart, or restore the image or cluster.python_version and cluster.ray_version",
        )
        message = "\n".join([*(reason.error for reason in reasons), str(rollback_error)])
        kind = combine_error_kinds(reason.error_kind for reason in reasons)
        return [*results, OperationResult("change environment", error=message, error_kind=kind)]
