"""Several nodes on one machine, addresses that only one machine can use, and what does not pass between two."""

from __future__ import annotations

import errno
import os
import pwd
import shutil
import socket
import stat
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.protocol import RayletEndpoint
from sage_cluster.on_node.session import session_files
from sage_cluster.on_node.session.session_files import list_unarchived_log_dirs, remove_sessions
from sage_cluster.on_node.starting import addresses, preflight
from sage_cluster.on_node.starting import start as start_module
from sage_cluster.on_node.system import ports
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_cluster.on_node.system.ports import DEFAULT_ROUTE_PROBE_ADDRESS, find_unreachable_raylets, is_routable
from tests.support.ports import free_port
from tests.support.ray_program import head_spec, worker_spec
from tests.support.sessions import SESSION, make_session

ENVIRONMENT = RayEnvironment("/none/ray", "/none/python", (), {})


@pytest.mark.parametrize(
    ("address", "expected"),
    [("127.0.1.1", False), ("0.0.0.0", False), ("::", False), ("::1", False), ("10.0.0.5", True), ("fd00::5", True)],
)
def test_addresses_that_others_can_use(address: str, expected: bool) -> None:
    assert is_routable(address) is expected


def test_what_does_not_pass_is_reported_with_port_direction_and_rule() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        reached: RayletEndpoint = {
            "node_id": "a",
            "address": "127.0.0.1",
            "ports": [server.getsockname()[1]],
            "worker_port": free_port(),  # nothing listens there yet, but packets pass
        }
        closed = free_port()
        problems = find_unreachable_raylets([reached, {**reached, "node_id": "b", "ports": [closed]}], "10.0.0.1")
    assert list(problems) == ["b"]
    assert f"do not pass from 10.0.0.1 to port {closed} of 127.0.0.1: Connection refused" in problems["b"]
    assert "ufw allow proto tcp from 10.0.0.1" in problems["b"]


def at(known: dict[str, str]) -> Callable[..., str]:
    """Plays a name server, or the ways from this machine."""

    def look(name: str, _port: int = 0) -> str:
        if name not in known:
            raise OSError(f"unknown: {name}")
        return known[name]

    return look


@pytest.mark.parametrize(
    ("names", "ssh_address", "routes", "expected"),
    [
        ({"box": "10.0.0.5"}, "127.0.0.1", {}, "10.0.0.5"),
        ({"box": "127.0.1.1"}, "10.0.0.5", {}, "10.0.0.5"),  # /etc/hosts of Debian; the controller is elsewhere
        ({"box": "127.0.1.1", "w": "10.0.0.6"}, "127.0.0.1", {"10.0.0.6": "10.0.0.5"}, "10.0.0.5"),  # it is here
        (
            {"box": "127.0.1.1", DEFAULT_ROUTE_PROBE_ADDRESS: DEFAULT_ROUTE_PROBE_ADDRESS},
            "127.0.0.1",
            {DEFAULT_ROUTE_PROBE_ADDRESS: "10.0.0.5"},
            "10.0.0.5",
        ),
        ({"box": "127.0.1.1"}, "127.0.0.1", {}, "127.0.0.1"),  # no network at all
    ],
)
def test_a_head_runs_where_its_workers_reach_it(
    monkeypatch: pytest.MonkeyPatch, names: dict[str, str], ssh_address: str, routes: dict[str, str], expected: str
) -> None:
    monkeypatch.setattr(ports, "resolve_host", at(names))
    monkeypatch.setattr(ports, "get_source_address", at(routes))
    spec: Any = head_spec(Path("/none"), "", head_host="box", ssh_address=ssh_address, peers=["w"])
    monkeypatch.setattr(addresses, "is_local_address", lambda _: True)
    assert addresses.choose_node_address(spec) == expected


@pytest.mark.parametrize(
    ("bind_host", "expected"), [("", "10.0.0.6"), ("0.0.0.0", "10.0.0.6"), ("localhost", "10.0.0.6"), ("10.1.0.6",) * 2]
)
def test_a_worker_gives_the_head_no_address_that_only_it_can_use(
    monkeypatch: pytest.MonkeyPatch, bind_host: str, expected: str
) -> None:
    monkeypatch.setattr(ports, "get_source_address", at({"10.0.0.5": "10.0.0.6"}))
    spec: Any = worker_spec(Path("/none"), "", 6379, head_host="10.0.0.5", bind_host=bind_host)
    monkeypatch.setattr(addresses, "is_local_address", lambda _: True)
    assert addresses.choose_node_address(spec) == expected


