"""Implements `head move`, which makes another machine the head.

The move ends the Ray session. The configured jobs and applications are then restored on the new head.
"""

from __future__ import annotations

from contextlib import suppress

from sage_cluster.config.definition import WORKER_ENTRY_SECTION, SettingKey, apply_overrides
from sage_cluster.config.schema import Config
from sage_cluster.config.workers import Worker
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import (
    FORMER_HEAD_KEY_PREFIX,
    REPAIRS_PAUSED_KEY,
    SUPERVISOR_CONFIG_DIGEST_KEY,
    WORK_DIGEST_KEY,
    Intent,
)
from sage_cluster.coordination.unfinished import list_unfinished_operations
from sage_cluster.coordination.witnesses import get_witnesses, is_majority, merge_record_entries
from sage_cluster.environment_rollout import EnvironmentRollout
from sage_cluster.errors import NodeError, SshError
from sage_cluster.model import OperationResult
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.spec import RayNode, copy_node_for_new_cluster, get_head_node, get_worker_nodes
from sage_cluster.on_node.cluster_record.intent import FINISHED_JOB_KEY_PREFIX, NEW_HEAD_HOST_KEY
from sage_cluster.operation import Kind
from sage_cluster.provisioning.prepare import Preparation, StartKind
from sage_cluster.provisioning.releases import ReleaseTracker
from sage_cluster.steps.departure import remove_secrets
from sage_cluster.steps.losses import warn_of_losses
from sage_cluster.steps.restart_check import prepare_restart
from sage_cluster.steps.results import with_warnings
from sage_cluster.steps.supervisor import start_supervisor, stop_non_systemd_supervisor
from sage_cluster.steps.worker_steps import WorkerSteps

CHECK_STATUS_ADVICE = "see 'sage-cluster status', then try again"


