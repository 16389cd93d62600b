"""`sage-test try` on real nodes, with its default cluster."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from sage_cli.data import get_bundled_path
from sage_cli.waiting import Deadline, poll
from sage_lab import Lab, sweep

pytestmark = pytest.mark.lab

LAB = "t-try"
SWALLOWS = """
import contextlib, os, ray, time
ray.init("127.0.0.1:6379", runtime_env={"pip": ["paramiko<4"]})
@ray.remote(max_retries=0)
def step(path):
    import mine, paramiko
    assert paramiko.__version__ < "4" and os.path.exists(path)
    time.sleep(4)
for ref in [step.remote(os.path.abspath("app.py")) for _ in range(6)]:
    with contextlib.suppress(ray.exceptions.WorkerCrashedError, ray.exceptions.NodeDiedError):
        ray.get(ref)
"""
RETRIES = """
import ray, time
@ray.remote
def step():
    time.sleep(12)
ray.get(step.remote())
"""
LEAVES_THINGS = """
import ray, socket, subprocess, time
port = socket.create_server(("127.0.0.1", 39555))
subprocess.Popen(["sleep", "600"], pass_fds=[port.fileno()], start_new_session=True)
@ray.remote(num_cpus=0, lifetime="detached")
class Keeper:
    def listen(self):
        self.port = socket.create_server(("127.0.0.1", 39556))
keeper = Keeper.options(resources={"node:__internal_head__": 0.01}).remote()
ray.get([keeper.listen.remote(), ray.remote(lambda: time.sleep(3)).remote()])
"""
RARE_ACTOR = """
import ray, time
class Node:
    def work(self):
        time.sleep(0.5)
@ray.remote(num_cpus=1, max_restarts=-1, max_task_retries=-1)
class Many(Node): ...
@ray.remote(num_cpus=1)
class Single(Node): ...
actors = [Many.remote(), Many.remote(), Single.remote()]
for _ in range(12):
    ray.get([actor.work.remote() for actor in actors])
"""
SERVICE = """
import asyncio
from ray import serve
@serve.deployment({})
async def answer(_):
    await asyncio.sleep(0.5)
    return 42
serve.start(http_options=dict(port=8123))
serve.run(answer.bind())
serve.shutdown()
"""
SOUND_SERVICE = """
from ray import serve
@serve.deployment(num_replicas=2, max_replicas_per_node=1)
def answer(_):
    return 42
app = answer.bind()
"""
# With Serve's default of 5 ongoing requests, one surviving replica would have no capacity beyond try's 10 a second.
GREEDY = (
    "max_ongoing_requests=50, "
    "autoscaling_config=dict(min_replicas=2, max_replicas=50, target_ongoing_requests=0.1, upscale_delay_s=0)"
)
OLD_RAY = "import ray\nray.init(runtime_env={'pip': ['ray==2.49.2']})\nassert ray.__version__ == '2.49.2'"
ACTORS = "import ray\nA = ray.remote(num_cpus=1)(type('A', (), {}))\nmany = [A.remote() for _ in range(4)]\n"
SECRET = "made-up-7351"
SEARCH = ["sh", "-c", "grep -rlsF -D skip -f - /tmp /var/tmp /home/sage /dev/shm /proc/[0-9]*/environ"]
USE_SECRET = """
import os, ray, subprocess, time
def use_secret():
    key = os.environ["API_KEY"]
    print("the key is", key)
    assert key[::-1] == "1537-pu-edam"
    assert key not in str(ray.get_runtime_context().runtime_env) + subprocess.getoutput("ps -eww -o args")
    return key
"""
SECRET_JOB = f"""{USE_SECRET}
ray.init(runtime_env=dict(env_vars=dict(API_KEY=os.environ["API_KEY"])))
@ray.remote
def step():
    key = use_secret()
    time.sleep(4)
    return key
print("the key is", ray.get(step.remote()))
"""
SECRET_SERVICE = f"""{USE_SECRET}
from ray import serve
@serve.deployment
class Answer:
    def __init__(self):
        self.key = use_secret()
    def __call__(self, _):
        return self.key
app = Answer.bind()
"""
ENGINE = """
import subprocess
from ray import serve
@serve.deployment(num_replicas=2, max_replicas_per_node=1, health_check_period_s=1)
class Model:
    def __init__(self):
        self.engine = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
    def {0}(self):
        assert self.engine.poll() is None
    def __call__(self, _):
        self.{0}()
        return 42
