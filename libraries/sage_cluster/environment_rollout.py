"""Switches a cluster to a new Python and Ray environment.

The new environment is installed next to the old one, so that a failed switch can be rolled back.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from sage_cluster.config.environment import (
    ENVIRONMENT_KEYS,
    EnvironmentSelection,
    describe_environment,
    has_requested_versions,
)
from sage_cluster.config.images import IMAGE_ENVIRONMENT_PREFIX
from sage_cluster.context import ClusterContext
from sage_cluster.deployment_manager import DeploymentManager
from sage_cluster.environment.deployed_code import DeployedCode
from sage_cluster.environment.images import has_moved_tag, prepare_image
from sage_cluster.environment.installer import Installer
from sage_cluster.environment.node import NodeEnvironment
from sage_cluster.errors import DeploymentError, NodeError
from sage_cluster.model import NodeResult, OperationResult
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.steps.parallel import run_on_nodes

ClusterAction = Callable[[], list[OperationResult]]


class EnvironmentRollout:
    """Installs and activates the configured Python and Ray versions during a cluster start or restart.

    The versions change only when a new Ray session begins. A failed installation on any node can cancel the change, and
    a failed start can roll it back. If ``check`` is false, only a failure on the head has these effects.
    """

    def __init__(self, context: ClusterContext, *, is_restart: bool = False, check: bool = True) -> None:
        self._context, self._is_restart, self._should_check = context, is_restart, check
        self.installer = Installer(context)
        self._initial_selection = self.installer.environment_selection
        self.target_environment = self._initial_selection.current
        self._was_head_running = False
        self._failures_by_node: dict[str, NodeResult] = {}

    def plan(
        self, plan_without_install: Callable[[], Sequence[NodeResult]], added_nodes: Sequence[RayNode] = ()
    ) -> list[NodeResult]:
        """Return the dry-run result for each node, including any installation of Python and Ray.

        ``plan_without_install`` is called to get the results for nodes that need no installation. Raises NodeError or
        SshError.
        """
        if not added_nodes:
            self._choose_target_environment(save_lockfile=False)

        def plan_installation(node: RayNode) -> Mapping[str, object]:
            if self.target_environment.startswith(IMAGE_ENVIRONMENT_PREFIX):
                prepare_image(self._context, node, may_pull=False)
                return {}
            needs_no_install = (
                not self.target_environment
                or NodeEnvironment(self._context, node, self.target_environment).query_installation_state().is_installed
            )
            return (
                {}
                if needs_no_install
                else {
                    "steps": [f"install {describe_environment(self.target_environment)}", "check the node", "start Ray"]
                }
            )

        results = run_on_nodes(
            self._context,
            added_nodes or self._nodes,
            plan_installation,
            running_phase="checking",
            success_phase="checked",
        )
        pending_or_failed_results = {result.name: result for result in results if result.details or not result.success}
        if self._head.name in pending_or_failed_results:
            return [
                pending_or_failed_results.get(result.name) or replace(result, details={"steps": ["start Ray"]})
                for result in results
            ]
        with self._context.config.use_environment(self.target_environment):
            return [pending_or_failed_results.get(result.name, result) for result in plan_without_install()]

    def install_and_deploy(self, *, may_change_versions: bool = True) -> None:
        """Install the environment and deploy the project on all nodes, without starting or stopping Ray.

        Raises NodeError or DeploymentError.
        """
        coordinator = self._context.coordinator
        coordinator.is_operation_refused = True  # stays set if any step below raises
        if may_change_versions:
            self._choose_target_environment()
        code = self._query_deployed_code([self._head]) if self._is_changing_environment else None
        if code and self._should_check:
            code.check_can_reach(
                NodeEnvironment(self._context, self._head, self.target_environment),
                self._head.name,
                "nothing was changed, and 'restart --no-check' would go on without it",
            )
        install_results = self.installer.install(self.target_environment, self._nodes)
        self._record_failures_or_abort(install_results)
        has_code_by_name = {result.name: result.details["has_release"] for result in install_results if result.success}
        replaces_code = code is not None and not code.is_source_missing
        node_names_to_deploy = [name for name, has_code in has_code_by_name.items() if replaces_code or not has_code]
        nodes_with_code = [node for node in self._nodes if has_code_by_name.get(node.name)]
        if node_names_to_deploy and (code := code or self._query_deployed_code(nodes_with_code)).is_deployable:
            with self._context.config.use_environment(self.target_environment):
                deploy_result = DeploymentManager(context=self._context).deploy(
                    names=node_names_to_deploy, project=code.project
                )
            if deploy_result.error:
                raise DeploymentError(deploy_result.error)
            self._record_failures_or_abort(deploy_result.nodes)
        coordinator.is_operation_refused = False

    def start(self, start_cluster: ClusterAction, stop_cluster: ClusterAction) -> list[OperationResult]:
        """Start the cluster in the environment that `install_and_deploy` installed.

        If the environment is new and the start fails, the cluster is restarted in the previous environment.
        """
        environment_selection = self._initial_selection
        if self._is_changing_environment:
            environment_in_use = (
                environment_selection.current if environment_selection.current or self._was_head_running else None
            )
            previous_environment = (
                environment_in_use if environment_selection.is_proven else environment_selection.previous
            )
            environment_selection = EnvironmentSelection(
                current=self.target_environment,
                previous=None if previous_environment == self.target_environment else previous_environment,
                is_proven=False,
            )
            self.installer.save_environment_selection(environment_selection)
        results = [self._merge_install_failures_into(result) for result in start_cluster()]
        if (
            not environment_selection.is_proven
            and environment_selection.previous is not None
            and (rollback_reasons := self._find_rollback_reasons(results))
        ):
            return self._roll_back(environment_selection.previous, rollback_reasons, start_cluster, stop_cluster)
        if results[0].success:
            if not environment_selection.is_proven:
                self.installer.save_environment_selection(environment_selection.model_copy(update={"is_proven": True}))
                self.installer.drop_unused_lockfiles()
            if has_requested_versions(self.target_environment, self._context.config.load()):
                self._context.coordinator.record_applied_edits(ENVIRONMENT_KEYS.__contains__)
            self.installer.activate_environment(node for node in self._nodes if node.name not in self._failures_by_node)
        return results

    @property
    def _is_changing_environment(self) -> bool:
        return self.target_environment != self._initial_selection.current

    @property
    def _head(self) -> RayNode:
        return get_head_node(self._context.config.load())

    @property
    def _nodes(self) -> list[RayNode]:
        config = self._context.config.load()
        if self.target_environment.startswith(IMAGE_ENVIRONMENT_PREFIX):
            config = self._context.config.load_for_environment(self.target_environment)
        return [get_head_node(config), *get_worker_nodes(config)]

    def _choose_target_environment(self, *, save_lockfile: bool = True) -> None:
        is_requested = has_requested_versions(self.target_environment, self._context.config.load())
        if not is_requested or has_moved_tag(self._context, may_pull=save_lockfile):
            self._was_head_running = self.installer.is_head_running()
            if self._is_restart or not self._was_head_running:
                self.target_environment = self.installer.resolve_requested_environment(save_lockfile=save_lockfile)

    def _query_deployed_code(self, nodes: Sequence[RayNode]) -> DeployedCode:
        return DeployedCode.query(self._context, nodes, self._initial_selection.current)

    def _record_failures_or_abort(self, results: Sequence[NodeResult]) -> None:
        self._failures_by_node |= {result.name: result for result in results if not result.success}
        if self._head.name in self._failures_by_node:
            outcome_text = "Ray was neither stopped nor started"
        elif self._failures_by_node and self._is_changing_environment and self._was_head_running and self._should_check:
            outcome_text = (
                "nothing was stopped; to go ahead without these workers, add --no-check (check=False in Python)"
            )
        else:
            return
        raise NodeError("\n".join([*(result.error for result in self._failures_by_node.values()), outcome_text]))

    def _merge_install_failures_into(self, result: OperationResult) -> OperationResult:
        return replace(result, nodes=tuple(self._failures_by_node.get(node.name, node) for node in result.nodes))

    def _find_rollback_reasons(self, results: Sequence[OperationResult]) -> list[str]:
        relevant_results = results if self._should_check else results[:1]
        errors = [
            node.error
            for result in relevant_results
            for node in result.failed
            if node.name not in self._failures_by_node
        ]
        return errors or [result.error for result in relevant_results if result.error]

    def _roll_back(
        self,
        previous_environment: str,
        reasons: Sequence[str],
        start_cluster: ClusterAction,
        stop_cluster: ClusterAction,
    ) -> list[OperationResult]:
        failed, restored = map(
            self._context.config.describe_environment, (self.target_environment, previous_environment)
        )
        self._context.report("cluster", f"returning to {restored}")
        self._context.journal.record(
            "environment rolled back", failed=self.target_environment, restored=previous_environment
        )
        stop_cluster()
        self.installer.save_environment_selection(EnvironmentSelection(current=previous_environment))
        results = start_cluster()
        outcome_text = "runs again" if all(result.success for result in results) else "has problems too"
        rollback_error = NodeError(
            f"it did not come up with {failed}, and {outcome_text} with {restored}",
            where="cluster",
            fix="correct the cause and restart, or restore the image or cluster.python_version and cluster.ray_version",
        )
        return [*results, OperationResult("change environment", error="\n".join([*reasons, str(rollback_error)]))]