def test_the_port_of_rays_client_is_reported_with_its_owner(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "describe_port_owner", lambda port: "process 7 (x)" if port == 10001 else "")
    monkeypatch.setattr(preflight, "_supports_ray_client", lambda _: True)
    spec: Any = head_spec(Path("/none"), "")
    with pytest.raises(StartError, match=r"port 10001 \(head.ray_client_server_port\) is taken by process 7"):
        preflight.check_ports(spec, ENVIRONMENT)


@pytest.mark.parametrize("owner", [7, 8])
def test_a_port_that_the_running_ray_takes_during_the_check_is_free(monkeypatch, owner):
    monkeypatch.setattr(ports, "describe_port_owner", lambda port: f"process {owner} (x)" if port == 6379 else "")
    monkeypatch.setattr(ports, "find_listening_ports", lambda pids: {6379: owner} if owner in pids else {})
    monkeypatch.setattr(preflight, "find_session_processes", lambda _: [SimpleNamespace(pid=7)])
    with nullcontext() if owner == 7 else pytest.raises(StartError, match="is taken by process 8"):
        preflight.check_ports(head_spec(Path("/none"), "", head_port=6379), ENVIRONMENT, [SimpleNamespace(pid=6)])


def test_a_port_for_rays_client_needs_a_ray_that_has_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """`ray start` would end with a traceback."""
    monkeypatch.setattr(preflight, "_supports_ray_client", lambda _: False)
    spec: Any = head_spec(Path("/none"), "", ray_client_server_port=10002)
    with pytest.raises(StartError, match=r"head.ray_client_server_port is 10002, but .* install 'ray\[client\]'"):
        preflight.check_ports(spec, ENVIRONMENT)


@pytest.mark.parametrize("key", ["dashboard_port", "ray_client_server_port"])
def test_a_port_of_root_is_not_called_another_users(monkeypatch: pytest.MonkeyPatch, key: str) -> None:
    def owner(port: int) -> str:
        if port == 80:
            raise PermissionError
        return ""

    monkeypatch.setattr(ports, "describe_port_owner", owner)
    monkeypatch.setattr(preflight, "_supports_ray_client", lambda _: True)
    spec: Any = head_spec(Path("/none"), "", **{"dashboard": True, key: 80})
    with pytest.raises(StartError, match=rf"port 80 \(head.{key}\) is for root alone"):
        preflight.check_ports(spec, ENVIRONMENT)


def test_a_dry_run_looks_into_a_directory_that_is_written_with_a_slash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(preflight, "MIN_DISK_BYTES", 2**62)
    with pytest.raises(StartError, match="is full"):
        preflight.check_directory_creatable(f"{tmp_path}/")


@pytest.mark.parametrize(
    ("neighbours", "given", "expected"),
    [
        (False, [], []),
        (True, [], ["--dashboard-agent-listen-port=0", "--min-worker-port=0", "--max-worker-port=0"]),
        (True, ["--min-worker-port=2000", "--max-worker-port=3000"], ["--dashboard-agent-listen-port=0"]),
    ],
)
def test_the_second_node_of_a_machine_lets_ray_choose_its_ports(
    monkeypatch: pytest.MonkeyPatch, neighbours: bool, given: list[str], expected: list[str]
) -> None:
    monkeypatch.setattr(start_module, "has_other_local_nodes", lambda _: neighbours)
    monkeypatch.setattr(start_module, "describe_port_owner", lambda _: "")
    spec: Any = worker_spec(Path("/none"), "", 6379, ray_args=given)
    assert start_module._get_dynamic_port_arguments(spec) == expected


def test_logs_that_cannot_be_kept_hinder_no_stop_and_wait_for_the_next(tmp_path: Path) -> None:
    make_session(tmp_path / "ray", SESSION, "why it died\n")
    (tmp_path / "home").write_text("a file is in the way")
    log_dir = str(tmp_path / "home/logs")
    assert remove_sessions(str(tmp_path / "ray"), log_dir, 5) == [SESSION]
    assert [(logs / "raylet.out").read_text() for logs in list_unarchived_log_dirs(str(tmp_path / "ray"))] == [
        "why it died\n"
    ]
    (tmp_path / "home").unlink()
    assert remove_sessions(str(tmp_path / "ray"), log_dir, 5) == []
    assert list_unarchived_log_dirs(str(tmp_path / "ray")) == []
    assert (tmp_path / "home/logs" / SESSION / "raylet.out").read_text() == "why it died\n"


