"""The cluster as a whole: the head and all workers, in the right order, as one operation."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from sage_cli.deprecation import former_arguments, formerly_positional
from sage_cluster import compat
from sage_cluster.config.schema import parse_workers
from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError, SshError
from sage_cluster.head_manager import HeadManager
from sage_cluster.model import ClusterStatus, NodeResult, OperationResult
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.plan import Plans
from sage_cluster.nodes.status import query_all, unknown_nodes
from sage_cluster.on_node.ports import with_port
from sage_cluster.operations.operations import REPAIR
from sage_cluster.operations.progress import Report, log_progress
from sage_cluster.options import check_options
from sage_cluster.state.holder import describe, is_here
from sage_cluster.supervision.incidents import JOURNAL_EVENTS, last_incidents
from sage_cluster.supervision.process import SupervisorProcess
from sage_cluster.worker_manager import WorkerManager

if TYPE_CHECKING:
    from sage_cluster.deployment_manager import DeploymentManager


@former_arguments(compat.cluster_arguments)
class ClusterManager:
    """Manages the cluster of one configuration file.

    Results are values: what fails on a node does not raise, it is in that node's result. What concerns the whole
    raises: ConfigError, ClusterBusyError. Numbers named ``wait`` are seconds to wait for another operation to end.
    With ``dry_run`` nothing is changed, and the results say what would be done, see `Plans`.
    """

    def __init__(
        self,
        config_manager: ConfigManager | None = None,
        *,
        report: Report = log_progress,
        context: ClusterContext | None = None,
    ) -> None:
        self._context = context or ClusterContext.of(config_manager, report)
        self.config = self._context.config
        self.operations = self._context.operations
        self.supervision = SupervisorProcess(self.config.path)
        self.head = HeadManager(context=self._context)
        self.workers = WorkerManager(context=self._context)
        self._plans = Plans(self._context)

    @cached_property
    def deployment(self) -> DeploymentManager:
        """Deploys projects to the nodes."""
        from sage_cluster.deployment_manager import DeploymentManager  # noqa: PLC0415 - few commands deploy

        return DeploymentManager(context=self._context)

    @formerly_positional("wait")
    def start_cluster(self, *, wait: float = 0.0, dry_run: bool = False) -> OperationResult:
        """Start what does not run yet: the head, then all workers at once, and the supervisor (see ``recovery``).

        Returns when Ray calls every node ALIVE; a worker that fails does not delay the others.
        """
        check_options(wait=wait, dry_run=dry_run)
        if dry_run:
            return self._planned("start cluster", self._plans.start)
        return self._operate("start cluster", wait, self._start)

    @formerly_positional("force", "wait")
    def stop_cluster(self, *, force: bool = False, wait: float = 0.0, dry_run: bool = False) -> OperationResult:
        """Stop all workers at once, then the head, and verify that no process is left.

        A node that cannot be reached is a failure that names it. ``force`` sends SIGKILL at once.
        The supervisor ends first, even in the middle of a repair: the operator takes precedence.
        """
        check_options(force=force, wait=wait, dry_run=dry_run)
        if dry_run:
            return self._planned("stop cluster", self._plans.stop)
        holder = self.operations.current()
        if holder is not None and holder["operation"].startswith(REPAIR):  # one that hangs would not give way
            _tried("end the supervisor", self.supervision.end)
        return self._operate("stop cluster", wait, lambda: self._stop(force))

    @formerly_positional("wait")
    def restart_cluster(self, *, wait: float = 0.0, rolling: bool = False, dry_run: bool = False) -> OperationResult:
        """Stop everything, then start everything: a new Ray session with the same members.

        Unless the head could start again, nothing is stopped; if it cannot be stopped, nothing is started.
        ``rolling``: the head and its session stay, the workers are drained and restarted one after another, at most one
        being away at a time, so that jobs go on.
        """
        check_options(rolling=rolling, wait=wait, dry_run=dry_run)
        if dry_run:
            roll = self._plans.roll
            return self._planned("restart cluster", roll if rolling else lambda: self._plans.start(restart=True))
        if rolling:
            return self.supervised(self.workers.restart_workers(wait=wait, rolling=True))

        def restart() -> list[OperationResult]:
            self.head.check_restart()
            wanted = self._context.membership.wanted()
            stopped = self._stop(force=False)
            self._context.membership.want(wanted)  # what does not start again is left to the supervisor
            return self._start() if stopped[-1].success else [*stopped, self._supervise()]

        return self._operate("restart cluster", wait, restart)

    def reconcile_cluster(self, *, wait: float = 0.0, dry_run: bool = False) -> OperationResult:
        """Make the cluster match its configuration: start what does not run, drain what it does not name.

        What runs keeps the settings that it was started with; a rolling restart gives workers those of the file.
        """
        check_options(wait=wait, dry_run=dry_run)
        if dry_run:
            return self._planned("reconcile cluster", self._plans.reconcile)

        def reconcile() -> list[OperationResult]:
            started = self._start()
            return [*started, self.workers.drain_unknown()] if _on_any(started[0]) else started

        return self._operate("reconcile cluster", wait, reconcile)

    def status_cluster(self) -> ClusterStatus:
        """Query every node at once, and Ray on the head; takes no lock and changes nothing."""
        began = time.monotonic()
        head, workers, rows = query_all(RayNodes(self._context.pool), self.config.load())
        return ClusterStatus(
            head=head,
            workers=workers,
            unknown_nodes=tuple(node.name for node in unknown_nodes(rows, [head, *workers])),
            problem=head.problem,
            supervisor=self.supervision.states(),
            incidents=last_incidents(self._context.journal.last(JOURNAL_EVENTS)),
            warnings=self._warnings(),
            elapsed=time.monotonic() - began,
        )

    @formerly_positional("wait")
    def deploy_cluster(self, *, wait: float = 0.0) -> OperationResult:
        """Deploy the configured project (``deploy.project``) to the head and all workers at once."""
        return self.deployment.deploy(wait=wait)

    @formerly_positional("wait")
    def scale_cluster(self, action: str, address: str, *, wait: float = 0.0, dry_run: bool = False) -> OperationResult:
        """Add or remove the worker "host:port" while the cluster runs. ``action``: "add" or "remove".

        Several are given as "host:port,host:port": they come or go at once, and each has its own result.
        An added worker gets the configured project first; a removed one is drained first. The configuration changes
        only when the node joined or left. Raises ValueError for another action.
        """
        actions = {"add": self._add_worker, "remove": self.workers.remove_worker}
        if action not in actions:
            raise ValueError(f"scale_cluster: action was {action!r}, should be 'add' or 'remove'")
        check_options(wait=wait, dry_run=dry_run)
        if dry_run:
            plan = {"add": self.workers.plan_to_add, "remove": self.workers.plan_to_remove}[action]
            return self._planned(f"{action} workers", lambda: plan(address))
        result = actions[action](address, wait=wait)
        return self.supervised(result) if self.supervision.died() else result

    def supervised(self, result: OperationResult) -> OperationResult:
        """Begin the supervisor if it is missing and wanted (see ``recovery``), unless all nodes of the result failed.

        For the parts, which begin none: ``cluster.supervised(cluster.head.start())``. Returns the result given, with
        the supervisor's error where it did not begin.
        """
        if not _on_any(result):
            return result
        return replace(result, error="\n".join(filter(None, (result.error, self._supervise().error))))

    def cluster_info(self) -> dict[str, Any]:
        """Where things are: configuration file, head, GCS and dashboard addresses, session, versions, workers.

        Where the dashboard does not answer, ``problem`` says so in its place.
        """
        config = self.config.load()
        status = self.status_cluster()
        info: dict[str, Any] = {
            "config": str(self.config.path),
            "journal": str(self._context.journal.path),
            "head": status.head.name,
            "head_running": status.head_running,
            "session": status.head.session,
            "gcs_address": with_port(status.head.address or config.head.host, config.head.head_port),
            "workers": [worker.name for worker in status.workers],
            "active_workers": status.active_workers,
        }
        if status.head_running and config.head.dashboard:
            try:
                dashboard = self.head.dashboard()
                info |= {"dashboard": dashboard["url"], "ray_version": dashboard["ray_version"]}
            except (NodeError, SshError) as error:
                info["problem"] = str(error)
        return info

    def close(self) -> None:
        """Close the connections to the nodes. The cluster runs on."""
        self._context.close()

    def _planned(self, operation: str, plan: Callable[[], tuple[NodeResult, ...]]) -> OperationResult:
        """Read-only: takes no lock and writes no journal."""
        began = time.monotonic()
        nodes: tuple[NodeResult, ...] = ()
        error = ""
        try:
            nodes = plan()
        except (NodeError, SshError) as problem:
            error = str(problem)
        return OperationResult(operation, nodes, time.monotonic() - began, error, dry_run=True)

    def _operate(self, operation: str, wait: float, work: Callable[[], list[OperationResult]]) -> OperationResult:
        self.config.load()  # a wrong configuration is reported at once, not after the wait
        return self.operations.run(operation, work, wait=wait)

    def _warnings(self) -> tuple[str, ...]:
        """What is wrong with the managing itself. Nothing while an operation runs."""
        holder = self.operations.current()
        if holder and is_here(holder):
            return ()
        warnings = []
        if holder:
            warnings.append(f"{describe(holder)} counts as running, as far as can be seen from here")
        interrupted = self.operations.interrupted()
        if interrupted:
            by = f"'{interrupted['operation']}' of process {interrupted['pid']}, begun {interrupted['since']}"
            warnings.append(f"{by}, did not end: start or stop again")
        wanted = self._wants_supervisor()
        if wanted and not self.supervision.is_running():
            died = self.supervision.died()
            killed = f" (process {died} was killed)" if died else ""
            warnings.append(f"no supervisor, though recovery is on{killed}: sage-cluster start begins one")
        elif wanted and self.supervision.is_outdated():
            warnings.append("the supervisor is of an earlier release: sage-cluster start replaces it; Ray runs on")
        return tuple(warnings)

    def _add_worker(self, address: str, *, wait: float = 0.0) -> OperationResult:
        if not self.config.load().deploy.content:
            return self.workers.add_worker(address, wait=wait)
        workers = parse_workers(address)

        def work() -> list[NodeResult | OperationResult]:
            deployed = self.deployment.deploy_to(workers)
            ready = [part for part, node in zip(address.split(","), deployed.nodes, strict=False) if node.success]
            if deployed.error or not ready:
                return [deployed]
            return [*deployed.failed, self.workers.add_worker(",".join(ready))]

        return self.operations.run(f"add worker {address}", work, wait=wait)

    def _start(self) -> list[OperationResult]:
        self.supervision.end_outdated()  # it may not understand what this start records
        head = self.head.start()
        # A restart leaves its nodes wanted: where the head does not start, the supervisor tries on.
        supervised = self._wants_supervisor()
        supervisor = self.supervision.begin() if supervised else None
        error = "the workers were not started, because the head did not start"
        workers = self.workers.start_workers() if _on_any(head) else OperationResult("start workers", error=error)
        parts = [head, workers]
        if supervised:
            parts.append(_tried("supervise", lambda: self.supervision.await_running(supervisor)))
        return parts

    def _wants_supervisor(self) -> bool:
        """Whether nodes are to run, and to be repaired."""
        return bool(self._context.membership.wanted()) and self.config.load().recovery.enabled

    def _supervise(self) -> OperationResult:
        if not self._wants_supervisor():
            return OperationResult("supervise")
        process = self.supervision.begin()
        return _tried("supervise", lambda: self.supervision.await_running(process))

    def _stop(self, force: bool) -> list[OperationResult]:
        """Stop everything; a supervisor that cannot be ended is reported, and finds no wanted node to restart."""
        supervisor = _tried("end the supervisor", self.supervision.end)
        self._context.membership.unwant_all()
        return [supervisor, self.workers.stop_workers(force), self.head.stop(force=force)]


def _on_any(result: OperationResult) -> bool:
    """Whether it succeeded on a node: the head runs also where its dashboard does not answer."""
    return any(node.success for node in result.nodes)


def _tried(operation: str, work: Callable[[], object]) -> OperationResult:
    try:
        work()
    except SageError as error:
        return OperationResult(operation, error=str(error))
    return OperationResult(operation)