app = Model.bind()
"""
RESTARTED_STORE = """
import ray
from ray import serve
@ray.remote(num_cpus=0.1, max_restarts=-1)
class Store:
    value = 0
    def fill(self):
        self.value = 42
    def read(self):
        return self.value
@serve.deployment
class Front:
    def __init__(self):
        self.store = Store.remote()
        self.store.fill.remote()
    async def __call__(self, _):
        return await self.store.read.remote()
app = Front.bind()
"""
CASES = {
    "swallowed errors": (SWALLOWS, "power cut", 1, "but lost 1 call of step"),
    "a rare actor": (RARE_ACTOR, "raylet killed", 1, "Hit: actor Single."),
    "too many actors": (f"{ACTORS}ray.get([one.__ray_ready__.remote() for one in many])", "frozen", 4, "--cpus 2."),
    "greedy autoscaling": (SERVICE.format(GREEDY), "raylet killed", 0, "Hit: deployment answer."),
    "answers that are cut in a short row": (
        SERVICE.format("num_replicas=2, max_replicas_per_node=1, max_ongoing_requests=50").replace("0.5", "1.5"),
        "raylet killed",
        0,
        "Hit: deployment answer.",
    ),
    "replicas that an earlier fault has moved": (
        SERVICE.format("num_replicas=2, max_ongoing_requests=50, health_check_period_s=1"),
        "raylet killed, raylet terminated",
        0,
        "share one node afterwards",
    ),
    "overload on an old Ray": (
        OLD_RAY + SERVICE.format("max_ongoing_requests=2"),
        "frozen",
        4,
        "cannot carry 10 requests a second",
    ),
}


@pytest.fixture
def start(tmp_path):
    started = []

    def start_try(program, fault, *options):
        (tmp_path / "src").mkdir()
        (tmp_path / "src/mine.py").touch()
        (tmp_path / "app.py").write_text(program)
        command = [
            Path(sys.executable).with_name("sage-test"),
            "try",
            "app.py",
            "--details",
            *(f"--fault={name}" for name in fault.split(", ") if name),
            *options,
        ]
        environ = {**os.environ, "SAGE_LAB": LAB}
        started.append(subprocess.Popen(command, cwd=tmp_path, env=environ, stdout=subprocess.PIPE, text=True))
        return started[-1]

    yield start_try
    for process in (psutil.Process(one.pid) for one in started if one.poll() is None):
        for hung in (*process.children(), process):
            hung.kill()
    sweep(LAB)


@pytest.mark.parametrize(("program", "fault", "status", "text"), CASES.values(), ids=CASES)
def test_an_application_gets_its_verdict(start, program, fault, status, text):
    process = start(program, fault)
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, text in output) == (status, True), output


@pytest.mark.parametrize(("method", "status"), [("check_engine", 1), ("check_health", 0)])
def test_a_dead_engine_shows_a_missing_health_check(start, method, status):
    process = start(ENGINE.format(method), "child processes killed", "--should=answer at least 60 %")
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, "let its check_health raise" in output) == (status, bool(status)), output


def test_a_killed_actor_is_not_advised_to_get_the_restarts_that_it_has(start):
    process = start(RESTARTED_STORE, "actor killed", "--target=the node of actor Store", "--expect=42")
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, "actor Store, which lost its state" in output) == (1, True), output
    assert ("max_restarts" in output, "num_replicas" in output) == (False, False), output


def test_a_killed_actor_of_a_job_is_advised_the_retries_that_it_lacks(start):
    process = start(RARE_ACTOR.replace("(num_cpus=1)", "(num_cpus=1, max_restarts=-1)"), "actor killed")
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, "Hit: actor Single." in output) == (1, True), output
    assert ("give them max_task_retries" in output, "max_restarts" in output) == (True, False), output


def test_a_sound_service_passes_without_any_option(start):
    process = start(SOUND_SERVICE, "")
    output = process.communicate(timeout=900)[0]
    assert (process.returncode, output.count("\n  passed  ")) == (0, 8), output


def test_a_job_whose_task_is_retried_runs_once_for_each_fault(start, tmp_path):
    process = start(RETRIES, "raylet killed, power cut")
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, "Hit: task step" in output) == (0, True), output
    assert sorted(run.name for run in (tmp_path / "results/try/jobs").iterdir()) == ["001", "002", "003"], output


@pytest.mark.parametrize(
    ("program", "keep", "status"), [(SECRET_JOB, "1", 0), (SECRET_SERVICE, "on-fail", 1)], ids=["job", "service"]
)
def test_a_printed_secret_survives_a_power_cut_and_stays_nowhere(start, tmp_path, monkeypatch, program, keep, status):
    """The only worker loses its power, so the service stalls, and evidence is collected."""
    monkeypatch.setenv("SHOP_KEY", SECRET)
    monkeypatch.setenv("KEEP_LAB", keep)
    process = start(program, "power cut", "--workers=1", "--env=API_KEY={{env.SHOP_KEY}}", "--save=saved.robot")
    output = process.communicate(timeout=600)[0]
    assert (process.returncode, "Without Faults" in output, SECRET in output) == (status, False, False), output
    files = {path: path.read_text(errors="replace") for path in tmp_path.rglob("*") if path.is_file()}
    assert [path for path, text in files.items() if SECRET in text or "assert key[" in text] == [tmp_path / "app.py"]
    assert any("the key is [secret]" in text for text in files.values())
    lab = Lab.attach(LAB)
    assert [node.run(SEARCH, user="sage", stdin=SECRET).stdout for node in lab.nodes] == [""] * len(lab.nodes)
    assert lab.run("worker-1", SEARCH, user="sage", stdin=f"the key is {'*' * len(SECRET)}").stdout


def test_a_killed_run_leaves_no_secret_in_a_kept_lab(start, monkeypatch):
    monkeypatch.setenv("SHOP_KEY", SECRET)
    monkeypatch.setenv("KEEP_LAB", "1")
    program = f"{USE_SECRET}\nuse_secret()\nopen('/tmp/began', 'w')\ntime.sleep(600)"
    process = start(program, "frozen", "--workers=1", "--env=API_KEY={{env.SHOP_KEY}}")
    has_begun = [Path(sys.executable).with_name("sage-lab"), "ssh", "--name", LAB, "head", "test -e /tmp/began"]
    assert poll(
        lambda: not subprocess.run(has_begun, capture_output=True, check=False).returncode,
        Deadline(300),
        interval_seconds=1,
    )
    lab = Lab.attach(LAB)

    def find_secret():
        return "".join(node.run(SEARCH, user="sage", stdin=SECRET).stdout for node in lab.nodes)

    assert "secrets.sh" in find_secret()
    run = psutil.Process(process.pid)
    for member in [run, *run.children()]:
        member.kill()
    assert poll(lambda: not find_secret(), Deadline(60), interval_seconds=1), find_secret()


def test_a_pipe_gets_progress_and_an_interrupted_job_keeps_its_output(start, tmp_path):
    process = start("import signal\nprint('so far')\nopen('/tmp/began', 'w')\nsignal.pause()", "frozen")
    has_begun = [Path(sys.executable).with_name("sage-lab"), "ssh", "--name", LAB, "head", "test -e /tmp/began"]
    for line in process.stdout:
        if line.startswith("  [") and not subprocess.run(has_begun, capture_output=True, check=False).returncode:
            break
    process.send_signal(signal.SIGINT)
    assert "The run was interrupted" in process.communicate(timeout=120)[0]
    assert (tmp_path / "results/try/jobs/001/stdout.txt").read_text() == "so far\n"


@pytest.mark.usefixtures("start")
@pytest.mark.parametrize(("retries", "status"), [(3, 0), (0, 1)])
def test_init_writes_a_suite_for_a_manifest_and_its_cluster(tmp_path, retries, status):
    manifest = get_bundled_path("resources/applications/sums/ray-job.yaml").read_text()
    check = "    ray.init()\n    assert ray.cluster_resources()['CPU'] == 2\n    @ray.remote"
    (tmp_path / "job.yaml").write_text(manifest.replace('"3"', f'"{retries}"').replace("    @ray.remote", check))
    sage_test, environ = Path(sys.executable).with_name("sage-test"), {**os.environ, "SAGE_LAB": LAB}
    subprocess.run([sage_test, "init"], cwd=tmp_path, check=True)
    command = [sage_test, "run", "--test", "*Killed Raylet", "robot/application.robot"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False, timeout=600)
    assert (done.returncode, "give it max_retries" in done.stdout) == (status, bool(status)), done.stdout


def test_a_run_meets_no_daemon_or_unnamed_actor_of_the_last_one(start):
    process = start(LEAVES_THINGS, "no fault", "--workers=1")
    output = process.communicate(timeout=300)[0]
    assert process.returncode == 0, output
