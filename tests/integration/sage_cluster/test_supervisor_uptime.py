"""A supervised cluster after weeks, on real nodes: damage, causes, leftovers on disk and job history."""

import json
import shlex
import subprocess
import sys
import time
from contextlib import suppress

import pytest

from sage_cluster import ClusterManager, ConfigManager, SageError
from sage_lab.faults import FaultKind, inject
from tests.support.supervisor import events, kinds, signal, states, wait_until_all_run
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

SPILL_DIR = "/var/tmp/spill"
TALK = """
import os, ray, time
@ray.remote(resources={"worker": 1})
def talk():
    while not os.path.exists("/tmp/may-talk"):
        time.sleep(0.2)
    os.remove("/tmp/may-talk")
    print("the worker talks")
    time.sleep(2)
ray.get(talk.remote())
"""
OUTLAST_CUT = """
import ray, time
@ray.remote(resources={"worker": 1})
def talk():
    for _ in range(250):  # Ray's log monitor reads such lines, but does not forward them
        print(":task_name:" + "x" * 100_000, flush=True)
    print(":task_name:talk", "before", sep="\\n", flush=True)
    while ray._private.worker.global_worker.get_current_out_offset() > 10_000_000:
        time.sleep(0.2)
    print("after", flush=True)
    time.sleep(3)
ray.get(talk.remote())
"""
SPILL = """
import ray
@ray.remote(resources={"worker": 1})
class Hoard:
    def fill(self):
        self.refs = [ray.put(bytes(20_000_000)) for _ in range(8)]
ray.get(Hoard.options(lifetime="detached").remote().fill.remote())
"""


@pytest.fixture(scope="module")
def cluster(lab, tmp_path_factory):
    path = tmp_path_factory.mktemp("uptime") / "config.yaml"
    path.write_bytes(lab.config_path.read_bytes())
    config = ConfigManager(path)
    settings = {
        "ssh.workers": [{"host": "worker-1"}],
        "head.ray_args": [f"--object-spilling-directory={SPILL_DIR}"],
        "worker.ray_args": [],
        "worker.resources": {"worker": 2},
        "worker.object_store_memory": 80_000_000,
        "cluster.log_max_size": "20 MB",
        "cluster.auth_token_path": str(path.with_name("token")),
        "recovery.backoff": 0.2,
        "recovery.stable_after": 3,
        "recovery.on_event": "cat >> alerts",
    }
    for key, value in settings.items():
        config.set(key, value)
    manager = ClusterManager(config)
    yield manager
    assert manager.stop_cluster().success
    manager.close()
    for node in ("head", "worker-1"):
        assert not lab.run(node, ["rmdir", SPILL_DIR]).returncode


@pytest.fixture(autouse=True)
def all_is_well(cluster):
    result = cluster.start_cluster(wait=60)
    assert result.success, result.message
    wait_for(lambda: states(cluster), {"head": "running", "worker-1": "running"}, 20)


def run(cluster, *words):
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster.config.path, *words]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def submit(cluster, name, *words):
    return run(cluster, "submit", "--no-upload", "--submission-id", name, *words)


def read_alerts(cluster, name):
    path = cluster.config.path.with_name("alerts")
    alerts = map(json.loads, path.read_text().splitlines() if path.exists() else ())
    return [alert for alert in alerts if alert["event"] == name]


def await_recovery(cluster, since, node):
    wait_for(lambda: "running" in kinds(events(cluster, since, node)), True, 90)
    wait_until_all_run(cluster, 60)
    return cluster.status_cluster().incidents[node]


def test_damaged_parts_are_named_and_restarted_while_a_job_runs_on(lab, cluster):
    submit(cluster, "talk", "--no-wait", "--", "python", "-c", TALK)
    node_ids = [node.node_id for node in cluster.status_cluster().nodes]
    run(cluster, "pause")
    since = signal(lab, cluster, "worker-1", "log_monitor", "KILL")
    signal(lab, cluster, "head", "client_server", "KILL")
    processes = map(str.split, lab.run("head", ["ps", "-eo", "pid=,args="]).stdout.splitlines())
    (jobs_api,) = [pid for pid, title, *_ in processes if title.startswith("ray-dashboard-JobHead")]
    lab.run("head", ["kill", "-STOP", jobs_api])
    damage = [node.damaged_parts for node in cluster.status_cluster().nodes]
    assert damage == [("client_server", "jobs_api"), ("log_monitor",)]
    run(cluster, "resume")

    wait_for(lambda: len(read_alerts(cluster, "restored")), 3, 120)
    assert kinds(events(cluster, since, "worker-1")) == ["damaged", "restarting", "restored"]
    lab.run("worker-1", ["touch", "/tmp/may-talk"], user="sage")
    wait_for(lambda: is_dashboard_up(cluster), True, 60)
    assert "the worker talks" in run(cluster, "job", "logs", "--follow", "talk")
    run(cluster, "job", "status", "--wait", "talk")
    client = "import ray; ray.init('ray://head:10001'); print(ray.get(ray.put(42)))"
    assert "42" in run(cluster, "ssh", "head", "python", "-c", client).split()
    assert [node.node_id for node in cluster.status_cluster().nodes] == node_ids


