"""Randomizes the cluster's configuration, because defaults would hide settings that the managers fail to pass on."""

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
"""Selects the lab's unchanged configuration, with Ray's documented ports, directories and sizes."""
PORTS = range(7000, 9000)
"""Ports that are free on the nodes and outside Ray's worker port range."""
SERVE_PORT = 8000
"""Ray Serve's default port."""
METRICS_PORT = "--metrics-export-port=9123"
"""A test value for the head's `ray_args`: no configuration key sets it, and the raylet's command line shows it."""


def randomize_config(config: ConfigManager, chosen: str = "") -> None:
    """Set random ports, directories and sizes in the configuration.

    ``chosen`` is the seed of an earlier run, `DOCUMENTED` to change nothing, or empty for a new seed.
    """
    if chosen == DOCUMENTED or config.get("head.head_port") in PORTS or Membership(config.path).wanted():
        return  # a kept lab or a running cluster, which would not be found with other directories
    seed = int(chosen) if chosen else secrets.randbelow(10_000)
    logger.info(f"configuration {seed}; for the same again: --variable CONFIGURATION:{seed}", also_console=True)
    settings = random_settings(seed)
    if config.get("head.dashboard") is False:  # such a lab has no Ray Client server either
        del settings["head"]["ray_client_server_port"]
    for section, values in settings.items():
        config.set(section, {**config.get(section), **values})
    config.set("head.ray_args", [*config.get("head.ray_args"), METRICS_PORT])
    config.set("cluster.keepalive", FAST_KEEPALIVE)


def random_settings(seed: int) -> dict[str, dict[str, object]]:
    """The random settings for a seed, by configuration section."""
    rng = random.Random(seed)  # noqa: S311 - no secret
    head_port, dashboard_port, client_port = rng.sample([port for port in PORTS if port != SERVE_PORT], 3)
    head = {
        "head_port": head_port,
        "dashboard_port": dashboard_port,
        "ray_client_server_port": client_port,
        "temp_dir": f"/tmp/ray/{rng.choice(DIRECTORIES)}",
        "log_dir": f"~/.sage/logs/{rng.choice((*DIRECTORIES, 'é 雷'))}",
    }
    worker = {
        "temp_dir": f"/tmp/ray/{rng.choice(DIRECTORIES)}",
        "object_store_memory": rng.randrange(80_000_000, 90_000_000),
    }
    # The command timeout is shorter than most operations, which must use their own timeouts.
    return {"head": head, "worker": worker, "ssh": {"command_timeout": scaled(3.0)}}
