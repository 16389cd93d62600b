"""Runs several rounds of fault injection against sage-cluster's own processes and files.

Each round has its own random seed. Run this benchmark with `python -m benchmarks controller`.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import yaml

from benchmarks.controller.commands import ControllerHarness
from benchmarks.controller.faults import FAULT_INJECTORS, run_and_kill_commands
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.simulation.nodes import simulated_nodes
from sage_cluster import ConfigManager
from sage_lab.machine import kernel

WORKER_COUNT = 3
TMPFS_OPTIONS = "size=8m,mode=700"
RECOVERY_SETTINGS = {
    "heartbeat_interval": 0.2,
    "suspect_after": 1.5,
    "silent_after": 2.5,
    "backoff": 0.1,
    "attempts": 50,
}
COMMENT_TO_PRESERVE = "# what its operator says of this cluster\n"


def run_fault_rounds(rounds: int, kill_count: int, seed: int) -> dict[str, Any]:
    """Run several rounds of fault injection. Each round kills every tested command ``kill_count`` times.

    Return each round's random seed, duration and error message (``problem``), which is empty if the round passed.
    Raises BenchmarkError.
    """
    if os.geteuid():
        raise BenchmarkError("mounting the test disk needs root", where="controller", fix="run it as root")
    kernel.unshare(kernel.CLONE_NEWNS)  # so that the mounts disappear with this process
    kernel.mount("none", Path("/"), flags=kernel.MS_REC | kernel.MS_SLAVE)
    results = []
    with (
        simulated_nodes(WORKER_COUNT + 1) as simulation_config,
        TemporaryDirectory(prefix="sage-controller-") as temp_directory,
    ):
        for round_seed in range(seed, seed + rounds):
            started_at = time.monotonic()
            problem = _run_round(simulation_config, Path(temp_directory), Random(round_seed), kill_count)
            results.append({"seed": round_seed, "seconds": time.monotonic() - started_at, "problem": problem})
            log(f"controller, seed {round_seed}: {problem or 'nothing lost'}, {results[-1]['seconds']:.0f} s")
    return {"rounds": results}


def _run_round(simulation_config: ConfigManager, directory: Path, rng: Random, kill_count: int) -> str:
    mount_point = directory / "disk"
    mount_point.mkdir(exist_ok=True)
    kernel.mount("sage-controller", mount_point, "tmpfs", options=TMPFS_OPTIONS)
    harness = _create_controller_harness(simulation_config, mount_point / "config.yaml", directory / "output")
    try:
        # In half of the rounds, the killed operations also start and stop a supervisor.
        harness.config.set("recovery.enabled", rng.random() < 0.5)  # noqa: PLR2004
        run_and_kill_commands(harness, rng, kill_count)
        harness.config.set("recovery.enabled", True)
        for inject_fault in rng.sample(FAULT_INJECTORS, len(FAULT_INJECTORS)):
            harness.run_checked("start")
            inject_fault(harness, rng)
            harness.wait_for_node_states("running")
            harness.check_no_data_lost(inject_fault.__name__)
        harness.run_checked("stop")
        harness.wait_for_node_states("stopped")
        return f"supervisor {supervisor_pids} is left" if (supervisor_pids := harness.find_supervisor_pids()) else ""
    except BenchmarkError as error:
        return str(error)
    finally:
        harness.kill_supervisors()
        kernel.umount(mount_point, kernel.MNT_DETACH)


def _create_controller_harness(
    simulation_config: ConfigManager, config_path: Path, output_path: Path
) -> ControllerHarness:
    """Write a configuration file to ``config_path`` and return a `ControllerHarness` that uses it.

    The last worker is left out of the file, so that scaling commands can add it.
    """
    config = simulation_config.load_config()
    *workers, spare_host = config["workers_ssh_hosts"].split(",")
    config |= {"workers_ssh_hosts": ",".join(workers), "recovery": RECOVERY_SETTINGS}
    config_path.write_text(COMMENT_TO_PRESERVE + yaml.safe_dump(config), encoding="utf-8")
    return ControllerHarness(config_path, output_path, spare_host)
