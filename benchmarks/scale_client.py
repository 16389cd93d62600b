"""Runs one operation on simulated nodes, and measures its time, memory, threads and open files.

Run it as `python -m benchmarks.scale_client CONFIG OPERATION`. It imports no other benchmark, because that would
inflate the measured memory.
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks.cpu import read_own_cpu_seconds
from benchmarks.errors import BenchmarkError
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.model import SupervisorView
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.supervision.supervisor import Supervisor

SAMPLING_INTERVAL_SECONDS = 0.05
STEADY_STATE_DURATION_SECONDS = 10.0
NODE_STATE_TIMEOUT_SECONDS = 300.0


class PeakUsageSampler(threading.Thread):
    """A thread that records this process's peak numbers of threads and open files until `stop` is called.

    ``own_cpu_seconds`` is the CPU time that the sampling itself has used.
    """

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.peak_thread_count = self.peak_open_file_count = 0
        self.own_cpu_seconds = 0.0
        self._stop_event = threading.Event()

    def run(self) -> None:
        """Sample until stopped."""
        while True:
            self.peak_thread_count = max(self.peak_thread_count, threading.active_count() - 1)  # excluding this thread
            self.peak_open_file_count = max(self.peak_open_file_count, len(os.listdir("/proc/self/fd")) - 1)  # noqa: PTH208 - faster; -1 for its own fd
            self.own_cpu_seconds = time.thread_time()
            if self._stop_event.wait(SAMPLING_INTERVAL_SECONDS):
                return

    def stop(self) -> None:
        """Stop sampling, and wait for the thread."""
        self._stop_event.set()
        self.join()


@contextmanager
def record_resource_usage(metrics: dict[str, Any]) -> Iterator[PeakUsageSampler]:
    """Measure the resource usage of a ``with`` block, and store it in ``metrics``.

    ``seconds`` is the wall time and ``cpu`` is the CPU time, with that of child processes. ``memory`` (in bytes),
    ``threads`` and ``files`` are peak values.
    """
    peak_sampler = PeakUsageSampler()
    peak_sampler.start()
    started_at, cpu_start = time.monotonic(), read_own_cpu_seconds()
    try:
        yield peak_sampler
    finally:
        metrics["seconds"] = time.monotonic() - started_at
        peak_sampler.stop()
        metrics["cpu"] = read_own_cpu_seconds() - cpu_start - peak_sampler.own_cpu_seconds
        metrics |= {
            "memory": _read_peak_memory_bytes(),
            "threads": peak_sampler.peak_thread_count,
            "files": peak_sampler.peak_open_file_count,
        }


def run_client(config_path: Path, operation: str) -> dict[str, Any]:
    """Run "start", "status" or "supervise" once. Raises BenchmarkError if any node is not as expected."""
    return {"start": _measure_start, "status": _measure_status, "supervise": _measure_supervisor}[operation](
        ConfigManager(config_path)
    )


def _measure_start(config: ConfigManager) -> dict[str, Any]:
    metrics: dict[str, Any] = {}
    manager = ClusterManager(config, report=lambda _node, _phase: None)
    with record_resource_usage(metrics):
        result = manager.start_cluster()
    manager.close()
    if not result.success:
        raise BenchmarkError(result.message[:2000], where="start", fix="see the message")
    return metrics


def _measure_status(config: ConfigManager) -> dict[str, Any]:
    """Query the cluster's status four times, and time the first and last queries.

    The first query has to open the SSH connections. The last one reuses them, along with the helper processes that
    earlier queries started on the nodes.
    """
    metrics: dict[str, Any] = {}
    manager = ClusterManager(config)
    with record_resource_usage(metrics):
        first_status = manager.status_cluster()
    for _ in range(2):
        manager.status_cluster()
    started_at, cpu_start = time.monotonic(), read_own_cpu_seconds()
    last_status = manager.status_cluster()
    metrics |= {"seconds_next": time.monotonic() - started_at, "cpu_next": read_own_cpu_seconds() - cpu_start}
    manager.close()
    for status in (first_status, last_status):
        problems = [f"{node.name}: {node.state} {node.problem}" for node in status.nodes if node.state != "running"]
        if problems:
            raise BenchmarkError(
                f"{len(problems)} nodes do not run: {problems[:5]}", where="status", fix="see the message"
            )
    return metrics


class _NodeStateTracker:
    """Collects the node states that the supervisor publishes, and waits for changes."""

    def __init__(self) -> None:
        self._states: dict[str, str] = {}
        self._state_changed = threading.Condition()

    def update_states(self, states: dict[str, SupervisorView]) -> None:
        with self._state_changed:
            self._states = {name: state["state"] for name, state in states.items()}
            self._state_changed.notify_all()

    def wait_for_state(self, names: list[str], state: str, *, negate: bool = False) -> None:
        """Wait until all named nodes are in ``state``. Raises BenchmarkError on timeout.

        If ``negate`` is true, wait instead until none of the named nodes is in ``state``.
        """

        def list_pending_nodes() -> list[str]:
            return [name for name in names if (self._states.get(name) == state) is negate]

        with self._state_changed:
            if not self._state_changed.wait_for(lambda: not list_pending_nodes(), NODE_STATE_TIMEOUT_SECONDS):
                pending_nodes = [f"{name}: {self._states.get(name)}" for name in list_pending_nodes()]
                raise BenchmarkError(
                    f"{len(pending_nodes)} nodes are {'still' if negate else 'not'} {state} "
                    f"after {NODE_STATE_TIMEOUT_SECONDS:g} s: {pending_nodes[:5]}",
                    where="supervise",
                    fix="-",
                )

    def count_nodes_not_in_state(self, state: str) -> int:
        """Return the number of nodes that are not in ``state``."""
        with self._state_changed:
            return sum(1 for node_state in self._states.values() if node_state != state)


def _measure_supervisor(config: ConfigManager) -> dict[str, Any]:
    """Measure the supervisor's start-up, its steady state, and the repair of one killed raylet."""
    metrics: dict[str, Any] = {}
    state_tracker = _NodeStateTracker()
    supervisor = Supervisor(ClusterContext.of(config), state_tracker.update_states)
    thread = threading.Thread(target=supervisor.run, name="supervisor")
    fault_injection_context = ClusterContext.of(config)
    workers = get_worker_nodes(config.load())
    node_names = [config.load().head.host, *(node.name for node in workers)]
    with record_resource_usage(metrics) as peak_sampler:
        started_at, cpu_start = time.monotonic(), read_own_cpu_seconds()
        thread.start()
        state_tracker.wait_for_state(node_names, "running")
        startup_metrics = {"seconds": time.monotonic() - started_at, "cpu": read_own_cpu_seconds() - cpu_start}
        cpu_start, steady_state_start_time = read_own_cpu_seconds() - peak_sampler.own_cpu_seconds, time.monotonic()
        time.sleep(STEADY_STATE_DURATION_SECONDS)  # the measurement interval
        metrics["watch_cores"] = (read_own_cpu_seconds() - peak_sampler.own_cpu_seconds - cpu_start) / (
            time.monotonic() - steady_state_start_time
        )
        metrics["false_alarms"] = state_tracker.count_nodes_not_in_state("running")
        node_client, worker_to_kill = fault_injection_context.nodes, workers[-1]
        node_client.probe(worker_to_kill)  # log in now, so that it does not count as detection time
        killed_at = time.monotonic()
        node_client.kill_raylet(worker_to_kill)
        state_tracker.wait_for_state(node_names[-1:], "running", negate=True)
        metrics["noticed"] = time.monotonic() - killed_at
        state_tracker.wait_for_state(node_names[-1:], "running")
        metrics["repaired"] = time.monotonic() - killed_at
    metrics |= startup_metrics
    supervisor.stop()
    thread.join()
    fault_injection_context.close()
    return metrics


def _read_peak_memory_bytes() -> int:
    for line in Path("/proc/self/status").read_text(encoding="ascii").splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) * 1024
    raise BenchmarkError("no VmHWM in /proc/self/status", where="this process", fix="Linux is needed")


if __name__ == "__main__":
    print(json.dumps(run_client(Path(sys.argv[1]), sys.argv[2])))
