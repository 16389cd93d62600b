"""The odd configuration: whatever number is drawn, the managers take it, and the same number gives the same."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_cluster import ConfigManager
from sage_cluster.config.schema import Config
from sage_cluster.coordination.membership import Membership
from sage_harness.settings.odd_configuration import NO_RANDOMIZATION_SEED, generate_random_settings, randomize_config


@pytest.fixture
def config(tmp_path: Path) -> ConfigManager:
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head, head_port: 6379, ray_args: [--no-monitor]}\n")
    return ConfigManager(path)


def test_each_number_gives_a_configuration_that_loads_and_again_the_same() -> None:
    for seed in range(50):
        values = generate_random_settings(seed)
        assert values == generate_random_settings(seed)
        assert Config.model_validate(values).head.head_port != Config().head.head_port
    assert len({str(generate_random_settings(seed)) for seed in range(50)}) == 50


def test_the_documented_one_and_that_of_a_kept_lab_or_a_running_cluster_stay(config: ConfigManager) -> None:
    before = config.path.read_text()
    randomize_config(config, NO_RANDOMIZATION_SEED)
    assert config.path.read_text() == before
    Membership(config.path).mark_wanted(["head"])
    randomize_config(config)
    assert config.path.read_text() == before, "the cluster that runs would be lost"
    Membership(config.path).mark_all_unwanted()
    randomize_config(config)
    odd = config.path.read_text()
    assert odd != before
    randomize_config(config)
    assert config.path.read_text() == odd


def test_without_a_dashboard_ray_gets_no_port_for_its_client(config: ConfigManager) -> None:
    """Under emulation it is installed without both, and `ray start` would refuse the port."""
    config.set("head.dashboard", False)
    randomize_config(config)
    assert "ray_client_server_port" not in config.path.read_text()


def test_workers_get_a_temp_dir_of_their_own(config):
    randomize_config(config, "2177")
    assert config.get("worker.temp_dir") != config.get("head.temp_dir")
