"""Record a commit as a release: ``python -m tests.releases.add COMMIT``, as root.

Its own code describes its interface, and writes the stored files: on a lab of containers it repairs a fault in a suite,
then starts a cluster with its supervisor, and injects a fault; the files are copied while it is active.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from tests.releases import HERE, PLACEHOLDER
from tests.releases.checkout import PROJECT, Checkout

LAB = "stored"
SUITE = """*** Settings ***
Resource          ../resources/cluster.resource
Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Leave The Lab

*** Test Cases ***
A Killed Raylet
    Fault Should Be Repaired    raylet killed    worker-1
"""
STORED = (
    "init.yaml",
    *(f"results/{name}" for name in ("*.json", "history.jsonl", "output.xml")),
    *(f"labs/{LAB}/{name}" for name in ("*.json", "*.jsonl", "*.yaml", "faults/*.json", "pace", "slowdown")),
    *(f"labs/{LAB}/.config.yaml.{name}" for name in ("wanted", "supervisor")),
)


def add(commit: str) -> Path:
    """Write the release's directory, and return it."""
    short = subprocess.check_output(["git", "rev-parse", "--short=7", f"{commit}^{{commit}}"], cwd=PROJECT, text=True)
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        work.chmod(0o755)
        release, recorded = Checkout(commit, work / "checkout"), work / "recorded"
        recorded.mkdir()
        (recorded / "interface.json").write_text(release.run(sys.executable, HERE / "interface.py", release.root))
        pack = ["tar", "--create", "--gzip", "--sort=name", "--mtime=@0", "--owner=0", "--group=0", "--numeric-owner"]
        suites = [path for end in ("robot", "resource") for path in release.root.glob(f"r*/**/*.{end}")]
        release.run(*pack, "--file", recorded / "suites.tar.gz", *sorted(p.relative_to(release.root) for p in suites))
        _store(release, work, recorded / "stored")
        target = HERE / short.strip()
        shutil.rmtree(target, ignore_errors=True)
        return Path(shutil.copytree(recorded, target))


def _store(release: Checkout, work: Path, target: Path) -> None:
    lab, cluster = release.command("sage-lab"), release.command("sage-cluster")
    place = {"SAGE_LAB_HOME": work / "labs", "SAGE_LAB": LAB, "KEEP_LAB": 1}
    (release.root / "robot" / "stored.robot").write_text(SUITE)
    release.run(*cluster, "--config", work / "init.yaml", "config", "init")
    try:
        robot = [sys.executable, "-m", "robot", "--outputdir", work / "results", "--loglevel", "NONE"]
        release.run(*robot, "robot/stored.robot", **place)
        release.run(*lab, "exec", "--", *cluster, "start", **place)
        with ThreadPoolExecutor() as pool:  # the command returns when the fault is healed
            fault = pool.submit(release.run, *lab, "faults", "inject", "sshd down", "new-worker", **place)
            events = work / "labs" / LAB / "faults.jsonl"
            assert not wait_while(
                lambda: events.read_text().count('"effective"') < 2, Deadline(30), interval_seconds=0.2
            )
            _copy(work, target)
            fault.result()
        release.run(*lab, "exec", "--", *cluster, "stop", **place)
    finally:
        release.run(*lab, "down", **place)


def _copy(work: Path, target: Path) -> None:
    for path in (found for pattern in STORED for found in work.glob(pattern)):
        copy = target / path.relative_to(work)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(_without_this_machine(path.read_text(), work))


def _without_this_machine(text: str, work: Path) -> str:
    for own, neutral in {
        str(work): PLACEHOLDER,
        sys.prefix: "/ENVIRONMENT",
        os.path.realpath(sys.base_prefix): "/PYTHON",
        f'"{socket.gethostname()}"': '"controller"',
        f'"{socket.gethostname()}:': '"controller:',
        os.uname().release: "6",
    }.items():
        text = text.replace(own, neutral)
    return text


if __name__ == "__main__":
    if len(sys.argv[1:]) != 1:
        sys.exit("Name the release's commit: make release COMMIT=...")
    sys.stdout.write(f"{add(sys.argv[1])}: commit it, and add the release to CHANGELOG.md\n")