def is_dashboard_up(cluster):
    with suppress(SageError):
        return bool(cluster.head.dashboard())
    return False


def test_a_dead_agent_is_the_cause_and_its_evidence_and_the_jobs_output_are_found(lab, cluster):
    submit(cluster, "night", "--", "echo", "result 42")
    incident = await_recovery(cluster, signal(lab, cluster, "head", "agent", "KILL"), "head")
    assert incident.cause == read_alerts(cluster, "incident")[-1]["cause"] == "agent died"
    assert incident.evidence in run(cluster, "status")
    assert run(cluster, *shlex.split(incident.evidence)[1:])
    assert "agent failed" in run(cluster, "logs", "head", "--previous", "--log", "raylet.out", "--grep", "agent")
    assert "result 42" in run(cluster, "job", "logs", "night")


@pytest.mark.parametrize(("name", "cause"), [("KILL", "unknown"), ("TERM", "terminated"), ("SEGV", "ray error")])
def test_a_signal_is_named_only_if_the_raylet_logged_it(lab, cluster, name, cause):
    assert await_recovery(cluster, signal(lab, cluster, "worker-1", "raylet", name), "worker-1").cause == cause


def test_a_reboot_is_the_cause_and_the_objects_spilled_before_it_are_removed(lab, cluster):
    submit(cluster, "spill", "--", "python", "-c", SPILL)
    assert lab.run("worker-1", ["find", SPILL_DIR, "-type", "f"]).stdout
    since = time.monotonic()
    inject(lab, FaultKind.REBOOT, "worker-1").heal()
    assert await_recovery(cluster, since, "worker-1").cause == "reboot"
    assert not lab.run("worker-1", ["find", SPILL_DIR, "-type", "f"]).stdout


def test_old_logs_are_pruned_and_a_filling_disk_is_reported(lab, cluster):
    logs = f"{cluster.config.get('worker.temp_dir')}/session_latest/logs"
    make_logs = f"cd {logs}/old && seq -f worker-%gx.out 400 | xargs -n 1 fallocate -l 100000 && touch -d yesterday *"
    assert not lab.run("worker-1", ["sh", "-c", make_logs], user="sage").returncode
    wait_for(lambda: 100 < len(lab.run("worker-1", ["ls", f"{logs}/old"]).stdout.split()) < 200, True, 30)
    fault = inject(lab, FaultKind.DISK_FULL, "worker-1", leave=20_000_000)
    try:
        wait_for(lambda: [alert["node"] for alert in read_alerts(cluster, "disk_filling")], ["worker-1"], 30)
    finally:
        fault.heal()
    wait_for(lambda: len(read_alerts(cluster, "disk_relieved")), 1, 30)


def test_a_worker_whose_log_is_cut_still_reaches_its_driver(lab, cluster):
    def read_words():
        return [word for word in run(cluster, "job", "logs", "cut").split() if word in {"before", "after"}]

    submit(cluster, "cut", "--no-wait", "--", "python", "-c", OUTLAST_CUT)
    wait_for(lambda: "before" in read_words(), True, 60)
    assert read_words() == ["before"]
    fault = inject(lab, FaultKind.DISK_FULL, "worker-1", leave=20_000_000)
    try:
        wait_for(read_words, ["before", "after"], 60)
    finally:
        fault.heal()
    run(cluster, "job", "status", "--wait", "cut")


def test_output_after_a_binary_byte_comes_while_the_job_runs(cluster):
    submit(cluster, "binary", "--no-wait", "--", "sh", "-c", r"printf 'a\200\n'; sleep 3; echo goes on; sleep 600")
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster.config.path, "job", "logs", "-f", "binary"]
    with subprocess.Popen(["timeout", "60", *argv], stdout=subprocess.PIPE, text=True) as follower:
        assert "goes on\n" in follower.stdout
        run(cluster, "job", "stop", "binary")


def test_a_declared_job_does_not_run_again_once_its_record_is_deleted(cluster):
    def list_runs():
        return [job["status"] for job in json.loads(run(cluster, "job", "list", "--json")) if job["submission_id"]]

    cluster.config.set("work.jobs", {"once": "true"})
    run(cluster, "reconcile")
    run(cluster, "job", "status", "--wait", "once")
    run(cluster, "job", "delete", "--older-than", "0s")
    assert list_runs() == []
    run(cluster, "reconcile")
    assert (list_runs(), [work.state for work in cluster.status_cluster().work]) == ([], ["SUCCEEDED"])
    cluster.config.set("work.jobs", {})
    run(cluster, "reconcile")
