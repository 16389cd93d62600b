"""Compares a start in a container image with `docker run` and `ray start` by hand, until a task has run on each node.

It needs the lab of ``scripts/engines/with-lab.sh docker``. The image is on the nodes before anything is timed.
"""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.samples import format_ratio, measure_call, order_variants_for_round
from benchmarks.start import MANAGER_VARIANT, ClusterStarter
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_lab import Lab

MANUAL_VARIANT = "by hand"


def measure_image_start(repeat: int) -> dict[str, Any]:
    """Time both ways ``repeat`` times. Raises BenchmarkError."""
    lab = Lab.attach()
    starter = ClusterStarter(lab)
    head, workers = get_head_node(starter.config), get_worker_nodes(starter.config)

    def run(node: RayNode, command: str) -> None:
        result = lab.run(node.name, ["sh", "-c", command], user="sage", timeout=starter.config.cluster.start_timeout)
        if result.returncode:
            raise BenchmarkError(result.stderr[-1000:], where=node.name, fix="run it by hand")

    def start_node(node: RayNode) -> None:
        run(
            node,
            "docker run -d --name manual --init --network host --ipc host --user $(id -u):100 --entrypoint sleep "
            f"-v /tmp/ray:/tmp/ray -e RAY_AUTH_MODE=disabled {node.spec['container']['name']} 9999 && "
            f"docker exec manual {shlex.join(starter.build_start_command(node))}",
        )

    def start_by_hand() -> dict[str, Any]:
        start_node(head)
        with ThreadPoolExecutor() as pool:
            list(pool.map(start_node, workers))
        return {}

    starts = {MANAGER_VARIANT: starter.start_functions_by_variant[MANAGER_VARIANT], MANUAL_VARIANT: start_by_hand}
    starts[MANAGER_VARIANT]()  # pulls the image
    starter.stop()
    samples = []
    for round_index in range(repeat):
        for variant in order_variants_for_round(list(starts), round_index):
            # These nodes have no cgroup that would tell their load from that of others during a sample.
            background_load = wait_for_idle_cpu()
            sample = measure_call(variant, round_index, starter.wrap_with_smoke_test(starts[variant]))
            samples.append(replace(sample, others_cores=background_load))
            log(f"image, round {round_index + 1}, {variant}: {sample.seconds:.1f} s {sample.error}")
            for node in (head, *workers):
                run(node, "docker rm --force manual")
            starter.stop()
    ratio_text = format_ratio(samples, MANAGER_VARIANT, MANUAL_VARIANT)
    return {"workers": len(workers), "ratio": ratio_text, "samples": [sample.to_dict() for sample in samples]}
