"""Simulated nodes behind the managers' requests. Their state is in files, so that it outlives a killed controller.

The record, the marks and deployments are the nodes' real code, in a home directory per node. So are their claims on
SHARED_DISK, which all mount. Ray, systemd, SSH and the installation of Python are simulated. The package index has
another patch release each time that it is asked.
"""

import fcntl
import json
import os
import re
import shutil
from collections import defaultdict
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from uuid import uuid4

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.coordination import witnesses
from sage_cluster.errors import ConnectTimeoutError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import parse_answer
from sage_cluster.on_node import main
from sage_cluster.on_node.cluster_record import member_mark, record, removal, stop_mark
from sage_cluster.on_node.deploy import deploy, export, install, inventory, pins, store
from sage_cluster.on_node.deploy.environ import build_release_environ
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.session import second_cluster, state_files, temp_dir_claim
from sage_cluster.provisioning.environments.lock import EnvironmentLockfile
from sage_cluster.provisioning.environments.node import NodeEnvironment
from sage_cluster.provisioning.environments.packages import PackageCache
from sage_cluster.ssh.pool import SshPool
from sage_cluster.steps.supervisor_service import HeadService
from sage_cluster.supervisor_process import SupervisorProcess
from tests.support.simulated_sessions import REPLACEMENTS, SimulatedStream

EXCHANGE = RayNodes.sync_shared_state
SETTINGS = ("role", "cluster", "num_cpus", "env", "token_authentication")
SHARED_DISK = "/shared"
PLATFORM = {"machine": "x86_64", "libc": "glibc 2.36"}


