"""Simulates the replies that `sage_cluster.on_node.main` would send from a node, without running Ray."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from uuid import uuid4

GCS_PORT = 6379
JsonObject = dict[str, Any]


class SimulatedCluster:
    """Tracks which simulated nodes run a raylet, and generates each node's replies to sage-cluster's commands."""

    def __init__(self) -> None:
        self._session = ""
        self._gcs_address = ""
        self._raylets_by_address: dict[str, tuple[str, str]] = {}
        """Maps a node's address to the node id and name of its running raylet."""
        self._exit_callbacks: dict[str, set[Callable[[], None]]] = {}

    def build_reply(self, address: str, command: str, spec: JsonObject) -> JsonObject:
        """Return a simulated node's reply to a command. An unknown command gets an error reply, as on a real node."""
        handlers_by_command: dict[str, Callable[[str, JsonObject], JsonObject]] = {
            "plan_start": self._build_start_plan,
            "start": self._start_node,
            "start_head": self._start_head,
            "stop": self._stop_node,
            "kill_raylet": self._kill_raylet,
            "probe": self._build_probe_reply,
            "ray_view": lambda _address, _spec: {"nodes": self._build_node_table(), "blocked": {}},
            "dashboard": lambda _address, _spec: self._build_dashboard_info(),
            "list_hosted_work": lambda _address, _spec: {"work": []},
            "list_applications": lambda _address, _spec: {"applications": [], "declared": []},
            "forget_settings": lambda _address, _spec: {"changed": True},
            "drain": self._drain_node,
            "exchange": self._handle_state_exchange,
            "await_raylet_end": lambda address, _spec: {"ended": address not in self._raylets_by_address},
        }
        if command not in handlers_by_command:
            return {"problem": f"simulated nodes do not know '{command}'", "kind": "NotSimulated"}
        return handlers_by_command[command](address, spec)

    def build_heartbeat(self, address: str, spec: JsonObject) -> JsonObject:
        """Return a simulated node's heartbeat message, in the format of `sage_cluster.on_node.watching.watch`."""
        is_head = spec["role"] == "head"
        node_id, _ = self._raylets_by_address.get(address, ("", ""))
        running_roles = [*(["dashboard", "gcs"] if is_head else []), "raylet"] if node_id else []
        return {
            "running": running_roles,
            "stopped": [],
            "health": "ok" if node_id else "none",
            "node_id": node_id,
            "session": self._session if node_id else "",
            "nodes": self._build_node_table() if is_head and node_id else None,
            "dashboard_wanted": is_head,
        }

    def add_raylet_exit_callback(self, address: str, on_raylet_exit: Callable[[], None]) -> Callable[[], None]:
        """Register a callback to run when the node's raylet is killed. Return a function that unregisters it."""
        callbacks = self._exit_callbacks.setdefault(address, set())
        callbacks.add(on_raylet_exit)
        return lambda: callbacks.discard(on_raylet_exit)

    def _handle_state_exchange(self, _: str, spec: JsonObject) -> JsonObject:
        """Reply to a request to synchronise the cluster's shared state.

        Only one sage-cluster instance uses the simulated nodes, so the reply never reports that another instance holds
        a lease or has changed the state.
        """
        echoed_fields: JsonObject = {key: spec[key] for key in ("entries", "definition_tag") if key in spec}
        return {**echoed_fields, "leases": {}, "outcome": "kept", "missed_stop": False}

    def _build_start_plan(self, address: str, _: JsonObject) -> JsonObject:
        return {"already_running": address in self._raylets_by_address, "address": address, "ends": [], "command": []}

    def _start_head(self, address: str, spec: JsonObject) -> JsonObject:
        self._gcs_address = f"{address}:{spec['head_port']}"
        start_reply = self._start_node(address, spec)
        return {
            **start_reply,
            "nodes": self._build_node_table(),
            "dashboard": self._build_dashboard_info() if spec["dashboard"] else None,
        }

    def _start_node(self, address: str, spec: JsonObject) -> JsonObject:
        is_running = address in self._raylets_by_address
        if not is_running:
            if spec["role"] == "head":
                self._session = f"session_{uuid4().hex}"
            self._raylets_by_address[address] = ((uuid4().hex + uuid4().hex)[:56], spec["name"])
        return {"already_running": is_running, "cleared": [], "command": [], **self._build_raylet_info(address)}

    def _stop_node(self, address: str, _: JsonObject) -> JsonObject:
        raylet = self._raylets_by_address.pop(address, None)
        stopped_pids = [1] if raylet else []
        empty_reply_fields: JsonObject = {"forced": [], "remaining": [], "sessions_removed": [], "logs_waiting": []}
        return {"was_running": bool(raylet), "stopped": stopped_pids, **empty_reply_fields}

    def _drain_node(self, _: str, spec: JsonObject) -> JsonObject:
        """Simulate draining a node. Its raylet is removed immediately, because it has no work to finish."""
        drained_addresses = [
            address for address, (node_id, _name) in self._raylets_by_address.items() if node_id == spec["node_id"]
        ]
        for address in drained_addresses:
            del self._raylets_by_address[address]
        return {"accepted": True}

    def _kill_raylet(self, address: str, _: JsonObject) -> JsonObject:
        raylet = self._raylets_by_address.pop(address, None)
        for on_raylet_exit in list(self._exit_callbacks.get(address, ())):
            on_raylet_exit()
        return {"pid": 1 if raylet else None}

    def _build_probe_reply(self, address: str, spec: JsonObject) -> JsonObject:
        is_head = spec["role"] == "head"
        is_running = address in self._raylets_by_address
        roles = [*(["gcs", "dashboard"] if is_head else []), "raylet", "log_monitor"] if is_running else []
        return {
            **({"nodes": self._build_node_table()} if is_head and is_running else {}),
            "versions": {"ray": "2.60.0", "python": "3.11.7"},
            "processes": [{"role": role, "pid": pid, "start": 1, "state": "S"} for pid, role in enumerate(roles, 1)],
            "raylet": {**self._build_raylet_info(address), "pid": 1, "state": "S"} if is_running else None,
            "gcs_running": is_head and is_running,
            "health": "ok" if is_running else "none",
            "ports": [GCS_PORT] if is_head and is_running else [],
            "load": 0.1,
            "free_bytes": 10_000_000_000,
        }

    def _build_raylet_info(self, address: str) -> JsonObject:
        return {
            "node_id": self._raylets_by_address[address][0],
            "session": self._session,
            "address": address,
            "gcs_address": self._gcs_address,
            "ports": [],
            "raylet_pid": 1,
        }

    def _build_node_table(self) -> list[JsonObject]:
        return [
            {"node_id": node_id, "node_ip": address, "node_name": name, "state": "ALIVE", "state_message": ""}
            for address, (node_id, name) in self._raylets_by_address.items()
        ]

    def _build_dashboard_info(self) -> JsonObject:
        return {"url": "http://simulated", "ray_version": "2.60.0", "session": self._session}
