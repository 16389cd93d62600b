"""A cluster whose daemons are forks looks and fails like one that was started plainly."""

import inspect
import json
import sys

import pytest
from scripts.compare_starts import choose_releases

from tests.support import ray_portrait
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

NODES = ("head", "worker-1", "worker-2")
STAND_INS = {"stand-in for agent.py", "stand-in for main.py"}
NEVER_FORKED = {"gcs_server", "raylet", "multiprocessing.resource_tracker", "setup_worker.py", "default_worker.py"}
JOB = """
import json, os, ray, resource, signal, sys
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy as On
def look():
    return {
        "variables": sorted(os.environ), "path": os.environ.get("PYTHONPATH"), "files": resource.getrlimit(7),
        "blocked": sorted(signal.pthread_sigmask(0, [])), "pipe": str(signal.getsignal(13)),
        "allocator": "jemalloc" in open("/proc/self/maps").read(),
        "modules": sorted(name for name in sys.modules if name.startswith(("ray.dashboard.", "sage"))),
    }, hash("a")
ray.init(sys.argv[1] if sys.argv[1:] else None, log_to_driver=False)
nodes = sorted(ray.nodes(), key=lambda node: node["NodeName"])
task = ray.remote(runtime_env={"env_vars": {"MINE": "set"}})(look)
seen, hashes = zip(*ray.get([task.options(scheduling_strategy=On(node["NodeID"], False)).remote() for node in nodes]))
print("seen", json.dumps([seen, len(set(hashes))]))
"""


class Run:
    """One start of the cluster."""

    def __init__(self, lab, manager, programs, *, is_forked):
        self.lab, self.programs = lab, programs
        manager.config.set("cluster.fork_daemons", is_forked)
        result = manager.start_cluster()
        assert result.success, result.message
        assert {node.details["start"] for node in result.nodes} == {"forked" if is_forked else "plain"}
        for node in NODES[:2]:
            stacks = self.portray(node)["stacks"]
            daemons = {name: stacks[name] for name in self.list_processes(node) - NEVER_FORKED}
            assert (len(set(daemons.values())) == 1) == is_forked, daemons

    def portray(self, node):
        done = self.lab.run(node, [sys.executable, "-", "/tmp/ray"], stdin=inspect.getsource(ray_portrait), timeout=60)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def list_processes(self, node):
        return {name for name in self.portray(node)["pids"] if name != "ray::IDLE"} - STAND_INS

    def run_job(self, *prefix, address=()):
        argv = ["env", "RAY_AUTH_MODE=disabled", *prefix, f"{self.programs}/python", "-c", JOB, *address]
        done = self.lab.run("head", argv, user="sage", timeout=180)
        lines = [line for line in done.stdout.splitlines() if line.startswith("seen [")]
        assert lines, done.stdout + done.stderr
        return json.loads(lines[0].removeprefix("seen "))

    def kill(self, node, name):
        pid = self.portray(node)["pids"][name]
        assert self.lab.run(node, ["kill", "-KILL", str(pid)]).returncode == 0
        return pid

    def await_metrics(self, node):
        """Return a portrait with metrics. Some releases hand each sample to only one reader."""
        portraits = []

        def has_metrics():
            portraits.append(self.portray(node))
            names = portraits[-1].get("metrics", {}).get("rss", ())
            # A sample names a process without a title by its Python. With titled agents, that is a starting worker.
            has_titles = len(portraits[-1]["processes"]["ray::RuntimeEnvAgent"]["command"]) == 1
            return "raylet" in names and not (has_titles and any(name.startswith("/") for name in names))

        wait_for(has_metrics, seconds=45)
        return portraits[-1]

    def observe(self):
        seen = {"job": self.run_job(f"{self.programs}/ray", "job", "submit", "--address=http://head:8265", "--")}
        for node in NODES[:2]:
            wait_for(lambda node=node: "ray::JobSupervisor" in self.portray(node)["pids"], False, seconds=45)
            portrait = self.await_metrics(node)
            sizes = portrait["metrics"].pop("rss")
            rss = {name for name in sizes if "Agent" in name or not name.startswith("ray::")}
            assert sizes.get("ray::RuntimeEnvAgent", 99) > 30, "a stand-in was measured"
            seen[node] = {
                "processes": {name: portrait["processes"][name] for name in self.list_processes(node)},
                "metrics": {**portrait["metrics"], "components": sorted(rss)},
                **{key: portrait[key] for key in ("logs", "logs with a traceback", "stderr as a log")},
            }
        seen["client"] = self.run_job(address=["ray://head:10001"])
        assert "ray_client_server.err" not in self.portray("head")["logs of gRPC's fork handlers"]
        return seen

    def break_processes(self):
        """Kill each kind of process, and check that those end or return that do so in plain Ray.

        Returns what the workers' raylets logged about their agents' ends.
        """
        self.kill("worker-1", "ray::DashboardAgent")
        self.kill("worker-2", "ray::RuntimeEnvAgent")
        module = "ray-dashboard-JobHead-N"
        pid = self.kill("head", module)
        wait_for(lambda: self.portray("head")["pids"].get(module, pid) != pid, seconds=45)
        for node in NODES[1:]:
            wait_for(lambda node=node: set(self.portray(node)["pids"]), {"log_monitor.py"}, seconds=45)
        for name in ("dashboard.py", "log_monitor.py", "monitor.py"):
            self.kill("head", name)
        servers = {"gcs_server", "ray.util.client.server"}
        node_processes = {*servers, "raylet", "ray::DashboardAgent", "ray::RuntimeEnvAgent"}
        wait_for(lambda: self.list_processes("head"), node_processes, seconds=45)
        self.kill("head", "raylet")
        wait_for(lambda: set(self.portray("head")["pids"]), servers, seconds=45)
        search = "grep -oh 'Agent process with name .* exit code [-0-9]*' /tmp/ray/session_2*/logs/raylet.out | head -1"
        ends = {node: self.lab.run(node, ["sh", "-c", search]).stdout for node in NODES[1:]}
        assert all(ends.values()), ends
        return ends


def find_differences(plain, forked, path=()):
    if isinstance(plain, dict) and isinstance(forked, dict):
        keys = sorted({*plain, *forked})
        return [line for key in keys for line in find_differences(plain.get(key), forked.get(key), (*path, key))]
    if isinstance(plain, list) and isinstance(forked, list):
        plain, forked = [one for one in plain if one not in forked], [one for one in forked if one not in plain]
    return [] if plain == forked else [f"{' > '.join(path)}: plain {plain!r:.300}, forked {forked!r:.300}"]


@pytest.mark.parametrize("release", choose_releases())
def test_nobody_can_tell_the_difference(lab, cluster_manager, release):
    assert cluster_manager.stop_cluster().success
    programs, config, seen = f"{lab.offer_ray(release)}/bin", cluster_manager.config, []
    for section in ("head", "remote"):
        config.set(f"{section}.ray_command", f"{programs}/ray")
        config.set(f"{section}.python_path", f"{programs}/python")
    for section in ("head", "worker"):
        config.set(f"{section}.ray_args", [])
    for is_forked in (False, True):
        run = Run(lab, cluster_manager, programs, is_forked=is_forked)
        seen.append({**run.observe(), "agents' ends": run.break_processes()})
        assert cluster_manager.stop_cluster().success
        assert [run.portray(node)["pids"] for node in NODES] == [{}] * 3
    differences = find_differences(*seen)
    assert not differences, "\n".join(differences)