class HeadMove:
    """Makes another machine the head. The caller must hold the cluster-wide lease.

    There are five steps: record the move in the cluster's shared state, stop the cluster, copy the shared state to the
    new head, update the configuration file, and start the cluster. The move is listed as unfinished until the new head
    has started. If the move is interrupted after any step, any operator can resume it.
    """

    def __init__(self, context: ClusterContext, target: Worker) -> None:
        self.warnings: list[str] = []
        self._context = context
        self._target = target
        self._coordinator = context.coordinator
        self._nodes = context.nodes
        self._config = context.config.load()
        self._old_head = get_head_node(self._config)
        self._new_head_settings: dict[str, object] = {
            "host": target.host,
            **({"user": target.user} if target.user else {}),
        }
        if target.port != self._old_head.target.port:
            self._new_head_settings["ssh_port"] = target.port
        if self._config.head.dashboard_host == self._old_head.name:
            self._new_head_settings["dashboard_host"] = target.host
        self._new_config = self._build_new_config()
        self._former_head_key = f"{FORMER_HEAD_KEY_PREFIX}{self._old_head.name}"
        self._is_old_head_stopped = False

    def run(self, *, check: bool) -> list[OperationResult]:
        """Take the steps that remain. With ``check``, first verify that Ray could start with the new head."""
        context = self._context
        if self._target.host == context.config.load().head.host:
            self._coordinator.check_head_not_moved()
            return self._start_cluster()
        context.membership.check_can_record_starts()
        if is_new_move := not self.is_recorded_in_shared_state:
            self.record_in_shared_state(check=check)
        stop_results = []
        if is_new_move or self.is_state_transfer_pending():
            stop_results.append(stop_non_systemd_supervisor(context))
            warn_of_losses(context, [context.config.load().head.host])
            self.stop_old_cluster()
        if not self.transfer_state_to_new_head():
            return [*stop_results, start_supervisor(context)]
        head_result, *other_results = self._start_cluster()
        return [*stop_results, with_warnings(head_result, self.warnings), *other_results]

    @property
    def is_recorded_in_shared_state(self) -> bool:
        """Whether the cluster's shared state already names the target host as the new head."""
        return self._coordinator.intent.value(NEW_HEAD_HOST_KEY) == self._target.host

    @property
    def new_head(self) -> RayNode:
        return get_head_node(self._new_config)

    def is_state_transfer_pending(self) -> bool:
        """Return whether the cluster's shared state still has to be copied to the new head.

        This queries the nodes that store the state after the move: the new head and the first two workers. Returns
        False if fewer than a majority of them respond.
        """
        new_witnesses = get_witnesses(self._new_config)
        records = self._coordinator.read_witness_records(self._new_config, new_witnesses)
        last_transfer_version = Intent(merge_record_entries(records.values())).version(self._former_head_key)
        return is_majority(new_witnesses, records) and last_transfer_version < self._coordinator.intent.version(
            NEW_HEAD_HOST_KEY
        )

    def record_in_shared_state(self, *, check: bool) -> None:
        """Record the head move in the cluster's shared state.

        With ``check``, first verify that Ray could start with the new head. Raises NodeError or ConfigError.
        """
        self._coordinator.check_head_not_moved()
        workers = [node for node in get_worker_nodes(self._config) if node.name != self._target.host]
        if not check:
            Preparation(self._context).prepare_or_exempt(self.new_head)
        prepare_restart(
            self._context, self.new_head, workers, "the head was not moved", check=check, kind=StartKind.RESUME
        )
        has_responding_witness = bool(self._coordinator.responding_witness_names)
        if (
            not self._coordinator.record_intent({NEW_HEAD_HOST_KEY: self._target.host}, send_immediately=True)
            and has_responding_witness
        ):
            self._coordinator.record_intent({NEW_HEAD_HOST_KEY: ""})
            raise NodeError(
                "no node has recorded the move, so it was not made", where=self._old_head.name, fix=CHECK_STATUS_ADVICE
            )

    def stop_old_cluster(self) -> None:
        """Stop Ray on all reachable nodes of the old cluster. Raises NodeError."""
        old_head = self._old_head
        self._context.membership.mark_all_unwanted()
        nodes_to_stop = [
            *get_worker_nodes(self._config),
            *([old_head] if self._coordinator.does_witness_respond(old_head.name) else []),
        ]
        stop_results = WorkerSteps(self._context).stop(
            [copy_node_for_new_cluster(node, self._target.host) for node in nodes_to_stop], force=True
        )
        self._is_old_head_stopped = any(result.success and result.name == old_head.name for result in stop_results)
        self._coordinator.publish_shared_config()  # the answers name the jobs that have succeeded until the stop
        config_changes: dict[SettingKey, object] = {
            (WORKER_ENTRY_SECTION, self._target.host): None,
            ("head", "bind_host"): None,
        }
        if "dashboard_host" in self._new_head_settings:
            config_changes["head", "dashboard_host"] = self._target.host
        self._coordinator.update_shared_config(config_changes)
        ReleaseTracker(self._context, self._config).update(lambda record: record.forget([old_head.name]))

    def transfer_state_to_new_head(self) -> bool:
        """Copy the cluster's shared state to the new head, and update ``head`` in the configuration file.

        Returns whether the cluster still has to be started with the new head.
        """
        coordinator, old_intent = self._coordinator, self._coordinator.intent
        coordinator.move_lease_to_new_head(self._new_config)
        if coordinator.intent.version(self._former_head_key) < old_intent.version(NEW_HEAD_HOST_KEY):
            with suppress(NodeError, SshError):  # the target may still run as a former head; the start reports errors
                self._nodes.stop(
                    copy_node_for_new_cluster(get_head_node(self._new_config), self._target.host), grace_seconds=0.0
                )
            job_and_former_head_keys = (
                key for key in old_intent.entries if key.startswith((FINISHED_JOB_KEY_PREFIX, FORMER_HEAD_KEY_PREFIX))
            )
            values_to_transfer = {
                key: old_intent.value(key) for key in (*job_and_former_head_keys, REPAIRS_PAUSED_KEY, WORK_DIGEST_KEY)
            }
            values_to_transfer[self._former_head_key] = (
                "" if self._is_old_head_stopped else str(self._old_head.target.port)
            )
            coordinator.mark_operation_unfinished(
                values_to_transfer
                | dict.fromkeys((NEW_HEAD_HOST_KEY, f"{FORMER_HEAD_KEY_PREFIX}{self._target.host}"), "")
            )
            if self._is_old_head_stopped:
                remove_secrets(self._context, [self._old_head])
        self._update_config_file()
        new_intent = coordinator.intent
        self._context.membership.record_remote_starts_and_stops(new_intent.wanted_node_names, lambda _: True)
        if new_intent.value(self._former_head_key):
            self.warnings.append(
                f"{self._old_head.name} may still run its jobs, so the declared ones wait until it answers and is "
                f"stopped; if it is off for good: sage-cluster scale remove {self._old_head.name}"
            )
        if old_intent.value(SUPERVISOR_CONFIG_DIGEST_KEY):
            self.warnings.append(
                "the supervisor was installed on the old head: sage-cluster supervisor install --on head"
            )
        return not new_intent.value(NEW_HEAD_HOST_KEY) and any(
            entry.kind == Kind.MOVE for entry in list_unfinished_operations(new_intent)
        )

    def _start_cluster(self) -> list[OperationResult]:
        # Nothing is staged, because a move keeps the cluster's environment and release.
        return EnvironmentRollout(self._context).start(StartRequest(keeps_release=True))

    def _build_new_config(self) -> Config:
        data = apply_overrides(
            self._config, {}, {(WORKER_ENTRY_SECTION, self._target.host): None}, mark_logins_from_cluster=False
        )
        head = self._config.head.model_copy(update={**self._new_head_settings, "bind_host": None})
        return (
            Config.model_validate(data)
            .model_copy(update={"head": head})
            .with_environment_name(self._config.environment_name, self._config.image_lock)
        )

    def _update_config_file(self) -> None:
        config_manager = self._context.config.file
        for worker in get_worker_nodes(config_manager.load()):
            if worker.name == self._target.host:
                config_manager.remove_worker_ssh_host(worker.target.host, worker.target.port, name=worker.name)
        data = config_manager.load_config()
        head_section = {key: value for key, value in (data.get("head") or {}).items() if key != "bind_host"}
        config_manager.save_config({**data, "head": head_section | self._new_head_settings})
