"""Steps that start, stop and remove workers. The caller takes the cluster's lock and edits the configuration file."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from sage_cli.waiting import Deadline
from sage_cluster.config.definition import SECTIONS_AFFECTING_WORKERS, WORKER_ENTRY_SECTION
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError, SshError
from sage_cluster.model import ErrorKind, NodeResult, NodeState, NodeStatus
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.fingerprint import uses_current_settings
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.nodes.status import (
    NodeTableIndex,
    UnknownNode,
    build_node_status,
    query_node_statuses,
    select_unknown_nodes,
    try_probe,
)
from sage_cluster.on_node.declared_work.serve_drain import announce_drain
from sage_cluster.on_node.protocol import (
    DrainSpec,
    HostedWork,
    ProbeResponse,
    RayletEndpoint,
    RayletIdentity,
    RayNodeInfo,
    RunningRaylet,
    StartResponse,
    StopResponse,
)
from sage_cluster.on_node.starting.ray_arguments import get_first_worker_port
from sage_cluster.parallel import run_on_nodes, start_with_retry
from sage_cluster.provisioning.prepare import Preparation, StartKind
from sage_cluster.steps.held_starts import PreparedWorkerStarts
from sage_cluster.steps.losses import describe_drain, query_hosted_work
from sage_cluster.steps.places import move_ended_nodes, record_starts, record_stops
from sage_cluster.waiting import wait_until

JOB_POLL_SECONDS = 2.0


class WorkerSteps:
    """Steps that run on many workers in parallel."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._nodes = context.nodes

    def start(
        self,
        nodes: Sequence[RayNode],
        *,
        kind: StartKind = StartKind.START,
        fence: bool = False,
        restart_disconnected: bool = False,
        prepared_starts: PreparedWorkerStarts | None = None,
    ) -> tuple[NodeResult, ...]:
        """Start the workers that have not joined the cluster, and wait until Ray reports them as ALIVE.

        If ``fence`` is true, existing raylets are killed first. If ``restart_disconnected`` is true, workers that are
        running but not connected to the head are restarted. Raises NodeError if the head is not running.
        """
        if not nodes:
            return ()
        self._context.config.check_no_conflicts()
        nodes = move_ended_nodes(self._context, nodes, fence=fence)
        config = self._context.config.load()
        head, request = get_head_node(config), self.build_join_request(fence=fence)
        self._nodes.download_token_if_missing(head)
        preparation = Preparation(self._context)
        attempted_worker_names: list[str] = []
        start_replies: dict[str, StartResponse] = {}

        def start_worker(node: RayNode) -> StartResponse:
            prepared = preparation.prepare_start(node, kind)
            attempted_worker_names.append(node.name)
            start_replies[node.name] = start_with_retry(
                self._context,
                node,
                lambda timeout_seconds: self._nodes.start(
                    prepared.node,
                    request,
                    timeout_seconds,
                    prepared_starts.pop_prepared_start(node) if prepared_starts else None,
                ),
            )
            return start_replies[node.name]

        max_parallel_starts = config.cluster.start_concurrency
        try:
            results = run_on_nodes(
                self._context,
                nodes,
                start_worker,
                running_phase="starting",
                success_phase="running",
                max_parallel=max_parallel_starts,
            )
        except KeyboardInterrupt:
            self._context.membership.mark_wanted(
                attempted_worker_names
            )  # these workers will finish starting, and would otherwise run unsupervised
            raise
        finally:
            record_starts(self._context, nodes, start_replies.copy())
        self._record_worker_settings(
            nodes,
            {
                worker.name
                for worker in nodes
                if worker.name in start_replies and uses_current_settings(worker, start_replies[worker.name])
            },
        )
        endpoints = [
            get_raylet_endpoint(node, start_replies[node.name]) for node in nodes if node.name in start_replies
        ]
        timeout = config.cluster.answer_timeout
        try:
            node_list_response = self._nodes.fetch_node_table(
                head, address=request.head_address, new_raylets=endpoints, timeout=timeout
            )
        except (NodeError, SshError) as error:
            problem = f"the head does not say whether it joined: {error}"
            return tuple(_mark_join_failed(result, problem, error.kind, head_answered=False) for result in results)
        # Ray would still schedule tasks on workers that the head cannot reach, and those tasks would hang.
        workers_unreachable_from_head = [
            worker
            for worker in nodes
            if (reply := start_replies.get(worker.name)) and reply["node_id"] in node_list_response["blocked"]
        ]
        self.stop(
            [node for node in workers_unreachable_from_head if not start_replies[node.name]["already_running"]],
            force=True,
        )
        ray_nodes_by_id = {row["node_id"]: row for row in node_list_response["nodes"]}
        results_by_name = {
            node_result.name: _verify_join(
                node_result, start_replies.get(node_result.name), ray_nodes_by_id, node_list_response["blocked"]
            )
            for node_result in results
        }
        disconnected_names = {
            name
            for name, start_reply in start_replies.items()
            if start_reply["already_running"] and not results_by_name[name].success
        }
        if restart_disconnected:
            results_by_name |= {
                node_result.name: node_result
                for node_result in self.start([node for node in nodes if node.name in disconnected_names], fence=True)
            }
        return tuple(results_by_name.values())

    def start_new(self, nodes: Sequence[RayNode]) -> tuple[NodeResult, ...]:
        """Start workers that are being added. If nothing is deployed yet, the configured project is built for them."""
        preparation, results = Preparation(self._context), {}
        if bare := [node for node in nodes if preparation.needs_first_build(node.name)]:
            from sage_cluster.provisioning.deploying import deploy_project  # noqa: PLC0415 - few starts build

            results = {each.name: each for each in deploy_project(self._context, preparation, bare) if not each.success}
        results |= {each.name: each for each in self.start([node for node in nodes if node.name not in results])}
        return tuple(results[node.name] for node in nodes)

    def _record_worker_settings(self, nodes: Sequence[RayNode], up_to_date_names: Collection[str]) -> None:
        """Record the workers' settings in the cluster's shared configuration.

        ``up_to_date_names`` lists the workers that now run with the current settings, and their entries are updated.
        Any other worker that already has an entry keeps it. A new worker is recorded even if it failed to start, so
        that the supervisor can repair it.
        """
        already_recorded_names = {
            key[1]
            for key, entry in self._context.config.compare().recorded_settings.items()
            if key[0] == WORKER_ENTRY_SECTION and entry.value
        }
        worker_keys_to_record = {
            (WORKER_ENTRY_SECTION, node.name)
            for node in nodes
            if node.name in up_to_date_names or node.name not in already_recorded_names
        }
        self._context.coordinator.record_applied_edits(
            lambda key: (
                key in worker_keys_to_record or (bool(up_to_date_names) and key[0] in SECTIONS_AFFECTING_WORKERS)
            )
        )

    def build_join_request(self, *, fence: bool) -> StartRequest:
        """Build the start request that makes a worker join the head. Raises NodeError if the head is not running."""
        head = get_head_node(self._context.config.load())
        head_probe, raylet = self.probe_running_head(versions=head.spec["version_check"])
        return StartRequest(
            fence=fence,
            session=raylet["session"],
            head_address=raylet["address"],
            # Before Ray 2.55, workers inherit the head's temp dir.
            head_raylet={**get_raylet_endpoint(head, raylet), "temp_dir": head_probe.get("temp_dir", "")},
            head_versions=head_probe.get("versions"),
            alive_nodes=[row for row in head_probe.get("nodes", []) if row["state"] == "ALIVE"],
        )

    def probe_running_head(self, *, versions: bool = False) -> tuple[ProbeResponse, RunningRaylet]:
        """Probe the head, and return the probe result and the head's raylet.

        Raises NodeError if the head is not running.
        """
        head = get_head_node(self._context.config.load())
        head_probe = self._nodes.probe(head, include_versions=versions)
        if head_probe["raylet"] is None:
            raise NodeError("the head does not run", where=head.name, fix="start it: sage-cluster head start")
        return head_probe, head_probe["raylet"]

    def stop(self, nodes: Sequence[RayNode], force: bool) -> tuple[NodeResult, ...]:
        grace_seconds = 0.0 if force else self._context.config.load().cluster.stop_timeout
        results = run_on_nodes(
            self._context,
            nodes,
            lambda node: self._nodes.stop(node, grace_seconds=grace_seconds),
            running_phase="stopping",
            success_phase="stopped",
        )
        stopped_names = {result.name for result in results if result.success}
        record_stops(self._context, [node for node in nodes if node.name in stopped_names])
        return results

    def _stop_gracefully(self, node: RayNode) -> StopResponse:
        self._context.report(node.name, "stopping")
        reply = self._nodes.stop(node, grace_seconds=self._context.config.load().cluster.stop_timeout)
        record_stops(self._context, [node])
        return reply

    def check_removable(self, node: RayNode, is_configured: bool) -> tuple[NodeStatus, str]:
        """Check that a worker can be removed, and return its status and the head's address.

        The head's address is needed to drain the worker, and is empty if no draining is necessary. Raises NodeError or
        SshError.
        """
        config = self._context.config.load()
        head_probe = try_probe(self._nodes, get_head_node(config))
        ray_node_table = [] if isinstance(head_probe, SageError) else head_probe.get("nodes", [])
        worker_probe = try_probe(self._nodes, node)
        status = build_node_status(node, worker_probe, NodeTableIndex(ray_node_table))
        if isinstance(worker_probe, SageError) and status.ray_state == "ALIVE":
            raise worker_probe
        if not is_configured and not status.processes:
            error_suffix = f", and does not answer: {worker_probe.what}" if isinstance(worker_probe, SageError) else ""
            raise NodeError(
                f"this worker is neither in the configuration nor in the cluster{error_suffix}",
                where=node.name,
                fix=f"the workers are: {', '.join(worker.name for worker in get_worker_nodes(config)) or 'none'}",
            )
        head_problem = head_probe.what if isinstance(head_probe, SageError) else head_probe.get("ray_problem")
        if head_problem and isinstance(worker_probe, SageError):
            raise worker_probe  # unknown whether Ray still uses the worker
        if head_problem and status.node_id:
            raise NodeError(
                f"it cannot be drained while the head does not answer: {head_problem}",
                where=node.name,
                fix=f"try again when it does, or end its work first: sage-cluster worker stop {node.name}",
                timed_out=head_probe.timed_out
                if isinstance(head_probe, SageError)
                else head_probe.get("ray_timed_out", False),
            )
        if status.ray_state == "ALIVE" and not isinstance(head_probe, SageError) and head_probe["raylet"]:
            return status, head_probe["raylet"]["address"]
        return status, ""

    def remove(self, node: RayNode, is_configured: bool) -> Mapping[str, object]:
        """Drain a worker, wait for its work to end, and stop it. Raises NodeError, SshError."""
        status, head_address = self.check_removable(node, is_configured)
        if status.state is NodeState.UNREACHABLE:
            return {"drained": False, "note": "the node does not answer and Ray does not call it ALIVE"}
        if head_address:
            return self.drain_and_stop(node, head_address, status.node_id)
        return {"drained": False, **self._stop_gracefully(node)}

    def drain_and_stop(self, node: RayNode, head_address: str, node_id: str) -> Mapping[str, object]:
        """Drain a running worker, wait for its tasks to finish, and stop it. Raises NodeError or SshError.

        The returned dict includes a warning if work ends with the worker.
        """
        work = query_hosted_work(self._context)["work"]  # the drain ends some of it
        self._begin_drain(node.name, node_id, head_address, work)
        is_drained, work = self._await_drain(node, work)
        warnings = describe_drain(self._context, node.name, work, is_drained=is_drained)
        details = {"drained": is_drained, **self._stop_gracefully(node)}
        return {**details, "warnings": warnings} if warnings else details

    def _await_drain(self, node: RayNode, work: list[HostedWork]) -> tuple[bool, list[HostedWork]]:
        """Return whether the raylet has exited in time, and ``work`` without the node's jobs that ended before it.

        Ray drains a node although a driver runs there, and then lists that job like one that has finished.
        """
        timeout = self._context.config.load().cluster.drain_timeout
        deadline, finished = Deadline(timeout), []
        for _ in range(int(timeout / JOB_POLL_SECONDS)):
            jobs = [each for each in work if (each["kind"], each["node"]) == ("job", node.name)]
            if not jobs or deadline.remaining_seconds() < JOB_POLL_SECONDS:
                break
            if self._nodes.wait_for_raylet_exit(node, JOB_POLL_SECONDS):
                return True, work
            work = [each for each in work if each not in finished]  # the raylet has outlived them
            answer = query_hosted_work(self._context)
            finished = [] if "problem" in answer else [job for job in jobs if job not in answer["work"]]
        return self._nodes.wait_for_raylet_exit(node, deadline.remaining_seconds()), work

    def _begin_drain(self, name: str, node_id: str, head_address: str, work: Sequence[HostedWork]) -> None:
        config = self._context.config.load()
        head, timeout = get_head_node(config), config.cluster.drain_timeout
        self._nodes.drain(head, address=head_address, node_id=node_id, timeout=timeout)
        if any((each["kind"], each["node"]) == ("replica", name) for each in work):
            spec: DrainSpec = {**head.spec, "env": {}, "address": head_address, "node_id": node_id, "timeout": timeout}
            try:
                self._nodes.call(head, announce_drain, spec, 2 * config.cluster.answer_timeout)
            except NodeError as error:  # a drain cannot be withdrawn, so the worker still has to stop
                self._context.operations.warn(name, f"Serve could not be told of its drain: {error.what}")

    def find_unknown_nodes(self) -> tuple[UnknownNode, ...]:
        """Return the nodes that are ALIVE in Ray but not in the configuration.

        The result is empty if the head is not running.
        """
        head, workers, ray_node_table = query_node_statuses(self._nodes, self._context.config.load())
        return select_unknown_nodes(ray_node_table, [head, *workers])

    def drain_unknown_node(self, node: UnknownNode) -> Mapping[str, object]:
        """Ask Ray to drain a worker that is not in the configuration, and wait until it leaves the cluster.

        The worker cannot be stopped over SSH, because its SSH address is unknown. Raises NodeError on timeout.
        """
        config = self._context.config.load()
        head, timeout = get_head_node(config), config.cluster.drain_timeout
        head_address = self.probe_running_head()[1]["address"]
        work = query_hosted_work(self._context)["work"]
        self._begin_drain(node.name, node.node_id, head_address, work)

        def has_left_cluster() -> bool:
            ray_node_table = self._nodes.fetch_node_table(head, address=head_address)["nodes"]
            return all(row["state"] != "ALIVE" for row in ray_node_table if row["node_id"] == node.node_id)

        if not wait_until(has_left_cluster, timeout, interval_seconds=1.0):
            raise NodeError(
                f"it was drained, but still has work after {timeout:g} s",
                where=node.name,
                fix="stop its jobs, stop Ray on that machine, or add it to the configuration",
                timed_out=True,
            )
        warnings = describe_drain(self._context, node.name, work, is_drained=True)
        return {"drained": True, "warnings": warnings} if warnings else {"drained": True}


