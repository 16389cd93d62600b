"""Nodes that are played in this process, in the place of the agent's methods."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from sage_cluster.errors import ConnectTimeoutError, NodeError, RayStartError
from sage_cluster.nodes.agent import RayNodes, StartRequest
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.declared_work.serve_status import summarise_application
from sage_cluster.supervisor_process import SupervisorProcess

SERVED_APPLICATION = summarise_application(
    "shop",
    {
        "status": "RUNNING",
        "deployments": {"Cart": {"target_num_replicas": 1, "replicas": [{"replica_id": "r", "state": "RUNNING"}]}},
    },
)


class Nodes:
    """Plays the nodes and their Ray: ``did`` is what was done to them, in order."""

    def __init__(self) -> None:
        self.running: set[str] = set()
        self.away: set[str] = set()
        self.will_not_start: set[str] = set()
        self.will_not_stop: set[str] = set()
        self.storage_is_broken = False
        self.dead: set[str] = set()
        self.unseen: set[str] = set()
        self.busy: set[str] = set()
        self.blocked: dict[str, str] = {}
        self.dashboard: dict[str, Any] | None = None
        self.work: list[dict[str, str]] = []
        self.did: list[str] = []
        self.supervisor: list[str] = []
        self.meanwhile: Callable[[], object] = lambda: None

    def start(self, node: RayNode, request: StartRequest, *_: Any, **__: Any) -> dict[str, Any]:
        fence, recover = request.fence, request.recover
        if node.name in self.will_not_start:
            raise NodeError("no room", where=node.name)
        self.did.append(f"{'recover' if recover else 'fence' if fence else 'start'} {node.name}")
        self.meanwhile()
        if fence:
            self.dead.discard(node.name)
            self.running.discard(node.name)
        if recover and self.storage_is_broken:
            raise RayStartError("the GCS ended", where=node.name)
        already_running = node.name in self.running
        self.running.add(node.name)
        answer = {"already_running": already_running, "nodes": self.rows(), "dashboard": self.dashboard}
        return {**self.raylet(node.name), **answer}

    def stop(self, node: RayNode, *, grace_seconds: float) -> dict[str, Any]:
        if node.name in self.will_not_stop:
            raise NodeError("processes survived", where=node.name)
        self.did.append(f"{'stop' if grace_seconds else 'kill'} {node.name}")
        self.running.discard(node.name)
        return {}

    def drain(self, _: RayNode, *, node_id: str, **__: Any) -> None:
        self.did.append(f"drain {node_id}")
        self.dead |= {node_id} - self.busy

    def probe(self, node: RayNode, **_: Any) -> dict[str, Any]:
        if node.name in self.away:
            raise ConnectTimeoutError("it does not answer", where=node.name)
        runs = node.name in self.running
        seen = {"health": "ok", "ports": [], "load": 0.0, "free_bytes": 0, "gcs_running": runs, "nodes": self.rows()}
        return {**seen, "processes": [{}] * runs, "raylet": self.raylet(node.name) if runs else None}

    def plan_start(self, node: RayNode, request: StartRequest) -> dict[str, Any]:
        command = ["ray", "start"] if request.fence or node.name not in self.running else []
        if command and node.name in self.will_not_start:
            raise NodeError("no room", where=node.name)
        return {"address": "192.0.2.1", "ends": [], "command": command, "versions": {}}

    def plan_stop(self, node: RayNode) -> dict[str, Any]:
        return {"ends": ["raylet 7"] if node.name in self.running else []}

    def kill_raylet(self, node: RayNode) -> int:
        self.running.remove(node.name)
        return 7

    def read_log(self, node: RayNode, *_: Any, **__: Any) -> dict[str, str]:
        return {"text": f"log of {node.name}"}

    def view(self, *_: Any, **__: Any) -> dict[str, Any]:
        return {"nodes": self.rows(), "blocked": self.blocked}

    def rows(self) -> list[dict[str, Any]]:
        states = {name: "DEAD" if name in self.dead else "ALIVE" for name in sorted(self.running)}
        more = {"node_ip": "192.0.2.1", "state_message": "its raylet ended"}
        return [{"node_id": n, "node_name": n, "state": s, **more} for n, s in states.items() if n not in self.unseen]

    def raylet(self, name: str) -> dict[str, Any]:
        return {"node_id": name, "session": "s", "address": "192.0.2.1", "gcs_address": "", "ports": [1]}


def play_nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    played = Nodes()
    methods = {"start_head": played.start, "fetch_node_table": played.view, "wait_for_raylet_exit": lambda *_: True}
    for name in ("start", "stop", "drain", "probe", "plan_start", "plan_stop", "kill_raylet", "read_log"):
        methods[name] = getattr(played, name)
    for name, method in methods.items():
        monkeypatch.setattr(RayNodes, name, lambda _, *given, do=method, **options: do(*given, **options))
    call = RayNodes.call
    answers = {
        "list_applications": lambda: {
            "applications": [SERVED_APPLICATION] * any(each["kind"] == "replica" for each in played.work),
            "declared": [],
        },
        "announce_drain": lambda: {"accepted": True},
        "list_hosted_work": lambda: {"work": [each for each in played.work if each["node"] in played.running]},
    }
    monkeypatch.setattr(
        RayNodes,
        "call",
        lambda self, node, function, *rest: answers.get(function.__name__, lambda: call(self, node, function, *rest))(),
    )
    monkeypatch.setattr(SupervisorProcess, "begin", lambda _: played.supervisor.append("begun"))
    monkeypatch.setattr(SupervisorProcess, "await_running", lambda *_: played.supervisor.append("awaited"))
    return played
