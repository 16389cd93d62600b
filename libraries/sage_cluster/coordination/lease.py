"""Acquires, renews and releases cluster-wide leases.

Leases are stored on a few cluster nodes, called witnesses. Every request also synchronises the cluster's shared state.
"""

from __future__ import annotations

import getpass
import hashlib
import os
import secrets
import socket
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from sage_cluster.config.schema import Config
from sage_cluster.coordination.intent import IntentCache, VersionedEntry
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.coordination.witnesses import (
    WitnessClient,
    get_witnesses,
    is_majority,
    merge_record_entries,
    sum_voting_weights,
)
from sage_cluster.errors import ConfigError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.cluster_record.intent import EPOCH_KEY, merge_entries, pack_entries
from sage_cluster.on_node.protocol import LeaseHolder, LeaseRequest, SharedStateRecord
from sage_cluster.operation import Operation
from sage_cluster.state.holder import get_process_start_time, make_holder_for_this_process
from sage_cluster.state.migration import migrate_holder

OPERATION_LEASE_NAME = "operation"
SUPERVISOR_LEASE_NAME = "supervisor"
RENEWALS_PER_LEASE_TIMEOUT = 4
"""The number of times that a lease is renewed within ``cluster.lease_timeout``."""
_LATE_WITNESS_TIMEOUT_DIVISOR = 5
RELEASE_TIMEOUT_SECONDS = 3.0


def get_machine_id() -> str:
    """Return an id for this machine or container. Processes with the same id can see each other's pids.

    The id is a hash of the boot id and the pid namespace. The host name is not used, because it may not be unique.
    """
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii")
    return _compute_short_hash(f"{boot_id} {Path('/proc/self/ns/pid').readlink()}")


def get_controller_id(config_path: Path) -> str:
    """Return an id that is the same for all processes on this machine that use the given configuration file."""
    return _compute_short_hash(f"{get_machine_id()} {os.path.realpath(config_path)}")


def get_user_name() -> str:
    with suppress(KeyError, OSError):
        return getpass.getuser()
    return str(os.geteuid())


def get_user_at_host() -> str:
    """Return "user@host" for the current user, to be recorded as the author of a change."""
    return f"{get_user_name()}@{socket.gethostname()}"


def describe_holder(holder: LeaseHolder) -> str:
    """Format the lease holder's pid, host and user for use in a message."""
    return f"process {holder['pid']} on {holder['host']} (user {holder['user']})"


def has_holder_exited(holder: LeaseHolder) -> bool:
    """Return whether the lease holder was a process on this machine and has exited."""
    return holder["machine"] == get_machine_id() and holder["start"] != get_process_start_time(holder["pid"])