def get_raylet_endpoint(node: RayNode, raylet: RayletIdentity) -> RayletEndpoint:
    """Return the address and ports at which other nodes reach this node's raylet and worker processes."""
    port = get_first_worker_port(node.spec["ray_args"])
    return {"node_id": raylet["node_id"], "address": raylet["address"], "ports": raylet["ports"], "worker_port": port}


def _verify_join(
    result: NodeResult,
    start_reply: StartResponse | None,
    ray_nodes_by_id: Mapping[str, RayNodeInfo],
    connection_errors: Mapping[str, str],
) -> NodeResult:
    """Check that a started worker has joined the cluster. Return ``result``, marked as failed if it has not.

    A worker has joined if the head can reach it and Ray reports it as ALIVE.
    """
    if start_reply is None:
        return result
    if problem := connection_errors.get(start_reply["node_id"]):
        return _mark_join_failed(result, problem)
    ray_node_info = ray_nodes_by_id.get(start_reply["node_id"])
    if ray_node_info and ray_node_info["state"] == "ALIVE":
        return result
    ray_state_description = (
        f"{ray_node_info['state']}: {ray_node_info['state_message']}" if ray_node_info else "nothing"
    )
    return _mark_join_failed(
        result,
        f"its raylet started, but Ray does not call it ALIVE; Ray says {ray_state_description}",
        "" if ray_node_info else "timeout",
    )


def _mark_join_failed(
    result: NodeResult, problem: str, kind: ErrorKind = "", *, head_answered: bool = True
) -> NodeResult:
    if not result.success:
        return result
    details = {**result.details, "head_answered": head_answered}
    return replace(
        result, success=False, phase="joining", error=f"{result.name}: {problem}", details=details, error_kind=kind
    )
