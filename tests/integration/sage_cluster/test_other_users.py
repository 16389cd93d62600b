"""On real nodes, another user sees no setting, code or output through a start, a job, a repair and a removal."""

from __future__ import annotations

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from sage_cluster import ClusterManager
from sage_cluster.config.schema import DEFAULT_LOG_DIR, DEFAULT_TEMP_DIR
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

NODES = ("head", "worker-1")
AS_ANOTHER_USER = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
WATCH_PROCESSES = """
until [ -e /tmp/looked ]; do
    grep -hsaz -e 'marke[d]-' -e 'raylet/rayle[t]$' /proc/[0-9]*/cmdline /proc/[0-9]*/environ; sleep 0.05
done | tr '\\0' '\\n' | sort -u
"""
FIND_IN_FILES = 'grep -rlsa -D skip -e "$0" /tmp /var/tmp /home /dev/shm /run; true'
JOB = """
import ray  # marked-source
ray.init()
def work():
    print("marked" + "-output")
    open("model.txt", "w").write("marked" + "-model")
ray.get([ray.remote(resources={"node:" + node["NodeManagerAddress"]: 0.01})(work).remote() for node in ray.nodes()])
"""


def shell(lab, node, script, *arguments, user="sage"):
    prefix, login = (AS_ANOTHER_USER, "root") if user == "another" else ((), user)
    done = lab.run(node, [*prefix, "sh", "-c", script, *arguments], user=login, timeout=600)
    assert done.returncode == 0, done.stderr
    return done.stdout


def command(config, *words, status=0):
    argv = [Path(sys.executable).with_name("sage-cluster"), "--config", config.path, *words]
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + (done.stderr if status else "")


def check_files(lab, *present):
    """Another user finds nothing, although the owner finds each text of ``present``."""
    for node in NODES:
        assert shell(lab, node, FIND_IN_FILES, "marke[d]-", user="another") == ""
        assert [text for text in present if not shell(lab, node, FIND_IN_FILES, f"marke[d]-{text}")] == []


def go_through_a_clusters_life(lab, config, app):
    command(config, "deploy")
    command(config, "start")
    command(config, "submit", "--working-dir", app, "--", "python", "job.py")
    check_files(lab, "env", "setup", "source", "output", "model", "release")

    raylet = shell(lab, "worker-1", "pgrep -x raylet")
    shell(lab, "worker-1", f"kill -KILL {raylet}")
    wait_for(lambda: shell(lab, "worker-1", "pgrep -x raylet; true") not in ("", raylet), True, 120)
    command(config, "start", "--wait", "120")
    check_files(lab, "output", "model")

    token = Path(config.load().cluster.auth_token_path).read_text().strip()
    assert shell(lab, "worker-1", FIND_IN_FILES, token)
    command(config, "scale", "remove", "worker-1")
    for text in ("marke[d]-env", "marke[d]-setup", token):
        assert shell(lab, "worker-1", FIND_IN_FILES, text) == ""

    command(config, "stop", "--yes")
    assert command(config, "ssh", "head", "sleep 0.3; printenv HF_TOKEN") == "marked-setup\n"
    check_files(lab, "output", "model")


@pytest.mark.parametrize(
    "directories",
    [
        dict.fromkeys(("head", "worker"), (DEFAULT_TEMP_DIR, DEFAULT_LOG_DIR)),
        {"head": ("/var/tmp/ray", "/var/tmp/sage_head_logs"), "worker": ("/tmp/ray_worker", "/tmp/sage_worker_logs")},
    ],
    ids=("our defaults", "the defaults in a file of SAGE"),
)
def test_another_user_sees_no_setting_code_or_output(lab, config_manager, tmp_path, directories):
    for name, text in {"app/job.py": JOB, "project/shop.py": "# marked-release\n"}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    config_manager.remove_worker_ssh_host("worker-2")
    config_manager.set("recovery.enabled", True)
    config_manager.set("cluster.auth_token_path", str(tmp_path / "token"))
    config_manager.set("deploy.project", str(tmp_path / "project"))
    for section, (temp_dir, log_dir) in directories.items():
        config_manager.set(f"{section}.temp_dir", temp_dir)
        config_manager.set(f"{section}.log_dir", log_dir)
        config_manager.set(f"{section}.env", {"KEY": "marked-env"})
        config_manager.set(f"{section}.setup_commands", ["export HF_TOKEN=marked-setup", "sleep 0.2"])
        config_manager.set(f"{section}.health_check", {"command": "sleep 0.2; test -n marked-check"})
    for node in NODES:
        shell(lab, node, "rm -f /tmp/looked; chmod 755 ~")
    with ThreadPoolExecutor() as pool, closing(ClusterManager(config_manager)) as manager:
        watches = [pool.submit(shell, lab, node, WATCH_PROCESSES, user="another") for node in NODES]
        try:
            go_through_a_clusters_life(lab, config_manager, tmp_path / "app")
        finally:
            for node in NODES:
                shell(lab, node, "touch /tmp/looked")
            manager.stop_cluster(wait=60)
    for watch in watches:
        assert "raylet" in watch.result()
        assert [line for line in watch.result().splitlines() if "marked-" in line] == []


def test_a_password_in_ray_args_needs_hidden_command_lines(lab, config_manager):
    def mount_proc(hidepid):
        for node in NODES:  # from the host, as the lab's own faults do, because a container may not mount
            state, pid = lab._provider.runtime.get_state_and_pid(node)
            assert state == "running"
            in_node = ["nsenter", f"--target={pid}", "--mount", "--pid", "--"]
            subprocess.run([*in_node, "mount", "-o", f"remount,hidepid={hidepid}", "/proc"], check=True)

    def is_repair_refused():
        return "--redis-password in worker.ray_args" in str(manager.operations.journal.last(50))

    def find_raylets():
        return [shell(lab, node, "pgrep -x raylet; true") for node in NODES]

    config_manager.remove_worker_ssh_host("worker-2")
    config_manager.set("recovery.enabled", True)
    for section in ("head", "worker"):
        config_manager.set(
            f"{section}.ray_args", [*config_manager.get(f"{section}.ray_args"), "--redis-password=marked-"]
        )
    find_password = "grep -lsa 'marke[d]-' /proc/[0-9]*/cmdline; true"
    with closing(ClusterManager(config_manager)) as manager:
        try:
            refusal = command(config_manager, "start", status=1)
            assert "--redis-password in head.ray_args" in refusal
            assert "marked-" not in refusal
            assert find_raylets() == ["", ""]

            mount_proc(2)
            command(config_manager, "start")
            for node in NODES:
                assert shell(lab, node, find_password)
                assert shell(lab, node, find_password, user="another") == ""

            mount_proc(0)  # the state of a cluster that an earlier release started
            raylets = find_raylets()
            command(config_manager, "start")
            assert "--redis-password" in command(config_manager, "restart", "--yes", status=1)
            assert find_raylets() == raylets
            shell(lab, "worker-1", f"kill -KILL {raylets[1]}")
            wait_for(is_repair_refused, True, 120)
            assert find_raylets()[1] == ""

            mount_proc(2)
            command(config_manager, "start", "--wait", "120")
            raylet = find_raylets()[1]
            shell(lab, "worker-1", f"kill -KILL {raylet}")
            wait_for(lambda: find_raylets()[1] not in ("", raylet), True, 120)
        finally:
            mount_proc(0)
            manager.stop_cluster(wait=60)