class Lease:
    """A cluster-wide lease, granted by a vote among a few nodes that are called witnesses.

    Only the witnesses that respond are counted, so that a partly unreachable cluster can still be stopped. ``timeout``
    limits each request, in seconds.
    """

    def __init__(
        self,
        name: str,
        operation: Operation,
        config: Config,
        shared_config: SharedConfig,
        node_client: RayNodes,
        intent_cache: IntentCache,
        timeout: float,
    ) -> None:
        self.config = config
        self.operation = operation
        self.holder: LeaseHolder = {
            "id": secrets.token_hex(8),
            "controller": get_controller_id(shared_config.path),
            "machine": get_machine_id(),
            "user": get_user_name(),
            **make_holder_for_this_process(operation),
        }
        self.clock = 0
        """A logical timestamp, based on wall-clock time. Taking the lease advances it past all earlier timestamps."""
        self.note = ""
        """Free text that is shown to anyone who reads the lease."""
        self.records_by_witness: dict[str, SharedStateRecord] = {}
        """Each witness's answer to the last request, keyed by the witness's name."""
        self.entries_on_release: dict[str, VersionedEntry] = {}
        """Entries that take effect when the lease is released. They are discarded if this process dies first."""
        self._name = name
        self._node_client = node_client
        self._intent_cache = intent_cache
        self._shared_config = shared_config
        self._config_checksum_by_witness: dict[str, str] = {}
        self._request_timeout = timeout
        self._witness_client = WitnessClient()
        self._request_lock = threading.RLock()
        self._granting_witnesses: set[str] = set()
        self._synchronised_witnesses: set[str] = set()
        self._is_released = False

    @property
    def renewal_interval_seconds(self) -> float:
        """Seconds between renewals."""
        return self.config.cluster.lease_timeout / RENEWALS_PER_LEASE_TIMEOUT

    @property
    def has_majority(self) -> bool:
        """Whether a majority of the nodes that store the lease responded to the last request."""
        return is_majority(get_witnesses(self.config), self.records_by_witness)

    @property
    def is_stored_on_any_witness(self) -> bool:
        """Whether at least one node saved the last lease update."""
        return any("problem" not in record for record in self.records_by_witness.values())

    def try_acquire(self, *, announce_waiting: bool = False) -> LeaseHolder | None:
        """Try to acquire the lease. Return None on success, or the current holder on failure.

        If ``announce_waiting`` is true, the current holder is told that this process is waiting for the lease.
        """
        with self._request_lock:
            self._is_released = False
            self.clock = max(self.clock or time.time_ns() // 1_000_000, self._get_latest_cached_timestamp() + 1)
            self._send_request(announce_waiting=announce_waiting)
            if (other_holder := self._find_competing_holder()) and has_holder_exited(other_holder):
                self._send_request(dead_holder_id=other_holder["id"])
            self._granting_witnesses = self._get_witnesses_with_outcome("taken", "kept")
            if other_holder := self._find_competing_holder():
                if self._granting_witnesses:
                    self.release()
                return other_holder
            latest_timestamp = max(
                [
                    self._get_latest_cached_timestamp(),
                    *(record["leases"][self._name]["clock"] for record in self._get_records_granting_lease()),
                ]
            )
            if latest_timestamp >= self.clock:  # another controller's clock is ahead
                self.clock = latest_timestamp + 1
                self._send_request(witnesses_to_wait_for=self._granting_witnesses)
            return None

    def renew(self, *, wait_for_all: bool = False) -> bool:
        """Renew the lease, and return whether it is still held.

        The lease is lost if most responding nodes have granted it to another process since the last renewal.
        """
        with self._request_lock:
            self._send_request(witnesses_to_wait_for=None if wait_for_all else set(self.records_by_witness))
            witnesses_keeping_lease = self._get_witnesses_with_outcome("kept")
            refusing_witnesses = self._get_witnesses_with_outcome("refused")
            witnesses_reporting_loss = refusing_witnesses | (
                self._get_witnesses_with_outcome("taken") & self._granting_witnesses
            )
            self._granting_witnesses |= self._get_witnesses_with_outcome("taken", "kept")
            witnesses = get_witnesses(self.config)
            return not witnesses_reporting_loss or sum_voting_weights(
                node for node in witnesses if node.name in witnesses_keeping_lease
            ) > sum_voting_weights(node for node in witnesses if node.name in witnesses_reporting_loss)

    def release(self) -> None:
        """Release the lease. On a node that misses the request, the lease expires by itself."""
        self._is_released = True
        self._send_request(
            witnesses_to_wait_for=self._granting_witnesses & set(self.records_by_witness), is_release=True
        )
        self._intent_cache.add(self.config.head.host, self.entries_on_release)
        self._granting_witnesses = set()

    def _send_request(
        self,
        *,
        witnesses_to_wait_for: Collection[str] | None = None,
        is_release: bool = False,
        dead_holder_id: str = "",
        announce_waiting: bool = False,
    ) -> None:
        config, head_host = self.config, self.config.head.host
        packed_intent = pack_entries(merge_entries(self._intent_cache.read(head_host).entries, self.entries_on_release))
        cached_shared_config, witnesses = self._shared_config.cache.read(head_host), get_witnesses(config)
        if is_release and (new_witnesses := self._find_new_witnesses()):
            witnesses, witnesses_to_wait_for = (
                [*witnesses, *new_witnesses],
                {*(witnesses_to_wait_for or ()), *(node.name for node in new_witnesses)},
            )

        def query_witness(node: RayNode) -> SharedStateRecord:
            request: LeaseRequest = {
                "name": self._name,
                "holder": self.holder,
                # A queued request must not reacquire a lease that has since been released.
                "seconds": 0.0 if self._is_released else config.cluster.lease_timeout,
                "clock": self.clock,
                "note": self.note,
                "replaces": dead_holder_id,
                "waits": announce_waiting,
            }
            # The shared configuration is large, so it is sent only after a response shows that the witness lacks it.
            # Releasing the lease is the last request, so it cannot wait for such a response.
            can_omit_shared_config = (
                self._config_checksum_by_witness.get(node.name, "" if is_release else cached_shared_config.checksum)
                == cached_shared_config.checksum
            )
            packed_shared_config = "" if can_omit_shared_config else pack_entries(cached_shared_config.entries)
            record = self._node_client.sync_shared_state(
                node, packed_intent, request, self._request_timeout, cached_shared_config.checksum, packed_shared_config
            )
            self._config_checksum_by_witness[node.name] = record.get("definition_tag", "")
            return record

        total_timeout = config.ssh.connect_timeout + config.cluster.answer_timeout
        self.records_by_witness = self._witness_client.query_in_parallel(
            witnesses,
            query_witness,
            min(total_timeout, RELEASE_TIMEOUT_SECONDS) if is_release else total_timeout,
            witnesses_to_wait_for,
        )
        self._merge_responses(witnesses)

    def does_witness_respond(self, name: str) -> bool:
        """Return whether a node answered the last request. One that was slower than the majority gets a short wait."""
        patience = self._request_timeout / _LATE_WITNESS_TIMEOUT_DIVISOR
        return name in self.records_by_witness or self._witness_client.responds_within(name, patience)

    def _merge_responses(self, witnesses: Collection[RayNode]) -> None:
        """Merge the shared state that the nodes returned for the last lease request into the local caches."""
        head_host = self.config.head.host
        self._shared_config.cache.add(head_host, merge_record_entries(self.records_by_witness.values(), "definition"))
        self._intent_cache.merge_remote_entries(head_host, merge_record_entries(self.records_by_witness.values()))
        self._synchronised_witnesses |= self._get_witnesses_with_outcome("taken", "kept")
        # An unresponsive witness may have the only copy of the record, which a new epoch would discard.
        if all(node.name in self._synchronised_witnesses for node in witnesses):
            self._intent_cache.store_creation_time_if_missing(head_host, self.clock)
            self._shared_config.cache.store_creation_time_if_missing(
                head_host, self._intent_cache.read(head_host).version(EPOCH_KEY)[0]
            )
        with suppress(ConfigError):  # the lease does not depend on the file
            self._shared_config.save_baseline(self._intent_cache.read(head_host))

    def _find_new_witnesses(self) -> list[RayNode]:
        """Return the workers that have become witnesses since this lease object was created.

        Witnesses are the nodes that store the lease. They can change when the configured worker list changes.
        """
        with suppress(ConfigError):
            if (config := self._shared_config.load()).head.host == self.config.head.host:
                original_witness_names = {node.name for node in get_witnesses(self.config)}
                return [node for node in get_witnesses(config) if node.name not in original_witness_names]
        return []

    def _get_records_granting_lease(self) -> list[SharedStateRecord]:
        return [
            record
            for name, record in self.records_by_witness.items()
            if name in self._granting_witnesses and self._name in record["leases"]
        ]

    def _get_latest_cached_timestamp(self) -> int:
        return max(
            cache.read(self.config.head.host).latest_timestamp
            for cache in (self._intent_cache, self._shared_config.cache)
        )

    def _get_witnesses_with_outcome(self, *outcomes: str) -> set[str]:
        return {name for name, record in self.records_by_witness.items() if record["outcome"] in outcomes}

    def _find_competing_holder(self) -> LeaseHolder | None:
        competing_leases = (
            self.records_by_witness[name]["leases"].get(self._name)
            for name in sorted(self._get_witnesses_with_outcome("refused"))
        )
        return next((migrate_holder(lease["holder"]) for lease in competing_leases if lease), None)


def _compute_short_hash(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()[:16]
