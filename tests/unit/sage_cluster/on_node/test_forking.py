"""The launcher forks the daemons of a miniature Ray, and they see what they would see after an exec."""

import json
import os
import signal
import subprocess
import sys

import pytest

from sage_cluster.on_node.starting.fork_choice import build_fork_environ
from sage_cluster.on_node.starting.launcher import get_ray_launcher_argv
from sage_cluster.on_node.system.environment import RayEnvironment
from tests.support.programs import make_program
from tests.support.waiting import wait_for

DAEMON = "import ray\nif __name__ == '__main__':\n    ray.report({name!r})\n"
SOURCES = {
    "__init__.py": """
import json, logging, os, signal, sys, threading, psutil, ray._raylet
__version__, IMPORTED_BY = os.environ.get("VERSION", "2.61.0"), os.getpid()
HOME = os.path.dirname(__file__)
if "TRACER" in os.environ:
    threading.Thread(target=signal.pause, daemon=True).start()
def report(name):
    me = psutil.Process()
    seen = {
        "command": me.cmdline() if name != "module" else [], "argv": sys.argv, "path": sys.path, "cwd": os.getcwd(),
        "shown": me.environ(), "environ": dict(os.environ), "blocked": sorted(signal.pthread_sigmask(0, [])),
        "output": os.readlink("/proc/self/fd/1"), "name": me.name(),
        "logging": [logging.root.level, len(logging.root.handlers)],
    }
    facts = {"seen": seen, "pid": me.pid, "parent": os.getppid(), "is_forked": IMPORTED_BY != me.pid}
    with open(f"{name}.new", "w") as file:
        json.dump(facts, file)
    os.rename(f"{name}.new", f"{name}.json")
    signal.pause()
""",
    "_raylet.py": "",
    "_private/services.py": "from subprocess import Popen as ConsolePopen\nget_node = None",
    "scripts/scripts.py": """
import logging, os, signal, subprocess, sys, time, ray
from ray._private import services
logging.basicConfig(level=logging.INFO)
def start(*command, **variables):
    block = lambda: signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    files = {"stdin": None, "stdout": subprocess.DEVNULL, "stderr": None}
    return services.ConsolePopen([*command], env={**os.environ, **variables}, cwd=None, preexec_fn=block, **files)
def main():
    python, home = sys.executable, ray.HOME
    crashing = start(python, f"{home}/autoscaler/v2/monitor.py")
    start(python, "-u", f"{home}/_private/log_monitor.py", "--logs-dir=a b", RAY_LD_PRELOAD_ON_WORKERS="0")
    start(python, "-u", f"{home}/autoscaler/_private/monitor.py", READ_AT_IMPORT="1")
    start(python, f"{home}/dashboard/dashboard.py")
    start(
        f"{home}/raylet/raylet",
        f"--dashboard_agent_command={python} -u {home}/dashboard/agent.py --port=PLACEHOLDER",
        f'--runtime_env_agent_command={python} -u {home}/_private/runtime_env/agent/main.py "--dir=a b"',
    )
    while not os.path.exists("module.json"):
        time.sleep(0.01)
    return crashing.wait()
""",
    "raylet/raylet": f"""#!{sys.executable}
import os, shlex, subprocess, sys
commands = [shlex.split(argument.partition("=")[2].replace("PLACEHOLDER", "7")) for argument in sys.argv[1:]]
agents = [subprocess.Popen(one, env={{**os.environ, "RAY_NODE_ID": "n"}}) for one in commands]
with open("raylet", "w") as file:
    print(os.getpid(), *(agent.pid for agent in agents), file=file)
while os.wait()[0] not in [agent.pid for agent in agents]:
    pass
for agent in agents:
    agent.kill()
""",
    "dashboard/dashboard.py": """
import multiprocessing, ray
if __name__ == "__main__":
    multiprocessing.get_context("spawn").Process(target=ray.report, args=["module"]).start()
    ray.report("dashboard")
""",
    "autoscaler/v2/monitor.py": "raise SystemExit(5)",
    "autoscaler/_private/monitor.py": DAEMON.format(name="monitor"),
    "_private/log_monitor.py": DAEMON.format(name="log monitor"),
    "dashboard/agent.py": DAEMON.format(name="dashboard agent"),
    "_private/runtime_env/agent/main.py": DAEMON.format(name="runtime env agent"),
}
AGENTS = ("dashboard agent", "runtime env agent")
FORKED = {"log monitor", "dashboard", "module", *AGENTS}


