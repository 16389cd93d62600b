"""Every file gets the keepalive; the user's own Ray settings take precedence."""

import json

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.starting.keepalive import KEEPALIVE_INTERVAL_KEY, SYSTEM_CONFIG_OPTION
from sage_cluster.on_node.starting.start import build_ray_start_argv
from sage_cluster.on_node.system.environment import RayEnvironment

KEEPALIVE_TIMEOUT_KEY = "grpc_client_keepalive_timeout_ms"


def system_config(node):
    last = build_ray_start_argv(node.spec, RayEnvironment("ray", "python", (), node.spec["env"]), "192.0.2.1")[-1]
    return json.loads(last.partition("=")[2]) if last.startswith(SYSTEM_CONFIG_OPTION) else {}


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [({}, {KEEPALIVE_INTERVAL_KEY: 90_000}), ({"keepalive": None}, {}), ({"keepalive": 300}, {})],
)
def test_the_head_gets_it_unless_the_file_asks_for_rays_own(cluster, expected):
    config = Config.model_validate({"workers_ssh_hosts": "worker", "cluster": cluster})
    assert system_config(get_head_node(config)) == expected
    assert not system_config(get_worker_nodes(config)[0])


@pytest.mark.parametrize(
    ("head", "expected"),
    [
        ({"env": {f"RAY_{KEEPALIVE_INTERVAL_KEY}": "300000"}}, {}),
        ({"env": {f"RAY_{KEEPALIVE_TIMEOUT_KEY}": "600000"}}, {KEEPALIVE_INTERVAL_KEY: 10_000}),
        ({"ray_args": [f'{SYSTEM_CONFIG_OPTION}={{"{KEEPALIVE_INTERVAL_KEY}": 7}}']}, {KEEPALIVE_INTERVAL_KEY: 7}),
        (
            {"ray_args": [SYSTEM_CONFIG_OPTION, f'{{"other": 1, "{KEEPALIVE_TIMEOUT_KEY}": 7}}']},
            {KEEPALIVE_INTERVAL_KEY: 10_000, KEEPALIVE_TIMEOUT_KEY: 7, "other": 1},
        ),
    ],
)
def test_the_users_ray_settings_take_precedence(head, expected):
    assert system_config(get_head_node(Config.model_validate({"head": head, "cluster": {"keepalive": 10}}))) == expected
