"""Uses of a release that make it store files. Each yields the files' patterns while they are ready to be copied."""

from __future__ import annotations

import base64
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import yaml

from sage_cli.waiting import Deadline, wait_while
from tests.releases import HERE
from tests.releases.checkout import Checkout
from tests.support.wheels import make_wheel

Patterns = Iterator[list[str]]
SUITE = """*** Settings ***
Resource          ../resources/cluster.resource
Suite Setup       Bring The Lab Up With A Running Cluster

*** Test Cases ***
{}
    {}
"""
RUN_ON_NODE = """
import sys
from sage_lab import Lab
done = Lab.attach().run(sys.argv[1], ["bash", "-o", "pipefail", "-c", sys.argv[2]], user="sage")
assert done.returncode == 0, done.stderr
print(done.stdout)
"""
PRINT_MACHINES = """
import json
from sage_lab import Lab
print(json.dumps([{"name": n.name, "role": n.role, "host": n.cluster_address} for n in Lab.attach().nodes]))
"""
RECORD = ".sage/state/*-cluster-*"


@dataclass(frozen=True)
class Stage:
    """A release, the directory in which it writes, and the name of its lab."""

    release: Checkout
    work: Path
    name: str = "stored"

    @property
    def lab_directory(self) -> Path:
        return self.work / "labs" / self.name

    def run(self, *argv: object, **environ: object) -> str:
        return self.release.run(*argv, SAGE_LAB_HOME=self.work / "labs", SAGE_LAB=self.name, KEEP_LAB=1, **environ)

    def lab(self, *arguments: object) -> str:
        return self.run(*self.release.command("sage-lab"), *arguments)

    def cluster(self, *arguments: object) -> str:
        return self.lab("exec", "--", *self.release.command("sage-cluster"), *arguments)

    def on_node(self, node: str, script: str) -> str:
        return self.run(sys.executable, "-c", RUN_ON_NODE, node, f"cd && {script}").strip()

    def robot(self, test: str, step: str) -> None:
        (self.release.root / "robot" / "stored.robot").write_text(SUITE.format(test, step))
        options = ["--outputdir", self.work / "results", "--loglevel", "NONE"]
        self.run(sys.executable, "-m", "robot", *options, "robot/stored.robot")

    def deploy(self, word: str) -> None:
        wheel = make_wheel(self.work / word, {"greeting/word.txt": word.encode()}, name="greeting")
        self.cluster("deploy", "--project", wheel)

    def fetch(self, node: str, pattern: str) -> str:
        """Copy files from a node's home, and return the pattern of the copies."""
        home = f"homes/{self.name}/{node}"
        (self.work / home).mkdir(parents=True)
        archive = base64.b64decode(self.on_node(node, f"tar --create --hard-dereference {pattern} | base64"))
        subprocess.run(["tar", "--extract", "--no-same-owner", "-C", self.work / home], input=archive, check=True)
        return f"{home}/**/*"

    @contextmanager
    def using_lab(self, name: str, *, workers: int = 0) -> Iterator[Stage]:
        """Remove the lab afterwards. Without ``workers``, a suite has to bring it up."""
        stage = replace(self, name=name)
        try:
            if workers:
                stage.lab("up", "--workers", workers)
            yield stage
        finally:
            try:
                if (stage.lab_directory / "config.supervisor.log").exists():
                    stage.cluster("stop")
            finally:
                stage.lab("down")


def _wait_until(is_done: Callable[[], object]) -> None:
    assert not wait_while(lambda: not is_done(), Deadline(90), interval_seconds=0.2)


def suite(stage: Stage) -> Patterns:
    """A new configuration, the results of a suite, and its lab with a supervised cluster and an active fault."""
    stage.run(*stage.release.command("sage-cluster"), "--config", stage.work / "init.yaml", "config", "init")
    with stage.using_lab("stored"), ThreadPoolExecutor() as pool:
        stage.robot("A Killed Raylet", "Fault Should Be Repaired    raylet killed    worker-1")
        stage.cluster("start")
        fault = pool.submit(stage.lab, "faults", "inject", "sshd down", "new-worker")  # returns when it is healed
        _wait_until(lambda: (stage.lab_directory / "faults.jsonl").read_text().count('"effective"') >= 2)
        yield [
            "init.yaml",
            *(f"results/{name}" for name in ("*.json", "history.jsonl", "output.xml")),
            *(f"labs/stored/{name}" for name in ("*.json", "*.jsonl", "*.yaml", "faults/*.json", "slowdown")),
            *(f"labs/stored/.config.yaml.{name}" for name in ("wanted", "supervisor")),
        ]
        fault.result()


