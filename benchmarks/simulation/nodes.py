"""A context manager that starts simulated nodes and writes their configuration."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml

from benchmarks.errors import BenchmarkError
from benchmarks.simulation.server import SSH_USER, make_loopback_addresses
from sage_cluster import ConfigManager

SHUTDOWN_TIMEOUT_SECONDS = 30.0
NODE_RESPONSE_TIMEOUT_SECONDS = 60.0
"""The timeout for simulated nodes. It is generous, because they share one process and can be slower than real nodes."""


@contextmanager
def simulated_nodes(worker_count: int) -> Iterator[ConfigManager]:
    """Start a simulated head and workers, and yield their configuration. Ray is initially stopped on all of them.

    Raises BenchmarkError if the simulation server fails to start.
    """
    with TemporaryDirectory(prefix="sage-simulation-") as temp_dir:
        directory = Path(temp_dir)
        command = [sys.executable, "-m", "benchmarks.simulation.server", temp_dir, str(worker_count + 1)]
        environ = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
        server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environ)
        try:
            port = (server.stdout.readline() if server.stdout else "").strip()
            if not port:
                raise BenchmarkError(
                    f"ended with status {server.wait(SHUTDOWN_TIMEOUT_SECONDS)}; its messages are above",
                    where="simulated nodes",
                    fix="a node needs three file descriptors there: see 'ulimit -n'",
                )
            yield ConfigManager(_write_config(directory, worker_count, int(port)))
        finally:
            try:
                server.communicate(timeout=SHUTDOWN_TIMEOUT_SECONDS)  # closing stdin makes the server exit
            except subprocess.TimeoutExpired:
                server.kill()
                server.communicate()


def _write_config(directory: Path, worker_count: int, port: int) -> Path:
    head, *worker_addresses = make_loopback_addresses(worker_count + 1)
    config_data = {
        "head": {"host": head, "ssh_port": port},
        "ssh": {
            "user": SSH_USER,
            "key_path": str(directory / "key"),
            "known_hosts": str(directory / "known_hosts"),
            "connect_timeout": NODE_RESPONSE_TIMEOUT_SECONDS,
        },
        # start_concurrency matches ssh.max_connections; its default is meant for nodes that really run Ray.
        "cluster": {"start_concurrency": 50, "answer_timeout": NODE_RESPONSE_TIMEOUT_SECONDS, "start_timeout": 600},
        # Do not start a supervisor automatically: it is measured separately.
        "recovery": {
            "enabled": False,
            "suspect_after": NODE_RESPONSE_TIMEOUT_SECONDS,
            "silent_after": 2 * NODE_RESPONSE_TIMEOUT_SECONDS,
        },
        "workers_ssh_hosts": ",".join(f"{host}:{port}" for host in worker_addresses),
    }
    path = directory / "config.yaml"
    path.write_text(yaml.safe_dump(config_data), encoding="utf-8")
    return path
