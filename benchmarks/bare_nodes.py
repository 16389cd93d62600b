"""Measures the time to install Python and Ray on empty nodes, start a cluster and run a first task.

sage-cluster is compared with a script that runs the same steps on the nodes in parallel, using OpenSSH. All downloads
are already cached.
"""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.samples import format_ratio, measure_call, order_variants_for_round
from benchmarks.start import MANAGER_VARIANT, ClusterStarter
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.config.schema import Config, DeployConfig
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.provisioning.environments.lock import Platform
from sage_cluster.provisioning.environments.packages import PackageCache
from sage_lab import Lab

MANUAL_VARIANT = "by hand"
PYTHON_VERSION, RAY_VERSION, NODE_PLATFORM = "3.13", "2.61", Platform("x86_64", 28)
ENVIRONMENTS_DIRECTORY = "/home/sage/.sage/environments"
INSTALL_PREFIX = f"{ENVIRONMENTS_DIRECTORY}/current"
COMMAND_TIMEOUT_SECONDS = 600.0
INSTALL_COMMAND = (
    f"cd {ENVIRONMENTS_DIRECTORY} && (echo @EXPLICIT; ls $PWD/*.conda) >list.txt && "
    f"HOME=$PWD ./micromamba create -qy --offline -r $PWD/root -p {INSTALL_PREFIX} -f list.txt && "
    f"HOME=$PWD {INSTALL_PREFIX}/bin/uv pip install -q --no-index --no-deps --python {INSTALL_PREFIX}/bin/python *.whl"
)


def measure_bare_nodes(lab_name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Time installing Ray, starting the cluster and running a task on every node.

    This is done ``repeat`` times with sage-cluster, and ``repeat`` times with plain OpenSSH commands.
    """
    package_cache = PackageCache(DeployConfig(), log)
    package_files = list(
        package_cache.fetch_files(
            package_cache.resolve_lockfile(PYTHON_VERSION, RAY_VERSION, NODE_PLATFORM), NODE_PLATFORM
        )
    )
    samples = []
    with temporary_lab(lab_name, workers) as lab:
        config = ConfigManager(lab.config_path)
        for section in ("head", "remote"):
            config.set(f"{section}.python_path", f"{INSTALL_PREFIX}/bin/python")
            config.set(f"{section}.ray_command", f"{INSTALL_PREFIX}/bin/ray")
        starter = ClusterStarter(lab)
        config.set("cluster.python_version", PYTHON_VERSION)
        config.set("cluster.ray_version", RAY_VERSION)
        start_functions_by_variant = {
            MANAGER_VARIANT: partial(_install_and_start_with_manager, lab),
            MANUAL_VARIANT: partial(_install_and_start_manually, starter, package_files),
        }
        for round_index in range(repeat):
            for variant in order_variants_for_round(list(start_functions_by_variant), round_index):
                for node in lab.nodes:
                    node.run(["rm", "-rf", ENVIRONMENTS_DIRECTORY], timeout=COMMAND_TIMEOUT_SECONDS)
                wait_for_idle_cpu(lab.name)
                samples.append(
                    measure_call(
                        variant,
                        round_index,
                        starter.wrap_with_smoke_test(start_functions_by_variant[variant]),
                        lab.name,
                        include_children=True,
                    )
                )
                log(f"bare nodes, round {round_index + 1}, {variant}: {samples[-1].seconds:.1f} s {samples[-1].error}")
                starter.stop()
    ratio_text = format_ratio(samples, MANAGER_VARIANT, MANUAL_VARIANT)
    return {"workers": workers, "ratio": ratio_text, "samples": [sample.to_dict() for sample in samples]}


def _install_and_start_with_manager(lab: Lab) -> dict[str, Any]:
    manager = ClusterManager(ConfigManager(lab.config_path))
    result = manager.start_cluster()
    manager.close()
    if not result.success:
        raise BenchmarkError(result.message, where=MANAGER_VARIANT, fix="see the logs of that node")
    return {"nodes": {node.name: round(node.elapsed, 3) for node in result.nodes}}


def _install_and_start_manually(starter: ClusterStarter, package_files: list[Path]) -> dict[str, Any]:
    config = starter.config
    head, workers = get_head_node(config), get_worker_nodes(config)

    def install_ray_on_node(node: RayNode) -> None:
        _run_openssh(config, "ssh", node.name, f"mkdir -p {ENVIRONMENTS_DIRECTORY}")
        _run_openssh(config, "scp", *map(str, package_files), f"{node.name}:{ENVIRONMENTS_DIRECTORY}")
        _run_openssh(config, "ssh", node.name, INSTALL_COMMAND)

    with ThreadPoolExecutor() as pool:
        list(pool.map(install_ray_on_node, [head, *workers]))
        return {"nodes": [starter.run_ray_start(head), *pool.map(starter.run_ray_start, workers)]}


def _run_openssh(config: Config, program: str, *arguments: str) -> None:
    ssh_config = config.ssh
    login_options = [
        f"-oUser={ssh_config.user}",
        f"-oIdentityFile={ssh_config.key_path}",
        f"-oUserKnownHostsFile={ssh_config.known_hosts}",
    ]
    argv = [program, "-oBatchMode=yes", *login_options, *arguments]
    result = subprocess.run(
        argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_SECONDS, check=False
    )
    if result.returncode:
        raise BenchmarkError(result.stderr[-1000:], where=program, fix="run it by hand")