class SimulatedCluster:
    """``on_request`` is called before and after each request. Nodes that are ``away`` raise their error.

    Nodes that are ``broken`` fail the check before a start. ``failing`` has pairs of a node and a Ray version, such as
    "2.61", that crashes there. ``facts`` overrides a node's PLATFORM. Nodes in ``failing_imports`` refuse releases.
    """

    def __init__(self, directory, monkeypatch):
        self.directory = directory
        self.on_request = lambda _name: None
        self.away = {}
        self.broken = set()
        self.failing = set()
        self.failing_imports = set()
        self.facts = defaultdict(dict)
        self.command_lines = []
        self._patch_versions = count()
        self._raylet = None  # on the node that handles the current request
        self._rays = {}
        self._file = directory / "state.json"
        directory.mkdir()
        self._file.write_text(json.dumps({"ray": {}, "work": {}, "keys": {}, "service": {}}))
        connection = SimpleNamespace(peer_address="192.0.2.1", user="sage", host_key="key")
        for owner, name, replacement in (
            (os, "fsync", lambda _: None),
            (witnesses, "GRACE_AFTER_MAJORITY_SECONDS", 30),  # no request may outlive its operation
            (state_files, "STATE_ROOT", ""),
            (SshPool, "get_connection", lambda *_: connection),
            (RayNodes, "sync_shared_state", EXCHANGE),
            (RayNodes, "_call", self._call),
            (SupervisorProcess, "begin", lambda _: None),
            (SupervisorProcess, "await_running", lambda *_: None),
            (HeadService, "_deploy_supervisor", lambda *_: self._install("program")),
            (HeadService, "_check_head_reaches_nodes", lambda *_: self._install("checked")),
            (PackageCache, "resolve_lockfile", self._resolve_lockfile),
            (PackageCache, "fetch_files", lambda *_: {}),
            (NodeEnvironment, "_run_script_function", lambda *arguments, **_: self._run_script(*arguments)),
            (SshPool, "start_stream", self._start_stream),
            *REPLACEMENTS,
            (second_cluster, "_list_raylets_of_head", self._list_raylets),
            (second_cluster, "get_connection_error", lambda *_: ""),
            (temp_dir_claim, "_get_path", self._locate_claim),
            (temp_dir_claim, "_identify_machine", lambda: Path(state_files.STATE_ROOT).name),
            (temp_dir_claim, "get_connection_error", lambda host, *_: "" if host in self._rays else "refused"),
            (deploy, "environment_of", _find_environment),
            (deploy, "query_python_info", self._query_python_info),
            (export, "query_python_info", self._query_python_info),
            (inventory, "find_session_processes", self._find_processes),
            (deploy, "sync_file_system", lambda _: None),
            (install, "check_imports", self._check_imports),
            (store, "sync_file_system", lambda _: None),
            (store, "list_process_pythonpaths", lambda: [self._raylet["pythonpath"]] if self._raylet else []),
            (store, "find_session_processes", self._find_processes),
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
                name: {
                    **{key: ray[key] for key in (*SETTINGS, "environment")},
                    "release": _get_package_name(Path(ray["pythonpath"]).parent),
                    "joined": ray["session"] in heads,
                }
                for name, ray in state["ray"].items()
            }
        homes = self.directory / "homes"
        links = (*homes.glob("*/.sage/deploy/current"), *homes.glob("*/.sage/environments/*/deploy/current"))
        releases = {str(link.relative_to(homes)): _get_package_name(link.readlink()) for link in links}
        return {**state, "ray": rays, "releases": releases}

    def raylets(self):
        with self._state() as state:
            return state["ray"]

    def running(self):
        return set(self.raylets())

    def sage_home(self, name, environment=""):
        home = self.directory / "homes" / name / ".sage"
        return home / "environments" / environment if environment else home

    def installed(self, name):
        """The names of a node's managed environments."""
        return {path.parent.name for path in self.sage_home(name).glob("environments/*/.complete")}

    def crash(self, name):
        with self._state() as state:
            del state["ray"][name]

    def restart_from_links(self):
        """Restart the raylets as release 0.4.0 does: with each node's current release, and without recording that."""
        session = uuid4().hex
        with self._state() as state:
            for name, ray in state["ray"].items():
                site = (self.sage_home(name, ray["environment"]) / "deploy/current/site").resolve()
                ray.update(session=session, node_id=uuid4().hex, pythonpath=str(site))

    def reinstall(self, *names):
        with self._state() as state:
            for name in names:
                for part in state.values():
                    part.pop(name, None)
                with suppress(FileNotFoundError):
                    shutil.rmtree(self.directory / "homes" / name)

    def unplug(self, name):
        self.crash(name)
        self.away[name] = ConnectTimeoutError

    @contextmanager
    def _state(self, request=""):
        with self._file.open("r+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            self.on_request(f"before {request}")
            state = json.loads(before := file.read())
            yield state
            if (after := json.dumps(state)) != before:
                self._file.write_text(after)
            self.on_request(f"after {request}")

    @contextmanager
    def _request(self, name, host, request):
        with self._state(request) as state:
            state_files.STATE_ROOT, self._raylet = str(self.directory / "homes" / host), state["ray"].get(name)
            self._rays = state["ray"]
            yield state

    def _connect(self, name):
        if name in self.away:
            raise self.away[name]("it does not answer", where=name)

    def _deliver(self, host, spec):
        """Return a request as the node receives it, with the node's own home directory."""
        self._connect(spec["name"])
        self.command_lines.append({**spec, "env": {}})
        home = self.directory / "homes" / host / spec["sage_home"].lstrip("~/")
        return json.loads(json.dumps({**spec, "sage_home": str(home)}))

    def _call(self, node, command, spec, *_, **__):
        spec = self._deliver(node.target.host, spec)
        is_release = bool(spec.get("lease")) and not spec["lease"]["seconds"]
        with self._request(node.name, node.target.host, "release" if is_release else command.__name__) as state:
            ray = state["ray"].get(node.name)
            if ray and command.__name__ in ("start", "start_head", "stop") and "next_cluster" not in spec:
                assert ray["temp_dir"] == main._insert_user(spec)["temp_dir"], f"{command.__name__} misses {node.name}"
            answer = main.handle_request(getattr(_Node(state, self.broken, self.failing), command.__name__), spec)
        return parse_answer(command, json.dumps(answer), node.name)

    def _install(self, part):
        with self._state(part) as state:
            state["service"][part] = True

    def _start_stream(self, target, command_line, _):
        function, spec, nonce = command_line
        request = partial(self._request, spec["name"], target.host, function.__name__)
        return SimulatedStream(function, self._deliver(target.host, spec), nonce, request)

    def claims(self):
        """The name of the node that has claimed each directory on the shared disk."""
        links = self.directory.glob(f"{SHARED_DISK[1:]}/*/*")
        return {f"{SHARED_DISK}/{link.parent.name}": str(link.readlink()).split()[0] for link in links}

    def _locate_claim(self, spec):
        is_shared = spec["temp_dir"].startswith(SHARED_DISK)
        disk = self.directory if is_shared else self.directory / "disks" / Path(state_files.STATE_ROOT).name
        (directory := disk / spec["temp_dir"].lstrip("/")).mkdir(parents=True, exist_ok=True)
        return str(directory / temp_dir_claim.CLAIM_NAME)

    def _list_raylets(self, spec):
        ray = self._raylet
        is_here = ray and ray["temp_dir"] == spec["temp_dir"]
        return [SimpleNamespace(gcs_address=ray["gcs_address"], session=ray["session"])] if is_here else []

    def _find_processes(self, _):
        ray = self._raylet
        return [SimpleNamespace(role="raylet", environ=[f"PYTHONPATH={ray['pythonpath']}"])] if ray else []

    def _query_python_info(self, environment):
        python, ray = re.findall(r"\d+\.\d+\.\d+", environment.name) or ("3.11.7", "2.61.0")
        platform = PLATFORM | self.facts[environment.node]
        return {"python": python, "implementation": "cp", "installed": [("ray", ray)], **platform}

    def _check_imports(self, _directory, manifest, environment, *_):
        if environment.node in self.failing_imports:
            raise store.DeployError(f"{manifest['name']} does not work on this node")

    def _resolve_lockfile(self, python, ray, _):
        python, ray = (one if one.count(".") == 2 else f"{one}.{next(self._patch_versions)}" for one in (python, ray))
        return EnvironmentLockfile(python=python, ray=ray, conda={}, wheels={})

    def _run_script(self, environment, function, *arguments):
        """Imitate the functions of node.sh."""
        name, host = environment._node.name, environment._node.target.host
        self._connect(name)
        with self._request(name, host, function):
            prefix, answer = self.sage_home(host, environment._name), PLATFORM | self.facts[name]
            if function == "install":
                prefix.mkdir(parents=True, exist_ok=True)
                (prefix / ".complete").touch()
            if (prefix / ".complete").exists():
                answer["installed"] = answer["machine"]
                if function == "activate":
                    kept = {environment._name, *arguments, self._raylet and self._raylet["environment"]}
                    for unused in self.installed(host) - kept:
                        shutil.rmtree(self.sage_home(host, unused))
        return answer


def get_ray_version(environment):
    """Return a version such as "2.61" from an environment's name, or "" for the nodes' own Ray."""
    return environment.partition("ray")[2][:4]


def _get_package_name(release_directory):
    return release_directory.name.partition("-")[2]


def _find_environment(spec):
    name = spec.get("environment", "")
    if name and not Path(spec["sage_home"], ".complete").exists():
        raise CannotError(f"{name} is not installed here")
    return SimpleNamespace(name=name, node=spec["name"], python="python", environ={})


class _Node:
    """One method for each function of `sage_cluster.on_node`."""

    exchange = staticmethod(record.exchange)
    inventory = staticmethod(inventory.inventory)
    link_pinned_release = staticmethod(pins.link_pinned_release)

    forget_settings = staticmethod(removal.forget_settings)

    def __init__(self, state, broken, failing):
        self._state, self._rays, self._broken, self._failing = state, state["ray"], broken, failing

    def plan_start(self, spec):
        ray = self._rays.get(spec["name"])
        stays = bool(ray) and not spec["fence"] and spec["session"] in ("", ray["session"])
        if not stays and spec["name"] in self._broken:
            raise CannotError("its Ray is another release")
        if not stays:
            _find_environment(spec)
            temp_dir_claim.check_unclaimed({**spec, **spec.get("next_place", {})})
        return {"already_running": stays, "address": spec["name"], "ends": [], "command": [] if stays else ["ray"]}

    def start(self, spec):
        stop_mark.check_not_stopped_since_request(spec)
        member_mark.write_member_marker(spec)
        if not (stays := self.plan_start(spec)["already_running"]):
            if (spec["name"], get_ray_version(environment := spec.get("environment", ""))) in self._failing:
                raise CannotError("Ray crashed")
            temp_dir_claim.claim(spec)
            pythonpath = build_release_environ(spec["sage_home"], {}, spec.get("release")).get("PYTHONPATH", "")
            ids = {"node_id": uuid4().hex, "session": spec["session"] or uuid4().hex}
            place = {"address": spec["name"], "gcs_address": f"{spec['cluster']}:{spec['head_port']}", "ports": []}
            place["temp_dir"] = spec["temp_dir"]
            settings = {key: spec[key] for key in (*SETTINGS, "fingerprint")}
            self._rays[spec["name"]] = {
                **ids,
                **place,
                **settings,
                "environment": environment,
                "pythonpath": pythonpath,
            }
        return {**self._rays[spec["name"]], "already_running": stays, "cleared": [], "command": [], "raylet_pid": 1}

    def start_head(self, spec):
        return {**self.start(spec), **self.ray_view(spec), "dashboard": None}

    def stop(self, spec):
        stop_mark.write_stop_marker(spec)
        if not temp_dir_claim.is_claimed_by_other(spec):
            temp_dir_claim.release(spec)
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
            "code": self.inventory(spec),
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

    def client_environ(self, spec):
        if not (ray := self._rays.get(spec["name"])):
            raise CannotError("the head was stopped")
        # The path is empty, because there is no file to fetch.
        return {"variables": {"RAY_AUTH_TOKEN_PATH": ""} if ray["token_authentication"] else {}}

    def apply_work(self, spec):
        if "refused" in spec["env"]["work"]:
            raise CannotError("Ray refused it")
        self._state["work"][spec["name"]] = json.loads(spec["env"]["work"])
        return {"work": []}

    def list_hosted_work(self, _):
        return {"work": []}

    def list_applications(self, _):
        return {"applications": [], "declared": []}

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
