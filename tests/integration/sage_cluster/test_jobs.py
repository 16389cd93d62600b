"""Submitted jobs, `ssh`, plain directories and local working directories, on a cluster with a token."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import closing

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.nodes.spec import get_head_node
from sage_lab.machine.namespaces import call_on_host
from tests.support.projects import lay_out
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

PACKAGES = """
import ray
from ray.experimental.internal_kv import _internal_kv_list
ray.init()
print("packages", len(_internal_kv_list("GCS://")))
"""
SHOP = """
import os
from ray import serve

@serve.deployment
def shop(request):
    if request.url.path == "/crash":
        os._exit(1)
    return f"{os.environ['VERSION']} {os.getpid()}"

app = shop.bind()
"""
SERVE = "applications: [{import_path: 'service:app', runtime_env: {working_dir: ., env_vars: {VERSION: 3.10}}}]"
GET = "import sys, urllib.request as u; print(u.urlopen(sys.argv[1], timeout=30).read().decode())"
JOB = """
import ray, time
print("version", ray.get(ray.remote(resources={"worker": 1})(lambda: open("version").read()).remote()), flush=True)
time.sleep(600)
"""


@pytest.fixture(scope="module")
def cluster(lab, tmp_path_factory):
    directory = tmp_path_factory.mktemp("jobs")
    config = ConfigManager(lay_out(directory, {"config.yaml": lab.config_path.read_text()}) / "config.yaml")
    settings = {
        "recovery.enabled": False,
        "ssh.workers": [{"host": "worker-1"}],
        "cluster.auth_token_path": str(directory / "t"),
        "cluster.auth_fallback": True,
        "worker.env": {"MARK": "it's set"},
        "worker.resources": {"worker": 1},
        "head.sage_home": "~/.sage/jobs",
        "worker.sage_home": "~/.sage/jobs",
    }
    for key, value in settings.items():
        config.set(key, value)
    manager = ClusterManager(config)
    plain = lay_out(tmp_path_factory.mktemp("plain"), {"shop.py": "print('deployed')", "requirements.txt": ""})
    (plain / "model.bin").write_bytes(os.urandom(1 << 20))
    for result in (manager.deployment.deploy(project=plain), manager.start_cluster()):
        assert result.success, result.message
    yield manager
    assert manager.stop_cluster().success
    manager.close()


def run(cluster, *words, status=0, stdin=""):
    path = cluster.config.path
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", path, *words]
    done = subprocess.run(argv, cwd=path.parent, input=stdin, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr if status else done.stdout


def test_ssh_has_the_environment_of_the_running_ray(cluster):
    line = 'python -m shop; echo "$MARK$SAGE_CLUSTER_TEMP_DIR"'
    assert run(cluster, "ssh", "worker-1", line) == "deployed\nit's set\n"
    assert run(cluster, "ssh", "worker-1", stdin=line) == "deployed\nit's set\n"
    run(cluster, "ssh", "head", "ray", "job", "list")
    run(cluster, "ssh", "head", "exit 7", status=7)


def test_a_job_is_submitted_without_secrets_and_managed(cluster):
    lay_out(
        cluster.config.path.parent,
        {"run.sh": "echo files *; python -m lib.a; sleep 600", ".src/lib/a.py": "print('lib')"},
    )
    options = ["--no-wait", "--submission-id", "one", "--runtime-env-json", '{"py_modules": [".src/lib"]}']
    run(cluster, "submit", *options, "--", "sh", "run.sh")

    def read_job_output():
        # Ray flushes its own line after it has started the job, so that line can land between the job's.
        lines = run(cluster, "job", "logs", "one").splitlines()
        return [line for line in lines if line.startswith(("files", "lib"))]

    wait_for(read_job_output, ["files run.sh", "lib"], 60)
    assert run(cluster, "job", "list").splitlines()[1].split()[:2] == ["one", "RUNNING"]
    run(cluster, "job", "stop", "one")
    assert "files run.sh" in run(cluster, "job", "logs", "--follow", "one")
    assert "stopped" in run(cluster, "job", "status", "one")
    assert "no submitted job 'two'" in run(cluster, "job", "stop", "two", status=1)
    run(cluster, "job", "status", "--wait", "one", status=4)


def test_binary_output_is_shown_and_a_taken_id_is_refused(cluster):
    submit = ("submit", "--no-upload", "--submission-id", "bytes", "--", "printf", r"a\200\nlast words\n")
    assert "last words" in run(cluster, *submit).splitlines()
    assert "last words" in run(cluster, "job", "logs", "bytes").splitlines()
    errors = run(cluster, *submit, status=1)
    assert ("already exists" in errors, "Traceback" in errors) == (True, False)


def test_submit_follows_a_job_across_a_lost_ssh_connection(cluster, lab):
    gate, script = "/tmp/submit-gate", "echo one; until rm $0 2>/dev/null; do sleep 0.2; done; echo two"
    argv = [sys.executable, "-m", "sage_cluster.cli", "--config", cluster.config.path, "submit", "--no-upload", "--"]
    with subprocess.Popen([*argv, "sh", "-c", script, gate], stdout=subprocess.PIPE, text=True) as submit:
        try:
            assert "one\n" in submit.stdout
            processes = map(str.split, lab.run("head", ["ps", "-u", "sage", "-o", "pid=,comm="]).stdout.splitlines())
            sessions = [pid for pid, name, *_ in processes if name.startswith("sshd")]
            assert not lab.run("head", ["kill", "-KILL", *sessions]).returncode
        finally:
            lab.run("head", ["touch", gate], user="sage")
        rest = submit.stdout.read().splitlines()
    assert (submit.returncode, rest.count("one"), rest.count("two")) == (0, 0, 1)


def test_a_local_working_directory_is_uploaded_updated_and_restored(cluster):
    def await_version(version):
        wait_for(lambda: f"version {version}" in run(cluster, "job", "logs", "long"), True, 60)

    app = lay_out(cluster.config.path.parent / "app", {"job.py": JOB})
    (app / "model.bin").write_bytes(os.urandom(9 << 20))
    commands = {"long": "python job.py", "once": "true"}
    jobs = {name: {"entrypoint": line, "runtime_env": {"working_dir": "app"}} for name, line in commands.items()}
    cluster.config.set("work.jobs", jobs)
    for version in "12":
        (app / "version").write_text(version)
        run(cluster, "reconcile")
        await_version(version)
    # No job uses the first package any more, so Ray would have deleted an ordinary one.
    assert "packages 2" in run(cluster, "ssh", "head", "python", "-c", PACKAGES)
    run(cluster, "reconcile")
    assert "packages 1" in run(cluster, "ssh", "head", "python", "-c", PACKAGES)
    submitted = [job["submission_id"] or "" for job in json.loads(run(cluster, "job", "list", "--json"))]
    assert [sum(run_id.startswith(name) for run_id in submitted) for name in commands] == [2, 1]

    cluster.config.set("recovery.enabled", True)
    run(cluster, "start")
    (app / "version").write_text("not applied")
    with closing(ClusterContext.of(cluster.config)) as context:
        assert context.nodes.kill_raylet(get_head_node(cluster.config.load()))
    wait_for(lambda: "work restored" in run(cluster, "journal"), True, 180)
    await_version("2")


def test_a_serve_project_runs_from_a_plain_directory_and_replaces_its_only_replica(lab, cluster):
    def get(path):
        return lab.run(
            "head", [config.get("head.python_path"), "-c", GET, f"http://127.0.0.1:8000{path}"], timeout=60
        ).stdout.split()

    config, directory = cluster.config, cluster.config.path.parent
    lay_out(directory, {"shop/service.py": SHOP, "shop/serve.yaml": SERVE, "base/requirements.txt": "ray[serve]"})
    config.set("deploy.project", str(directory / "base"))
    config.set("work", {"serve": "shop/serve.yaml"})
    (platform,) = cluster.deployment.platforms()
    call_on_host(lambda: cluster.deployment.fetch(platform))
    run(cluster, "deploy", "--wait", "60")
    run(cluster, "restart", "--wait", "60")
    version, pid = get("/")
    assert version == "3.10"
    get("/crash")
    wait_for(lambda: get("/")[1:] not in ([], [pid]), True, 90)
