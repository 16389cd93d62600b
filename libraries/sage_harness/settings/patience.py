"""Lengthens the timeouts of the cluster manager and of Ray for labs with slow machines."""

from __future__ import annotations

from pathlib import Path

from sage_cluster import ConfigManager

SCALED_CONFIG_KEYS = (
    "ssh.connect_timeout",
    "ssh.command_timeout",
    "cluster.start_timeout",
    "cluster.answer_timeout",
    "cluster.stop_timeout",
    "cluster.drain_timeout",
    "cluster.lease_timeout",
    "recovery.heartbeat_interval",
    "recovery.suspect_after",
    "recovery.silent_after",
)
"""The configuration keys whose values depend on the speed of the nodes."""
RAY_TIMEOUTS_ON_ALL_NODES = {
    "RAY_agent_register_timeout_ms": 30_000,
    "RAY_worker_register_timeout_seconds": 60,
    "RAY_health_check_timeout_ms": 10_000,
    "RAY_health_check_period_ms": 3_000,
    "RAY_gcs_rpc_server_reconnect_timeout_s": 60,
    "RAY_SERVE_QUEUE_LENGTH_RESPONSE_DEADLINE_S": 0.1,
    "RAY_SERVE_MAX_QUEUE_LENGTH_RESPONSE_DEADLINE_S": 1.0,
}
"""The default timeouts that Ray 2.60 uses on every node.

They must be scaled because tests make faults last longer on slow nodes. Serve's router also avoids a replica that
misses its deadline, and the repeated probes slow that replica down further.
"""
RAY_POLL_INTERVALS = {
    "RAY_raylet_report_resources_period_milliseconds": 100,
    "RAY_raylet_check_gc_period_milliseconds": 100,
    "RAY_object_manager_timer_freq_ms": 100,
    "RAY_local_fs_monitor_interval_ms": 100,
    "RAY_kill_idle_workers_interval_ms": 200,
    "RAY_memory_monitor_refresh_ms": 250,
    "RAY_gcs_pull_resource_loads_period_milliseconds": 1_000,
    "RAY_metrics_report_interval_ms": 10_000,
    "RAY_debug_dump_period_milliseconds": 10_000,
    "REPORTER_UPDATE_INTERVAL_MS": 5_000,
    "RAY_SERVE_CONTROL_LOOP_INTERVAL_S": 0.1,
    "RAY_SERVE_METRICS_EXPORT_INTERVAL_MS": 100,
    "LOG_NAME_UPDATE_INTERVAL_S": 0.5,
}
"""The default intervals of Ray's periodic timers.

They must be scaled because three idle emulated nodes would otherwise keep one CPU core busy.
"""
RAY_TIMEOUTS_ON_HEAD = {
    "RAY_DASHBOARD_STARTUP_TIMEOUT_S": 60,
    "RAY_DASHBOARD_SUBPROCESS_MODULE_WAIT_READY_TIMEOUT": 30,
    "RAY_SERVE_PROXY_READY_CHECK_TIMEOUT_S": 5,
    "RAY_SERVE_PROXY_HEALTH_CHECK_TIMEOUT_S": 10,
}
"""How many seconds the head waits for its dashboard and for Serve's proxies by default (Ray 2.60)."""


def scale_timeouts(config_path: Path, slowdown: float) -> None:
    """Multiply the timeouts in a configuration file by ``slowdown``.

    `sage_lab` calls this function through the ``sage_lab.slow_nodes`` entry point after it has built a lab. Raises
    ConfigError if the file is invalid.
    """
    config = ConfigManager(config_path)
    for key in SCALED_CONFIG_KEYS:
        config.set(key, round(float(config.get(key)) * slowdown, 1))
    for section, defaults in (
        ("head", RAY_TIMEOUTS_ON_HEAD | RAY_TIMEOUTS_ON_ALL_NODES | RAY_POLL_INTERVALS),
        ("worker", RAY_TIMEOUTS_ON_ALL_NODES | RAY_POLL_INTERVALS),
    ):
        environ = {name: _scale_ray_setting(value, slowdown) for name, value in defaults.items()}
        # Below this number of log files, Ray ignores LOG_NAME_UPDATE_INTERVAL_S and scans ten times a second.
        config.set(f"{section}.env", environ | {"RAY_LOG_MONITOR_MANY_FILES_THRESHOLD": "0"})


def _scale_ray_setting(default: float, slowdown: float) -> str:
    """Multiply a Ray setting's default by ``slowdown``. Integers stay integers, because Ray rejects fractions."""
    return str(round(default * slowdown, None if isinstance(default, int) else 3))