def workload(stage: Stage) -> Patterns:
    """The history of a workload that meets a fault."""
    with stage.using_lab("stored"):
        stage.robot("Tasks", "Work Should Survive    raylet killed    worker-1    0 s    tasks    lose nothing")
        yield ["results/work/*.jsonl"]


def deployments(stage: Stage) -> Patterns:
    """A node's store after two deployments."""
    with stage.using_lab("deployments", workers=1) as own:
        own.deploy("first")
        own.deploy("second")
        not_data = "--exclude={lock,signatures.json,__pycache__,'*.py'}"
        yield [own.fetch("worker-1", f"{not_data} .sage/deploy")]


def record(stage: Stage) -> Patterns:
    """The cluster's record on the controller and on nodes, with a release, two jobs, a stopped worker and a pause."""
    with stage.using_lab("record", workers=2) as own:
        own.cluster("config", "set", "work.jobs", "{endless: sleep 3600, once: echo done}")
        own.deploy("first")
        own.cluster("start")
        _wait_until(lambda: "finished-" in own.on_node("head", f"ls {RECORD}"))
        own.cluster("worker", "stop", "worker-2")
        own.cluster("pause")
        names = ("config.yaml", ".config.yaml.intent", ".config.yaml.private/definition.secret")
        yield [
            *(f"labs/record/{name}" for name in names),
            *(own.fetch(node, f"--exclude='*lock' {RECORD}") for node in ("head", "worker-2")),
        ]


def uploads(stage: Stage) -> Patterns:
    """The head's files of a declared job that has an uploaded directory, and has failed."""
    with stage.using_lab("uploads", workers=1) as own:
        (own.work / "job").mkdir()
        (own.work / "job" / "run.sh").write_text("until [ -e /tmp/fail ]; do sleep 0.2; done; rm /tmp/fail; exit 3\n")
        job = {"entrypoint": "sh run.sh", "runtime_env": {"working_dir": str(own.work / "job")}, "retries": 1}
        own.cluster("config", "set", "work.jobs", json.dumps({"failing": job}))
        own.cluster("start")
        own.on_node("head", "touch /tmp/fail")
        _wait_until(lambda: "job-failures.json" in own.on_node("head", f"ls {RECORD}").split())
        yield [own.fetch("head", f"{RECORD}/{{work.json,job-failures.json,package-*}}")]


def static(stage: Stage) -> Patterns:
    """A lab of existing machines, which the containers of another lab play."""
    with stage.using_lab("machines", workers=1) as machines:
        inventory = {
            "user": "sage",
            "key": str(machines.lab_directory / "keys" / "sage"),
            "known_hosts": str(machines.lab_directory / "known_hosts"),
            "become": "none",
            "python": f"{sys.prefix}/bin/python",
            "ray": f"{sys.prefix}/bin/ray",
            "machines": json.loads(machines.run(sys.executable, "-c", PRINT_MACHINES)),
        }
        (path := stage.work / "inventory.yaml").write_text(yaml.safe_dump(inventory))
        lab = ["exec", "--", *stage.release.command("sage-lab")]
        try:
            machines.lab(*lab, "up", "--name", "static", "--provider", "static", "--inventory", path)
            yield [f"labs/static/{name}" for name in ("*.json", "*.jsonl", "*.yaml", "slowdown")]
        finally:
            machines.lab(*lab, "down", "--name", "static")


def vagrant(stage: Stage) -> Patterns:
    """The settings that ``vagrant up`` saves before it boots a machine, and the networks that it gives to libvirt."""
    (programs := stage.work / "bin").mkdir()
    shutil.copy(HERE / "virsh.sh", programs / "virsh")
    (stage.work / "vagrant" / "networks").mkdir(parents=True)
    stage.run(
        sys.executable,
        "-P",
        HERE / "before_vagrant_up.py",
        stage.work / "vagrant",
        PROGRAMS=programs,
        HOME=stage.work,
        VAGRANT_HOME=stage.work / "boxes",
        SAGE_BOX_DIRECTORY=stage.work / "boxes",
        SAGE_BOX="example/box",
        SAGE_ACCELERATION="qemu",
        SAGE_NETWORKS="198.18.8 198.18.9",
    )
    yield ["vagrant/sage-lab/settings.json", "vagrant/networks/*.xml"]


SCENARIOS = {
    scenario.__name__: contextmanager(scenario)
    for scenario in (suite, workload, deployments, record, uploads, static, vagrant)
}
