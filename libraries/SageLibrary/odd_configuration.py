"""The configuration of the lab's cluster, odd on purpose: defaults hide values that the managers fail to pass on."""

from __future__ import annotations

import random
import secrets

from robot.api import logger

from sage_cluster import ConfigManager
from sage_cluster.config.schema import FAST_KEEPALIVE
from sage_cluster.coordination.membership import Membership
from sage_results.report.baseline import DIRECTORIES
from SageLibrary.waiting import scaled

DOCUMENTED = "documented"
"""The configuration as the lab writes it: with the ports, directories and sizes that Ray and its documents have."""
PORTS = range(7000, 9000)
"""Free on the nodes, and none that Ray gives to its workers."""
SERVE_PORT = 8000
"""Ray Serve listens there by default."""
METRICS_PORT = "--metrics-export-port=9123"
"""For the head's `ray_args`: no other key of the configuration stands for it, and the raylet shows it."""


def make_odd(config: ConfigManager, chosen: str = "") -> None:
    """Give the head, the dashboard and Ray's client ports of their own, and so on; sizes differ from node to node.

    ``chosen`` is the number that an earlier run printed, `DOCUMENTED` to change nothing, or nothing for a new number.
    """
    if chosen == DOCUMENTED or config.get("head.head_port") in PORTS or Membership(config.path).wanted():
        return  # a kept lab, or one whose cluster runs: with other directories it would not be found
    seed = int(chosen) if chosen else secrets.randbelow(10_000)
    logger.info(f"configuration {seed}; for the same again: --variable CONFIGURATION:{seed}", also_console=True)
    odd = odd_values(seed)
    if config.get("head.dashboard") is False:  # the Ray of such a lab has no server for its client either
        del odd["head"]["ray_client_server_port"]
    for section, values in odd.items():
        config.set(section, {**config.get(section), **values})
    config.set("head.ray_args", [*config.get("head.ray_args"), METRICS_PORT])
    config.set("cluster.keepalive", FAST_KEEPALIVE)


def odd_values(seed: int) -> dict[str, dict[str, object]]:
    """What `make_odd` sets, by section."""
    chance = random.Random(seed)  # noqa: S311 - no secret
    head_port, dashboard_port, client_port = chance.sample([port for port in PORTS if port != SERVE_PORT], 3)
    head = {
        "head_port": head_port,
        "dashboard_port": dashboard_port,
        "ray_client_server_port": client_port,
        "temp_dir": f"/tmp/ray/{chance.choice(DIRECTORIES)}",
        "log_dir": f"~/.sage/logs/{chance.choice((*DIRECTORIES, 'é 雷'))}",
    }
    worker = {
        "temp_dir": f"/tmp/ray/{chance.choice(DIRECTORIES)}",
        "object_store_memory": chance.randrange(80_000_000, 90_000_000),
    }
    # Shorter than most operations: each of them has a time of its own.
    return {"head": head, "worker": worker, "ssh": {"command_timeout": scaled(3.0)}}