def test_what_a_job_has_mounted_in_its_session_is_not_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_session(tmp_path, SESSION)
    data = tmp_path.resolve() / SESSION / "work/data"
    data.mkdir(parents=True)
    (data.parent / "spilled").mkdir()
    (data / "results").touch()
    (tmp_path / "mounts").write_text(f"server:/data {data} nfs4 rw 0 0\n")
    monkeypatch.setattr(session_files, "PROC_MOUNTS_PATH", tmp_path / "mounts")
    assert remove_sessions(str(tmp_path), "", 5) == []
    assert sorted(path.name for path in (tmp_path / SESSION).rglob("*")) == ["data", "results", "work"]


def test_a_home_that_is_slow_hinders_no_stop_either(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_session(tmp_path / "ray", SESSION, "why it died\n")
    log_dir, rename = tmp_path / "kept", os.rename

    def rename_on_one_disk(source: Path, target: Path) -> None:
        if log_dir in Path(target).parents and log_dir not in Path(source).parents:
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(source, target)

    monkeypatch.setattr(os, "rename", rename_on_one_disk)
    with monkeypatch.context() as slow:
        slow.setattr(session_files, "LOG_MOVE_TIMEOUT_SECONDS", 0.0)
        assert remove_sessions(str(tmp_path / "ray"), str(log_dir), 5) == [SESSION]
    assert list(log_dir.iterdir()) == []
    assert [(logs / "raylet.out").read_text() for logs in list_unarchived_log_dirs(str(tmp_path / "ray"))] == [
        "why it died\n"
    ]
    remove_sessions(str(tmp_path / "ray"), str(log_dir), 5)
    assert list_unarchived_log_dirs(str(tmp_path / "ray")) == []
    assert (log_dir / SESSION / "raylet.out").read_text() == "why it died\n"


def test_what_a_job_made_read_only_goes_with_its_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_session(tmp_path, SESSION)
    module = tmp_path / SESSION / "runtime_resources" / "go" / "module"
    module.mkdir(parents=True)
    (module / "main.go").touch()
    module.chmod(0o555)
    module.parent.chmod(0o555)
    rmtree = shutil.rmtree

    def as_no_root(path: Path, **options: Any) -> None:
        if any(found.is_dir() and not found.stat().st_mode & stat.S_IWUSR for found in Path(path).rglob("*")):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))
        rmtree(path, **options)

    monkeypatch.setattr(shutil, "rmtree", as_no_root)
    assert remove_sessions(str(tmp_path), "", 5) == [SESSION]
    assert list(tmp_path.iterdir()) == []


def test_a_directory_carries_the_name_of_who_logs_in() -> None:
    name = pwd.getpwuid(os.geteuid()).pw_name
    answered = handle_request(lambda spec: spec["temp_dir"], {"temp_dir": "/tmp/ray_{user}_w"})
    assert answered in (f"/tmp/ray_{name}_w", f"/tmp/ray_{os.geteuid()}_w")


def test_a_missing_route_is_not_blamed_on_a_firewall(monkeypatch):
    monkeypatch.setattr("sage_cluster.on_node.system.ports.get_connection_error", lambda *_: "Network is unreachable")
    problem = find_unreachable_raylets(
        [{"node_id": "a", "address": "192.0.2.1", "ports": [1], "worker_port": 2}], "10.0.0.1"
    )["a"]
    assert ("bind_host" in problem, "ufw" in problem) == (True, False)


def test_archived_logs_are_kept_if_their_source_cannot_be_deleted(tmp_path, monkeypatch):
    make_session(tmp_path / "ray", SESSION, "why it died\n")
    log_dir, rename, rmdir = tmp_path / "kept", os.rename, os.rmdir

    def rename_on_one_disk(source, target):
        if log_dir in Path(target).parents and log_dir not in Path(source).parents:
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(source, target)

    def rmdir_except_source(path, **options):
        if Path(path).name.startswith(session_files.UNARCHIVED_LOG_DIR_PREFIX):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        rmdir(path, **options)

    monkeypatch.setattr(os, "rename", rename_on_one_disk)
    monkeypatch.setattr(os, "rmdir", rmdir_except_source)
    for _ in range(2):
        remove_sessions(str(tmp_path / "ray"), str(log_dir), 5)
    assert list(log_dir.iterdir()) == [log_dir / SESSION]
    assert (log_dir / SESSION / "raylet.out").read_text() == "why it died\n"
