"""Simulated nodes behind the managers' requests. Their state is in files, so that it outlives a killed controller.

The record, the marks and the release store are the nodes' real code. Ray, systemd and SSH are simulated.
"""

import fcntl
import json
import os
import shutil
from contextlib import contextmanager, nullcontext
from types import SimpleNamespace
from uuid import uuid4

from sage_cluster.environment.node import NodeEnvironment

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.coordination import witnesses
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.errors import ConnectTimeoutError, NodeError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import parse_answer
from sage_cluster.on_node import main, member_mark, record, state_files, stop_mark
from sage_cluster.on_node.deploy.store import MANIFEST_FILE_NAME, ReleaseStore
from sage_cluster.on_node.errors import CannotError
from sage_cluster.ssh.pool import SshPool
from sage_cluster.supervision.process import SupervisorProcess
from sage_cluster.supervision.service import HeadService
from tests.support.projects import HERE

EXCHANGE = RayNodes.sync_shared_state
SETTINGS = ("role", "cluster", "num_cpus", "env", "token_authentication")


class SimulatedCluster:
    """``on_request`` is called before and after each request. Nodes that are ``away`` raise their error."""

    def __init__(self, directory, monkeypatch):
        self.directory = directory
        self.on_request = lambda _name: None
        self.away = {}
        self.broken = set()
        self.command_lines = []
        self._file = directory / "state.json"
        directory.mkdir()
        self._file.write_text(json.dumps({"ray": {}, "work": {}, "keys": {}, "service": {}}))
        connection = SimpleNamespace(peer_address="192.0.2.1", user="sage", host_key="key")
        for owner, name, replacement in (
            (os, "fsync", lambda _: None),
            (witnesses, "GRACE_AFTER_MAJORITY_SECONDS", 30),  # no request may outlive its operation
            (state_files, "STATE_ROOT", ""),
            (SshPool, "get_connection", lambda *_: connection),
            (SshPool, "query_persistent_command", lambda *_: None),
            (RayNodes, "sync_shared_state", EXCHANGE),
            (RayNodes, "_call", self._call),
            (SupervisorProcess, "begin", lambda _: None),
            (SupervisorProcess, "await_running", lambda *_: None),
            (HeadService, "_deploy_supervisor", lambda *_: self._install("program")),
            (HeadService, "_check_head_reaches_nodes", lambda *_: self._install("checked")),
            (NodeEnvironment, "query_release", lambda environment: self._query_release(environment._node)),
            (NodeDeployer, "open_session", self._begin),
            (NodeDeployer, "deploy", self._deploy),
            (NodeDeployer, "rollback", self._rollback),
        ):
            monkeypatch.setattr(owner, name, replacement)
        monkeypatch.setenv("HOME", str(directory))

    def operator(self, name, text=None):
        """The manager of an operator, whose file is written if ``text`` is given."""
        path = self.directory / name / "config.yaml"
        if text:
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
        return ClusterManager(ConfigManager(path))

    def state(self):
        """Everything on the nodes, without ids. A raylet has ``joined`` if its head runs the same session."""
        with self._state() as state:
            heads = {ray["session"] for ray in state["ray"].values() if ray["role"] == "head"}
            rays = {
                name: {**{key: ray[key] for key in SETTINGS}, "joined": ray["session"] in heads}
                for name, ray in state["ray"].items()
            }
        releases = {
            home.name: ReleaseStore(str(home)).get_current_release() for home in self.directory.glob("releases/*")
        }
        return {**state, "ray": rays, "releases": releases}

    def running(self):
        return set(self.state()["ray"])

    def crash(self, name):
        with self._state() as state:
            del state["ray"][name]

    def reinstall(self, *names):
        with self._state() as state:
            for name in names:
                for part in state.values():
                    part.pop(name, None)
                shutil.rmtree(self.directory / "homes" / name)

    def unplug(self, name):
        self.crash(name)
        self.away[name] = ConnectTimeoutError

    @contextmanager
    def _state(self, request=""):
        with self._file.open("r+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            self.on_request(f"before {request}")
            state = json.load(file)
            yield state
            self._file.write_text(json.dumps(state))
            self.on_request(f"after {request}")

    def _call(self, node, command, spec, *_, **__):
        if node.name in self.away:
            raise self.away[node.name]("it does not answer", where=node.name)
        self.command_lines.append({**spec, "env": {}})
        is_release = bool(spec.get("lease")) and not spec["lease"]["seconds"]
        with self._state("release" if is_release else command.__name__) as state:
            state_files.STATE_ROOT = str(self.directory / "homes" / node.target.host)
            simulate = getattr(_Node(state, self.broken), command.__name__)
            answer = main.handle_request(simulate, json.loads(json.dumps({**spec, "former_temp_dir": ""})))
        return parse_answer(command, json.dumps(answer), node.name)

    def _install(self, part):
        with self._state(part) as state:
            state["service"][part] = True

    def _query_release(self, node):
        with self._state("release"):
            if node.name in self.away:
                raise self.away[node.name]("it is away", where=node.name)
            store = self._store(node)
            if not (release := store.get_current_release()):
                return ""
            (manifest,) = self.directory.glob(f"releases/{node.name}/*/releases/{release}/{MANIFEST_FILE_NAME}")
            return json.loads(manifest.read_text())["name"]

    def _store(self, node):
        return ReleaseStore(str(self.directory / "releases" / node.name))

    def _begin(self, node, **_):
        with self._state("facts"):
            state_files.STATE_ROOT = str(self.directory / "homes" / node.target.host)
            if refusal := main.handle_request(lambda _: {}, node.spec):
                raise NodeError(refusal["problem"], where=node.name)
            facts = {**vars(HERE), "installed": [("ray", "2.61.0")]}
        session = nullcontext(node)
        session.wait_for_python_info = lambda: facts
        return session

    def _deploy(self, node, package, **_):
        with self._state("deploy"):
            store, name = self._store(node), package.imports[0]
            if not store.get_current_release().endswith(name):
                (release := store.get_next_release_path(name)).mkdir(parents=True)
                (release / MANIFEST_FILE_NAME).write_text(json.dumps({"name": package.name}))
                store.set_current_release(release.name)
        return {}

    def _rollback(self, node, operation_id, **_):
        with self._state("rollback"):
            store = self._store(node)
            store.set_current_release(store.get_previous_release(store.get_release_to_undo(operation_id)))
        return {}


class _Node:
    """One method for each function of `sage_cluster.on_node`."""

    exchange = staticmethod(record.exchange)

    def __init__(self, state, broken):
        self._state, self._rays, self._broken = state, state["ray"], broken

    def plan_start(self, spec):
        ray = self._rays.get(spec["name"])
        stays = bool(ray) and not spec["fence"] and spec["session"] in ("", ray["session"])
        if not stays and spec["name"] in self._broken:
            raise CannotError("its Ray is another release")
        return {"already_running": stays, "address": spec["name"], "ends": [], "command": [] if stays else ["ray"]}

    def start(self, spec):
        stop_mark.check_not_stopped_since_request(spec)
        member_mark.write_member_marker(spec)
        if not (stays := self.plan_start(spec)["already_running"]):
            ids = {"node_id": uuid4().hex, "session": spec["session"] or uuid4().hex}
            place = {"address": spec["name"], "gcs_address": f"{spec['cluster']}:1", "ports": []}
            self._rays[spec["name"]] = {**ids, **place, **{key: spec[key] for key in (*SETTINGS, "fingerprint")}}
        return {**self._rays[spec["name"]], "already_running": stays, "cleared": [], "command": [], "raylet_pid": 1}

    def start_head(self, spec):
        return {**self.start(spec), **self.ray_view(spec), "dashboard": None}

    def stop(self, spec):
        stop_mark.write_stop_marker(spec)
        self._state["work"].pop(spec["name"], None)
        lists = {key: [] for key in ("stopped", "forced", "remaining", "sessions_removed", "logs_waiting")}
        return {"was_running": bool(self._rays.pop(spec["name"], None)), **lists}

    def probe(self, spec):
        ray, kept = self._rays.get(spec["name"]), record.read_shared_state(spec)
        is_head = bool(ray) and ray["role"] == "head"
        return {
            **(self.ray_view(spec) if is_head else {}),
            **({"record": kept} if kept else {}),
            "processes": [{"role": "raylet", "pid": 1, "start": 1, "state": "S"}] if ray else [],
            "raylet": ray and {**ray, "pid": 1, "state": "S"},
            "fingerprint": ray["fingerprint"] if ray else "",
            "gcs_running": is_head,
            "health": "ok",
            "ports": [],
            "load": 0.0,
            "free_bytes": 0,
        }

    def ray_view(self, spec):
        rows = [
            {"node_id": ray["node_id"], "node_ip": name, "node_name": name, "state": "ALIVE", "state_message": ""}
            for name, ray in self._rays.items()
            if ray["session"] == self._rays[spec["name"]]["session"]
        ]
        return {"nodes": rows, "blocked": {}}

    def drain(self, spec):
        self._state["ray"] = {name: ray for name, ray in self._rays.items() if ray["node_id"] != spec["node_id"]}
        return {"accepted": True}

    def await_raylet_end(self, spec):
        return {"ended": spec["name"] not in self._rays}

    def client_environ(self, _):
        return {"variables": {}}

    def apply_work(self, spec):
        if "refused" in spec["env"]["work"]:
            raise CannotError("Ray refused it")
        self._state["work"][spec["name"]] = json.loads(spec["env"]["work"])
        return {"work": []}

    def authorize(self, spec):
        self._state["keys"][spec["name"]] = spec["key"]
        return {"changed": True}

    def prepare_home(self, _):
        return {"directory": "/supervisor", "key": "key", "done": ""}

    def configure_home(self, spec):
        self._state["service"]["hosts"] = sorted(spec["env"]["known_hosts"].splitlines())
        return {"changed": True}

    def start_service(self, spec):
        self._state["service"]["runs"] = True
        return self.prepare_home(spec)
