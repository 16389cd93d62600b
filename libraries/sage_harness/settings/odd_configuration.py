"""Randomizes the cluster's configuration.

With default values, a test would not notice if the cluster manager failed to pass a setting to Ray. Random values
expose such a bug.
"""

from __future__ import annotations

import random
import secrets

from robot.api import logger

from sage_cluster import ConfigManager
from sage_cluster.config.schema import FAST_KEEPALIVE_SECONDS
from sage_cluster.coordination.membership import Membership
from sage_harness.invocation import CONFIGURATION_VARIABLE, remember_seed
from sage_harness.waiting import scale_seconds
from sage_results.report.baseline import RANDOMIZED_RAY_DIRECTORY_NAMES

NO_RANDOMIZATION_SEED = "documented"
"""A special seed that turns randomization off, so that Ray's documented ports, directories and sizes are used."""
RANDOM_PORT_RANGE = range(7000, 9000)
"""Ports that are free on the nodes and outside Ray's worker port range."""
RAY_SERVE_DEFAULT_PORT = 8000
"""Ray Serve's default port."""
METRICS_PORT_OPTION = "--metrics-export-port=9123"
"""A command-line option for testing that the head's `ray_args` reach Ray.

No configuration key sets this option, and it is visible in the raylet's command line.
"""


def randomize_config(config: ConfigManager, requested_seed: str = "", *, is_warm: bool = False) -> None:
    """Set random ports, directories and sizes in the configuration.

    Pass the seed of an earlier run as ``requested_seed`` to repeat that run's settings. The special seed "documented"
    leaves the configuration unchanged. By default, a new seed is generated. ``is_warm`` says that the caller has the
    configuration of any running cluster.
    """
    if (
        requested_seed == NO_RANDOMIZATION_SEED
        or config.get("head.head_port") in RANDOM_PORT_RANGE
        or (not is_warm and Membership(config.path).read_wanted_nodes())
    ):
        return  # the cluster may already be running, and new directories would hide it from the manager
    seed = int(requested_seed) if requested_seed else secrets.randbelow(10_000)
    logger.info(f"configuration {seed}; to reproduce it: --variable CONFIGURATION:{seed}", also_console=True)
    remember_seed(CONFIGURATION_VARIABLE, seed)
    settings = generate_random_settings(seed)
    if config.get("head.dashboard") is False:  # its Ray may lack the client server's packages too
        del settings["head"]["ray_client_server_port"]
    for section, values in settings.items():
        config.set(section, {**config.get(section), **values})
    config.set("head.ray_args", [*config.get("head.ray_args"), METRICS_PORT_OPTION])
    config.set("cluster.keepalive", FAST_KEEPALIVE_SECONDS)


def generate_random_settings(seed: int) -> dict[str, dict[str, object]]:
    """Generate random settings from a seed, and return them grouped by configuration section."""
    rng = random.Random(seed)  # noqa: S311 - must be reproducible, not secret
    head_port, dashboard_port, client_port = rng.sample(
        [port for port in RANDOM_PORT_RANGE if port != RAY_SERVE_DEFAULT_PORT], 3
    )
    head_settings = {
        "head_port": head_port,
        "dashboard_port": dashboard_port,
        "ray_client_server_port": client_port,
        "temp_dir": f"/tmp/ray/{rng.choice(RANDOMIZED_RAY_DIRECTORY_NAMES)}",
        "log_dir": f"~/.sage/logs/{rng.choice((*RANDOMIZED_RAY_DIRECTORY_NAMES, 'é 雷'))}",
    }
    worker_settings = {
        "temp_dir": f"/tmp/ray/{rng.choice(RANDOMIZED_RAY_DIRECTORY_NAMES)}",
        "object_store_memory": rng.randrange(80_000_000, 90_000_000),
    }
    # The command timeout is shorter than most operations, which must use their own timeouts.
    return {"head": head_settings, "worker": worker_settings, "ssh": {"command_timeout": scale_seconds(3.0)}}
