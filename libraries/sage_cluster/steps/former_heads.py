"""Handles old heads that were unreachable during `head move`. Each is stopped once it is reachable again."""

from __future__ import annotations

from contextlib import suppress

from sage_cluster.config.workers import make_worker
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import FORMER_HEAD_KEY_PREFIX, WORK_DIGEST_KEY
from sage_cluster.coordination.witnesses import merge_record_entries
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import RayNode, get_head_node_at_address
from sage_cluster.on_node.cluster_record.intent import (
    CLUSTER_STOP_KEY,
    FINISHED_JOB_KEY_PREFIX,
    INTENT_STOPPED,
    NEW_HEAD_HOST_KEY,
    pack_entries,
)
from sage_cluster.steps.declared_work import DeclaredWork
from sage_cluster.steps.departure import remove_secrets, warn_of_remaining_secrets


class FormerHeadTracker:
    """Tracks and stops the old heads that `head move` has replaced."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._coordinator = context.coordinator
        self._nodes = context.nodes

    def list_heads_to_stop(self) -> list[RayNode]:
        """Return the former heads that have not been stopped yet."""
        config = self._context.config.load()
        heads = []
        for host, port in self._coordinator.intent.values_with_prefix(FORMER_HEAD_KEY_PREFIX).items():
            with suppress(ValueError):  # the address comes from a node, so it must be validated
                validated_address = make_worker(host, int(port))
                heads.append(get_head_node_at_address(config, validated_address.host, validated_address.port))
        return heads

    def is_reachable(self, head: RayNode) -> bool:
        try:
            self._nodes.probe(head)
        except (NodeError, SshError):
            return False
        return True

    def stop_reachable_heads(self) -> list[str]:
        """Stop the reachable former heads, and return a warning for each head that could not be stopped.

        The caller must hold the cluster's lock.
        """
        warnings = []
        for head in self.list_heads_to_stop():
            try:
                self.stop_head(head)
            except (NodeError, SshError) as error:
                fix = f"if it is gone for good: sage-cluster scale remove {head.name}"
                warnings.append(f"the former head {head.name} may still run: {error.what}; {fix}")
        return warnings

    def forget_head(self, host: str) -> None:
        """Stop tracking a former head that is permanently gone. The caller must hold the cluster's lock."""
        self._coordinator.record_intent({f"{FORMER_HEAD_KEY_PREFIX}{host}": ""})
        warn_of_remaining_secrets(self._context, host, "it was not reached")
        self._release_jobs()

    def stop_head(self, head: RayNode) -> None:
        """Stop Ray on a machine that used to be the head. The caller must hold the cluster's lock.

        The head's move is first recorded in that machine's copy of the shared state, so that a supervisor running there
        does not restart Ray. Raises NodeError or SshError.
        """
        config, former_head_key = self._context.config.load(), f"{FORMER_HEAD_KEY_PREFIX}{head.name}"
        logical_clock, clock_step, port, author = self._coordinator.intent.entries[former_head_key]
        if not port:
            return
        head_moved_entries = {
            CLUSTER_STOP_KEY: (logical_clock, clock_step, INTENT_STOPPED, author),
            NEW_HEAD_HOST_KEY: (logical_clock, clock_step, config.head.host, author),
        }
        self._nodes.sync_shared_state(head, pack_entries(head_moved_entries), None, config.cluster.answer_timeout)
        probe_result = self._nodes.probe(head)
        raylet = probe_result["raylet"]
        is_worker_now = raylet and raylet["gcs_address"].rpartition(":")[0].strip("[]") != raylet["address"]
        if probe_result["processes"] and not is_worker_now:
            self._nodes.stop(head, grace_seconds=0.0)
        record = self._nodes.sync_shared_state(head, pack_entries({}), None, config.cluster.answer_timeout)
        finished_jobs = [key for key in merge_record_entries([record]) if key.startswith(FINISHED_JOB_KEY_PREFIX)]
        if not is_worker_now and head.name not in config.names_by_place.values():  # else its removal does this
            remove_secrets(self._context, [head], is_stopped=bool(probe_result["processes"]))
        self._coordinator.record_intent({former_head_key: "", **dict.fromkeys(finished_jobs, "yes")})
        self._context.journal.record("former head stopped", node=head.name)
        self._release_jobs()

    def _release_jobs(self) -> None:
        """Start the declared jobs that have waited for the former heads, unless they have succeeded there."""
        intent, head_name = self._coordinator.intent, self._context.config.load().head.host
        if intent.value(WORK_DIGEST_KEY) and head_name in intent.wanted_node_names and not self.list_heads_to_stop():
            self._coordinator.publish_shared_config()  # the head learns which jobs have succeeded
            try:
                DeclaredWork(self._context).restore_workloads()
            except (NodeError, SshError) as error:
                self._context.operations.warn(head_name, f"the declared jobs wait for the next start: {error.what}")