def list_running(session):
    states = (
        line.split(maxsplit=2) for line in subprocess.getoutput(f"ps -ww -o pid=,stat=,args= -s {session}").splitlines()
    )
    return {int(pid): command for pid, state, command in states if not state.startswith("Z")}


@pytest.fixture
def start(tmp_path):
    for name, source in SOURCES.items():
        make_program(tmp_path / "site/ray" / name, source)
    script = tmp_path / "bin/ray"
    make_program(script, f"#!{sys.executable}\nimport sys\nfrom ray.scripts.scripts import main\nsys.exit(main())\n")
    sessions = []

    def start(*ray_args, fork=True, **variables):
        for report in (*tmp_path.glob("*.json"), tmp_path / "raylet"):
            report.unlink(missing_ok=True)
        environ = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "PYTHONPATH": str(tmp_path / "site"), **variables}
        launcher = get_ray_launcher_argv(RayEnvironment(str(script), sys.executable, (), {}), environ)
        environ |= build_fork_environ({"fork_daemons": fork, "ray_args": ray_args}, environ)
        process = subprocess.Popen(
            [*launcher, script, "start", "--head"], env=environ, cwd=tmp_path, start_new_session=True
        )
        sessions.append(process.pid)
        assert process.wait(60) == 5  # the status of a daemon
        wait_for(lambda: {report.stem for report in tmp_path.glob("*.json")}, {*FORKED, "monitor"})
        return process.pid, {report.stem: json.loads(report.read_text()) for report in tmp_path.glob("*.json")}

    yield start
    for session in sessions:
        os.killpg(session, signal.SIGKILL)


def read_raylet(tmp_path):
    record = tmp_path / "raylet"
    wait_for(lambda: record.exists() and record.read_text().endswith("\n"))
    return list(map(int, record.read_text().split()))


@pytest.mark.parametrize("sitecustomize", ["", "import logging; logging.basicConfig(level=logging.ERROR)"])
def test_a_forked_daemon_sees_what_an_executed_one_does(start, tmp_path, sitecustomize):
    (tmp_path / "site/sitecustomize.py").write_text(sitecustomize)
    _, plain = start(fork=False)
    session, forked = start()
    assert {name for name in plain if plain[name]["is_forked"]} == set()
    assert {name for name in forked if forked[name]["is_forked"]} == FORKED
    for name in plain:
        assert forked[name]["seen"] == plain[name]["seen"], name
    assert forked["module"]["parent"] == forked["dashboard"]["pid"]
    assert {forked[name]["parent"] for name in AGENTS} == {read_raylet(tmp_path)[0]}
    wait_for(lambda: [command for command in list_running(session).values() if command.startswith("sage-")], [])


@pytest.mark.parametrize("agent", AGENTS)
def test_the_end_of_an_agent_ends_the_raylet_and_through_it_a_suspended_agent(start, tmp_path, agent):
    session, forked = start()
    pids = {*read_raylet(tmp_path), *(forked[name]["pid"] for name in AGENTS)}
    for name in sorted(AGENTS, key=agent.__eq__):
        os.kill(forked[name]["pid"], signal.SIGKILL if name == agent else signal.SIGSTOP)
    wait_for(lambda: pids & list_running(session).keys(), set())


@pytest.mark.parametrize(
    ("ray_args", "variables"),
    [
        ([], {"VERSION": "2.62.0"}),
        ([], {"TRACER": "1"}),
        (["--enable-resource-isolation"], {}),
        ([], {"RAY_kill_child_processes_on_worker_exit_with_raylet_subreaper": "1"}),
    ],
    ids=["untested release", "a thread", "resource isolation", "subreaper"],
)
def test_an_untested_set_up_gets_the_plain_start(start, ray_args, variables):
    assert not any(daemon["is_forked"] for daemon in start(*ray_args, **variables)[1].values())


def test_a_fork_server_that_dies_leaves_the_plain_start(start, tmp_path):
    make_program(tmp_path / "site/ray/dashboard/modules/crash.py", "import os\nos._exit(1)")
    assert not any(daemon["is_forked"] for daemon in start()[1].values())
