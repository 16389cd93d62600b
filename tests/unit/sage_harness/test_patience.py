"""A slow lab makes the managers wait longer: by their own waits, whose names and lengths the lab does not know."""

from __future__ import annotations

from pathlib import Path

from sage_cluster import ConfigManager
from sage_cluster.config.schema import Config
from sage_harness.settings.patience import SCALED_CONFIG_KEYS, scale_timeouts

NOT_OF_THE_NODES = {"recovery.on_event_timeout", "recovery.backoff", "recovery.backoff_limit", "recovery.stable_after"}
"""Pauses between repairs: slow nodes need no longer ones."""


def test_what_the_configuration_says_and_what_it_leaves_out_become_longer(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\nssh:\n  connect_timeout: 3 # near\n")
    usual = {key: ConfigManager(path).get(key) for key in SCALED_CONFIG_KEYS}
    scale_timeouts(path, 10)
    config = ConfigManager(path)
    assert {key: config.get(key) for key in SCALED_CONFIG_KEYS} == {key: 10 * seconds for key, seconds in usual.items()}
    assert usual["ssh.connect_timeout"] == 3
    assert "# near" in path.read_text()


def test_every_wait_of_the_managers_for_a_node_is_known() -> None:
    sections = {name: getattr(Config(), name) for name in ("ssh", "cluster", "recovery")}
    waits = {
        f"{name}.{key}" for name, section in sections.items() for key, value in section if isinstance(value, float)
    }
    assert waits - NOT_OF_THE_NODES == set(SCALED_CONFIG_KEYS)


def test_ray_tolerates_faults_for_as_much_longer_as_they_last(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\n")
    scale_timeouts(path, 10)
    for section in ("head", "worker"):
        assert ConfigManager(path).get(f"{section}.env")["RAY_health_check_period_ms"] == "30000"


def test_fractional_settings_are_not_rounded_to_zero_and_integers_stay_integers(tmp_path):
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\n")
    scale_timeouts(path, 2.7)
    environ = ConfigManager(path).get("worker.env")
    assert environ["RAY_SERVE_QUEUE_LENGTH_RESPONSE_DEADLINE_S"] == "0.27"
    assert environ["RAY_SERVE_METRICS_EXPORT_INTERVAL_MS"] == "270"
