"""Queries the witnesses, which are the nodes that store a cluster's shared state.

The witnesses are the head and the first two workers.
"""

from __future__ import annotations

import queue
import threading
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Literal

from sage_cli.waiting import Deadline
from sage_cluster.config.schema import Config
from sage_cluster.coordination.intent import VersionedEntry
from sage_cluster.errors import OtherClusterError, SageError
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.cluster_record.intent import merge_entries, unpack_entries
from sage_cluster.on_node.protocol import LeaseState, SharedStateRecord
from sage_cluster.state.migration import migrate_holder
from sage_cluster.waiting import SIGNAL_POLL_SECONDS

WITNESS_WORKER_COUNT = 2
GRACE_AFTER_MAJORITY_SECONDS = 0.3
"""Seconds to wait for the remaining witnesses once a majority has answered."""
_Response = tuple[RayNode, SharedStateRecord | OtherClusterError | None]


def get_witnesses(config: Config) -> list[RayNode]:
    return [get_head_node(config), *get_worker_nodes(config, WITNESS_WORKER_COUNT)]


def sum_voting_weights(nodes: Iterable[RayNode]) -> int:
    """Return the total voting weight of the nodes. The head weighs more than a worker, so that it breaks a tie."""
    return sum(3 if node.role == "head" else 2 for node in nodes)


def merge_record_entries(
    records: Iterable[SharedStateRecord], field_name: Literal["entries", "definition"] = "entries"
) -> dict[str, VersionedEntry]:
    """Merge the copies of the cluster's shared state that several nodes returned. Malformed copies are skipped."""
    entries_per_witness = []
    for record in records:
        with suppress(ValueError):
            entries_per_witness.append(unpack_entries(record.get(field_name, "")))
    return merge_entries(*entries_per_witness)


def find_latest_lease(records: Iterable[SharedStateRecord], lease_name: str) -> LeaseState | None:
    """Return the most recently renewed copy of the named lease, preferring copies that have not expired."""
    leases = [record["leases"][lease_name] for record in records if lease_name in record["leases"]]
    latest = min(leases, key=lambda lease: (not lease["is_live"], lease["age"]), default=None)
    return {**latest, "holder": migrate_holder(latest["holder"])} if latest else None


class WitnessClient:
    """Sends requests to the nodes that store the cluster's shared state.

    The nodes are queried in parallel, so an unresponsive node does not delay the others. Each node receives its
    requests in order.
    """

    def __init__(self) -> None:
        self._witness_locks: Mapping[str, threading.Lock] = defaultdict(threading.Lock)
        self._has_responded: dict[str, bool] = {}

    def responds_within(self, name: str, timeout: float) -> bool:
        """Wait for the request that is under way to a node, and return whether its last request was answered."""
        if not self._witness_locks[name].acquire(timeout=timeout):
            return False
        self._witness_locks[name].release()
        return self._has_responded.get(name, False)

    def query_in_parallel(
        self,
        witnesses: Sequence[RayNode],
        send_request: Callable[[RayNode], SharedStateRecord],
        timeout: float,
        names_to_wait_for: Collection[str] | None = None,
    ) -> dict[str, SharedStateRecord]:
        """Query the given nodes in parallel, and return their responses keyed by node name.

        Waits up to ``timeout`` for the nodes in ``names_to_wait_for``, which defaults to all nodes. Once a majority has
        responded, the others get only a short grace period. Raises OtherClusterError.
        """
        response_queue: queue.SimpleQueue[_Response] = queue.SimpleQueue()
        deadline = Deadline(timeout)

        def send_and_note(node: RayNode) -> SharedStateRecord:
            self._has_responded[node.name] = False
            record = send_request(node)
            self._has_responded[node.name] = True
            return record

        for node in witnesses:
            thread_args = (node, self._witness_locks[node.name], send_and_note, deadline, response_queue)
            threading.Thread(target=_query_witness, args=thread_args, name=f"witness-{node.name}", daemon=True).start()
        pending_names = {node.name for node in witnesses if names_to_wait_for is None or node.name in names_to_wait_for}
        records: dict[str, SharedStateRecord] = {}
        while pending_names and not deadline.has_expired():
            try:
                node, record = response_queue.get(timeout=min(SIGNAL_POLL_SECONDS, deadline.remaining_seconds()))
            except queue.Empty:
                continue
            pending_names.discard(node.name)
            if isinstance(record, OtherClusterError):
                raise record
            if record is not None:
                records[node.name] = record
            if is_majority(witnesses, records):
                deadline = Deadline(min(deadline.remaining_seconds(), GRACE_AFTER_MAJORITY_SECONDS))
        return records


def is_majority(witnesses: Sequence[RayNode], responding_names: Collection[str]) -> bool:
    return 2 * sum_voting_weights(node for node in witnesses if node.name in responding_names) > sum_voting_weights(
        witnesses
    )


def _query_witness(
    node: RayNode,
    witness_lock: threading.Lock,
    send_request: Callable[[RayNode], SharedStateRecord],
    deadline: Deadline,
    response_queue: queue.SimpleQueue[_Response],
) -> None:
    record: SharedStateRecord | OtherClusterError | None = None
    try:
        if witness_lock.acquire(timeout=deadline.remaining_seconds()):
            try:
                record = send_request(node)
            except SageError as error:  # the operation's own step on this node reports any other error
                record = error if isinstance(error, OtherClusterError) else None
            finally:
                witness_lock.release()
    finally:
        response_queue.put((node, record))
