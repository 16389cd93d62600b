"""The watch of a node, really run, over pipes instead of SSH."""

from __future__ import annotations

import errno
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from sage_cluster.nodes.program import ANSWER_PREFIX, build_command_line, encode_request
from sage_cluster.on_node.session.sessions import DASHBOARD_COMMAND_FILE, Process
from sage_cluster.on_node.system.processes import read_process_stat
from sage_cluster.on_node.watching import raylet_health
from sage_cluster.on_node.watching import watch as watch_module
from sage_cluster.on_node.watching.watch import RayProcessMonitor, watch
from tests.support.waiting import wait_for

FRAME = f"{ANSWER_PREFIX}00ff"


@pytest.fixture
def watching(tmp_path: Path) -> Iterator[subprocess.Popen[str]]:
    """A watch of a worker that ends after a second without a ping."""
    spec = {
        "temp_dir": str(tmp_path),
        "role": "worker",
        "dashboard": False,
        "message_frame": FRAME,
        "heartbeat_interval": 0.2,
        "silence": 1.0,
    }
    words = build_command_line([sys.executable], watch, spec, "")
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        print(encode_request(watch, spec, process.stdout.readline()), end="", file=process.stdin, flush=True)
        yield process
        process.kill()


def receive(process: subprocess.Popen[str]) -> dict[str, object]:
    assert process.stdout
    message: dict[str, object] = json.loads(process.stdout.readline().removeprefix(FRAME))
    return message


@pytest.mark.slow
def test_a_watch_lives_as_long_as_it_is_pinged_and_no_longer(watching: subprocess.Popen[str]) -> None:
    assert watching.stdin
    assert "heartbeat" in receive(watching)
    until = time.monotonic() + 2.5
    while time.monotonic() < until:
        silent_since = time.monotonic()
        watching.stdin.write("ping\n")
        watching.stdin.flush()
        assert "heartbeat" in receive(watching)
        assert "heartbeat" in receive(watching)  # they come by themselves, pinged or not
    assert watching.poll() is None
    watching.wait(10)  # though standard input is open, as behind a cut
    assert 0.5 < time.monotonic() - silent_since < 5


def test_a_watch_ends_though_nobody_takes_its_heartbeats(watching: subprocess.Popen[str]) -> None:
    """As behind a cut, where those of a large cluster's head soon fill all buffers."""
    receive(watching)
    output = os.open(f"/proc/{watching.pid}/fd/1", os.O_WRONLY | os.O_NONBLOCK)
    with suppress(BlockingIOError):
        while os.write(output, bytes(64)):
            pass
    os.close(output)
    watching.wait(10)


def test_a_watch_ends_at_once_when_its_controller_leaves(watching: subprocess.Popen[str]) -> None:
    assert watching.stdin
    receive(watching)
    watching.stdin.close()
    assert watching.wait(0.9) == 0


def watch_of(pid: int, program: str, temp_dir: Path) -> RayProcessMonitor:
    """A watch that has found this process, and takes it for one of Ray's programs."""
    spec: Any = {"temp_dir": str(temp_dir), "role": "head", "dashboard": True}
    made, found = RayProcessMonitor(spec), read_process_stat(pid)
    assert found
    made._watched_processes[0] = Process(found, (program,), str(temp_dir))
    return made


def test_a_raylet_that_was_stopped_when_it_was_found_and_goes_on_does_not_hang(tmp_path: Path) -> None:
    def state() -> str:
        found = read_process_stat(child.pid)
        return found.state if found else ""

    with subprocess.Popen(["sleep", "60"]) as child:
        try:
            child.send_signal(signal.SIGSTOP)
            wait_for(state, "T")
            watching = watch_of(child.pid, "raylet", tmp_path)
            watching._refresh_health_and_nodes()
            assert watching._build_heartbeat()["health"] == "hung"
            child.send_signal(signal.SIGCONT)
            wait_for(state, "S")
            watching._refresh_health_and_nodes()
            assert watching._build_heartbeat()["health"] == "unknown"
        finally:
            child.kill()


def test_an_agent_that_stays_silent_for_minutes_hangs(tmp_path, monkeypatch):
    def check_at(seconds, is_silent=True):
        def query(*_):
            if is_silent:
                raise TimeoutError

        monkeypatch.setattr(raylet_health, "http_get", query)
        monkeypatch.setattr(watch_module, "time", SimpleNamespace(monotonic=lambda: seconds))
        watching._refresh_health_and_nodes()
        return watching._build_heartbeat()["health"]

    monkeypatch.setattr(raylet_health, "_answers_grpc_health_check", lambda _: True)
    (tmp_path / "dashboard_agent_listen_port_").write_text("1")
    watching = watch_of(os.getpid(), "raylet", tmp_path)
    assert [check_at(1), check_at(200), check_at(250, is_silent=False), check_at(400)] == ["ok"] * 4
    assert check_at(701) == "hung"


def test_a_dashboard_that_ended_while_nobody_watched_comes_back(tmp_path: Path) -> None:
    again, me = tmp_path / "again", read_process_stat(os.getpid())
    assert me
    dashboard = Process(me, ("/bin/sh", "-c", f'echo "$KIND" >{again}'), str(tmp_path))
    dashboard.environ = ("KIND=of Ray",)
    watch_of(os.getpid(), "gcs_server", tmp_path)._save_dashboard_command(dashboard)
    watch_of(os.getpid(), "gcs_server", tmp_path)._respawn_dashboard()
    wait_for(lambda: again.exists() and again.read_text(), "of Ray\n")


def test_a_dashboard_whose_command_was_written_in_part_ends_no_watch(tmp_path: Path) -> None:
    (tmp_path / DASHBOARD_COMMAND_FILE).write_text('[["python", "/ray/da')
    watch_of(os.getpid(), "gcs_server", tmp_path)._respawn_dashboard()


def add_dashboard(watching: RayProcessMonitor, *options: str) -> None:
    found = read_process_stat(os.getpid())
    assert found
    watching._watched_processes[1] = Process(found, ("python", "/ray/dashboard/dashboard.py", *options), "/none")


def test_ray_is_queried_only_while_a_dashboard_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It may have ended, or have been configured since Ray started without one."""
    monkeypatch.setattr(watch_module, "query_ray_nodes", lambda *_: [])
    watching = watch_of(os.getpid(), "gcs_server", tmp_path)
    watching._refresh_health_and_nodes()
    assert watching._build_heartbeat()["nodes"] is None
    add_dashboard(watching)
    watching._refresh_health_and_nodes()
    assert watching._build_heartbeat()["nodes"] == []
    add_dashboard(watching, "--disable-frontend")
    watching._refresh_health_and_nodes()
    assert watching._build_heartbeat()["nodes"] is None


def test_of_a_ray_that_cannot_be_queried_no_old_view_is_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker that joins later is not in it, and would be ended."""

    def query(*_: object) -> None:
        raise OSError(errno.ESTALE, os.strerror(errno.ESTALE))

    monkeypatch.setattr(watch_module, "query_ray_nodes", query)
    watching = watch_of(os.getpid(), "gcs_server", tmp_path)
    add_dashboard(watching)
    watching._ray_nodes = []
    watching._refresh_health_and_nodes()
    assert watching._build_heartbeat()["nodes"] is None
