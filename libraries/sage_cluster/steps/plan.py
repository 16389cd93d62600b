"""Dry runs, which perform an operation's initial checks and report the planned steps for each node."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

from sage_cluster.context import ClusterContext
from sage_cluster.model import NodeResult, NodeState
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes, select_peer_hosts
from sage_cluster.on_node.protocol import StartPlan
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.prepare import Preparation, StartKind
from sage_cluster.steps.losses import add_losses_to_plan, describe_dropped_settings
from sage_cluster.steps.rolling_restart import make_skipped_result
from sage_cluster.steps.worker_steps import WorkerSteps

CHECKING_PHASE = "checking"
FUTURE_RAY_SESSION_NAME = "a new one"
"""A placeholder for the name of a future Ray session. It never matches the session of a running raylet."""


class DryRunPlanner:
    """Computes dry-run results, which have the same form as the results of the real operations.

    Each node's result has the planned actions in ``details["steps"]``, which is empty if there is nothing to do. If Ray
    would be started, ``details["command"]`` is the command that would start it.

    A method that needs the head raises NodeError or SshError if the head does not respond. The check before a restart
    passes a real ``preparation``, so that nodes have their code before they are stopped.
    """

    def __init__(self, context: ClusterContext, preparation: Preparation | None = None) -> None:
        self._preparation = preparation
        self._context = context
        self._nodes = context.nodes
        self._worker_steps = WorkerSteps(context)

    def plan_start(self, *, restart: bool = False) -> tuple[NodeResult, ...]:
        self._context.config.check_no_conflicts()
        config = self._get_preparation().config
        head, workers = get_head_node(config), get_worker_nodes(config)
        plans_by_node: dict[str, StartPlan] = {}
        (head_result,) = self._plan_starts(
            [head], StartRequest(fence=restart, peer_hosts=select_peer_hosts(config)), plans_by_node
        )
        if head_result.success and head.name not in plans_by_node:  # it has no Python yet to make a plan with
            return (head_result, *self._plan_starts(workers, None, plans_by_node))
        if (head_plan := plans_by_node.get(head.name)) is None:
            error = "it would not be started, because the head would not start"
            return (
                head_result,
                *(
                    NodeResult(
                        node.name, False, CHECKING_PHASE, error=f"{node.name}: {error}", error_kind="consequence"
                    )
                    for node in workers
                ),
            )
        if not head_plan["command"]:
            return (head_result, *self.plan_worker_start(workers))
        # A restart would end the present session's processes; any others belong to another cluster.
        raylet = self._nodes.probe(head, include_versions=False)["raylet"] if restart else None
        ray_session_name = raylet["session"] if raylet else FUTURE_RAY_SESSION_NAME
        request = StartRequest.from_head_plan(head_plan, fence=restart, session=ray_session_name)
        return (head_result, *self._plan_starts(workers, request, plans_by_node))

    def plan_reconcile(self) -> tuple[NodeResult, ...]:
        """Return the steps needed to start all configured nodes and to drain any nodes that are not configured."""
        unknown_nodes = self._worker_steps.find_unknown_nodes()
        drains = [NodeResult(node.name, True, "checked", details={"steps": ["drain it"]}) for node in unknown_nodes]
        return (*self.plan_start(), *add_losses_to_plan(self._context, drains))

    def plan_worker_start(self, workers: Sequence[RayNode], *, restart: bool = False) -> tuple[NodeResult, ...]:
        """Return the steps needed to start or restart the workers while the head keeps running."""
        return self._plan_starts(workers, self._worker_steps.build_join_request(fence=restart), {})

    def plan_add(self, workers: Sequence[RayNode], configured_names: Collection[str]) -> tuple[NodeResult, ...]:
        """Plan the addition of workers: deploy the project, start Ray, and add each worker to the configuration.

        ``configured_names`` lists the workers that are already in the configuration. They skip the last step.
        """
        project = self._context.config.load().deploy.content
        results = []
        for result in self.plan_worker_start(workers):
            deploy_steps = [f"deploy {project}"] if self._get_preparation().needs_first_build(result.name) else []
            config_steps = [] if result.name in configured_names else ["put it into the configuration"]
            steps = [*deploy_steps, *result.details.get("steps", ()), *config_steps]
            results.append(replace(result, details={**result.details, "steps": steps}))
        return tuple(results)

    def plan_rolling_restart(self, workers: Sequence[RayNode] | None = None) -> tuple[NodeResult, ...]:
        """Plan a rolling restart of the given workers, or of all workers by default.

        The plan checks that each worker could start again. A real restart is cancelled if any check fails. In that
        case, the plan reports the workers that passed as skipped.
        """
        results = self.plan_worker_start(
            get_worker_nodes(self._context.config.load()) if workers is None else workers, restart=True
        )
        failed_names_text = ", ".join(result.name for result in results if not result.success)
        skip_reason = f"{failed_names_text} would not start again"
        return tuple(
            make_skipped_result(result.name, skip_reason) if failed_names_text and result.success else result
            for result in results
        )

    def plan_stop(self) -> tuple[NodeResult, ...]:
        config = self._context.config.load()
        nodes = [*get_worker_nodes(config), get_head_node(config)]
        return self._plan_on_nodes(nodes, lambda node: {"steps": self._plan_node_stop(node)})

    def plan_remove(self, workers: Sequence[RayNode], configured_names: Collection[str]) -> tuple[NodeResult, ...]:
        """Plan the removal of workers. Those in ``configured_names`` would also be removed from the configuration."""

        def plan_node_removal(node: RayNode) -> Mapping[str, object]:
            status, head_address = self._worker_steps.check_removable(node, node.name in configured_names)
            steps = ["drain it"] if head_address else []
            if status.state is not NodeState.UNREACHABLE:
                steps += self._plan_node_stop(node)
            steps += ["take it out of the configuration"] if node.name in configured_names else []
            warnings = describe_dropped_settings(self._context.config, node.name)
            return {"steps": steps, "warnings": warnings} if warnings else {"steps": steps}

        return tuple(add_losses_to_plan(self._context, self._plan_on_nodes(workers, plan_node_removal)))

    def _plan_node_stop(self, node: RayNode) -> list[str]:
        plan = self._nodes.plan_stop(node)
        steps = _describe_stop_steps(plan["ends"])
        if directory := plan.get("keeps_job_files_in"):
            steps.append(f"keep any files that jobs wrote in {directory}")
        return steps

    def _get_preparation(self) -> Preparation:
        self._preparation = self._preparation or Preparation(self._context, dry_run=True)
        return self._preparation

    def _plan_starts(
        self, nodes: Sequence[RayNode], request: StartRequest | None, plans_by_node: dict[str, StartPlan]
    ) -> tuple[NodeResult, ...]:
        """Plan the start of the nodes, and store each node's plan in ``plans_by_node``.

        Without a request, only the nodes' preparation is planned.
        """
        preparation = self._get_preparation()
        is_restart = not request or request.fence or request.session == FUTURE_RAY_SESSION_NAME

        def plan_node(node: RayNode) -> Mapping[str, object]:
            prepared = preparation.prepare(node, StartKind.RESTART if is_restart else StartKind.START)
            if not (request and prepared.has_environment):
                return {"steps": [*prepared.steps, "check the node", "start Ray"]}
            plan = plans_by_node[node.name] = self._nodes.plan_start(prepared.node, request)
            steps = [*prepared.steps, *_describe_stop_steps(plan["ends"]), *(["start Ray"] if plan["command"] else [])]
            return {**plan, "steps": steps}

        return self._plan_on_nodes(nodes, plan_node)

    def _plan_on_nodes(
        self, nodes: Sequence[RayNode], plan_for_node: Callable[[RayNode], Mapping[str, object]]
    ) -> tuple[NodeResult, ...]:
        return run_on_nodes(self._context, nodes, plan_for_node, running_phase=CHECKING_PHASE, success_phase="checked")


def _describe_stop_steps(processes: Sequence[str]) -> list[str]:
    return [f"end {len(processes)} process{'es' if len(processes) > 1 else ''}"] if processes else []
