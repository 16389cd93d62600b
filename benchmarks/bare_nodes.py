"""From bare nodes to the first task with warm caches: by the manager, and by the same steps over parallel OpenSSH."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.cpu import await_quiet
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, measured_lab
from benchmarks.samples import in_turn, measure, shown_ratio
from benchmarks.start import MANAGER, Starts
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.config.schema import Config, DeployConfig
from sage_cluster.environment.lock import Platform
from sage_cluster.environment.packages import Packages
from sage_cluster.nodes.spec import RayNode, head_node, worker_nodes
from sage_lab import Lab

BY_HAND = "by hand"
PYTHON, RAY, PLATFORM = "3.13", "2.61", Platform("x86_64", 28)
ROOT = "/home/sage/.sage/environments"
PREFIX = f"{ROOT}/current"
COMMAND_SECONDS = 600.0
INSTALL = (
    f"cd {ROOT} && (echo @EXPLICIT; ls $PWD/*.conda) >list.txt && "
    f"HOME=$PWD ./micromamba create -qy --offline -r $PWD/root -p {PREFIX} -f list.txt && "
    f"HOME=$PWD {PREFIX}/bin/uv pip install -q --no-index --no-deps --python {PREFIX}/bin/python *.whl"
)


def measure_bare_nodes(name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Install, start and run a task on every node, ``repeat`` times in each way."""
    packages = Packages(DeployConfig(), log)
    files, samples = list(packages.files(packages.lock(PYTHON, RAY, PLATFORM), PLATFORM)), []
    with measured_lab(name, workers) as lab:
        config = ConfigManager(lab.config_path)
        for section in ("head", "remote"):
            config.set(f"{section}.python_path", f"{PREFIX}/bin/python")
            config.set(f"{section}.ray_command", f"{PREFIX}/bin/ray")
        starts = Starts(lab)
        config.set("cluster.python_version", PYTHON)
        config.set("cluster.ray_version", RAY)
        ways = {MANAGER: partial(_by_manager, lab), BY_HAND: partial(_by_hand, starts, files)}
        for number in range(repeat):
            for way in in_turn(list(ways), number):
                for node in lab.nodes:
                    node.run(["rm", "-rf", ROOT], timeout=COMMAND_SECONDS)
                await_quiet(lab.name)
                samples.append(measure(way, number, starts.until_first_task(ways[way]), lab.name, children=True))
                log(f"bare nodes, round {number + 1}, {way}: {samples[-1].seconds:.1f} s {samples[-1].error}")
                starts.stop()
    ratio = shown_ratio(samples, MANAGER, BY_HAND)
    return {"workers": workers, "ratio": ratio, "samples": [sample.to_dict() for sample in samples]}


def _by_manager(lab: Lab) -> dict[str, Any]:
    manager = ClusterManager(ConfigManager(lab.config_path))
    result = manager.start_cluster()
    manager.close()
    if not result.success:
        raise BenchmarkError(result.message, where=MANAGER, fix="see the logs of that node")
    return {"nodes": {node.name: round(node.elapsed, 3) for node in result.nodes}}


def _by_hand(starts: Starts, files: list[Path]) -> dict[str, Any]:
    config = starts.config
    head, workers = head_node(config), worker_nodes(config)

    def install(node: RayNode) -> None:
        _run(config, "ssh", node.name, f"mkdir -p {ROOT}")
        _run(config, "scp", *map(str, files), f"{node.name}:{ROOT}")
        _run(config, "ssh", node.name, INSTALL)

    with ThreadPoolExecutor() as pool:
        list(pool.map(install, [head, *workers]))
        return {"nodes": [starts.ray_start(head), *pool.map(starts.ray_start, workers)]}


def _run(config: Config, program: str, *arguments: str) -> None:
    ssh = config.ssh
    login = [f"-oUser={ssh.user}", f"-oIdentityFile={ssh.key_path}", f"-oUserKnownHostsFile={ssh.known_hosts}"]
    argv = [program, "-oBatchMode=yes", *login, *arguments]
    done = subprocess.run(
        argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
    )
    if done.returncode:
        raise BenchmarkError(done.stderr[-1000:], where=program, fix="run it by hand")
