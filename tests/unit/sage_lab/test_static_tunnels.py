"""Tunnels to existing machines and the warnings about their dashboard, with a real sshd on loopback."""

from __future__ import annotations

import os
import socket
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest
import yaml

from sage_cluster import ConfigManager
from sage_harness.observers.ray_watch import NODE_QUERY_ERRORS, query_lab_nodes
from sage_lab import Lab, Topology
from sage_lab.errors import UnsupportedError
from sage_lab.providers.ssh_tunnel import RELAY_THREAD_NAME
from sage_lab.providers.static import exposure
from tests.support.dashboard import row, serving, state_api
from tests.support.ports import free_port
from tests.support.sshd import make_key, public, running_sshd
from tests.support.waiting import wait_for


@pytest.fixture(autouse=True)
def own_home_and_port(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path / "labs"))
    monkeypatch.setattr(exposure, "DASHBOARD_PORT", free_port())


@contextmanager
def static_lab(directory: Path, *settings: str) -> Iterator[Lab]:
    """A lab whose only machine is an sshd with these settings."""
    host_key = make_key(directory / "host")
    with running_sshd(directory / "sshd", [host_key], *settings) as sshd:
        (directory / "known").write_text(f"[127.0.0.1]:{sshd.port} {public(host_key)}\n")
        head = {"name": "head", "role": "head", "host": "127.0.0.1", "port": sshd.port}
        programs = {"python": sys.executable, "ray": f"{sys.prefix}/bin/ray"}
        login = {"user": sshd.user, "key": str(sshd.key), "known_hosts": "known", "become": "none"}
        (directory / "machines.yaml").write_text(yaml.safe_dump({**login, **programs, "machines": [head]}))
        lab = Lab.up(Topology.of(workers=0), "t-tunnel", provider="static", inventory=directory / "machines.yaml")
        try:
            yield lab
        finally:
            lab.down()
            lab.node("head").connection.close()


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with static_lab(tmp_path) as built:
        yield built


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(30)
        yield listening


def relays() -> int:
    return sum(thread.name == RELAY_THREAD_NAME for thread in threading.enumerate())


def test_a_tunnel_carries_a_large_answer_after_the_request_has_ended(lab: Lab, server: socket.socket) -> None:
    answer = os.urandom(5_000_000)
    with lab.node("head").connect(server.getsockname()[1]) as near, ThreadPoolExecutor() as pool:
        near.sendall(b"request")
        near.shutdown(socket.SHUT_WR)
        with server.accept()[0] as far, far.makefile("rb") as request, near.makefile("rb") as response:
            assert request.read() == b"request"
            received = pool.submit(response.read)
            far.sendall(answer)
            far.shutdown(socket.SHUT_WR)
            assert received.result(30) == answer


@pytest.mark.slow
def test_nothing_listens_and_nothing_leaks_though_the_server_never_answers(lab: Lab, server: socket.socket) -> None:
    wait_for(relays, 0)
    process, head, closed = psutil.Process(), lab.node("head"), free_port()
    threads, descriptors = set(threading.enumerate()), process.num_fds()
    listening = {one.laddr for one in process.net_connections() if one.status == psutil.CONN_LISTEN}
    for _ in range(10):
        with head.connect(server.getsockname()[1], timeout=0.01) as near:
            assert {one.laddr for one in process.net_connections() if one.status == psutil.CONN_LISTEN} == listening
            with pytest.raises(TimeoutError):
                near.recv(1)
        with pytest.raises(ConnectionRefusedError):
            head.connect(closed)
    wait_for(relays, 0)
    lab.disconnect()
    wait_for(lambda: set(threading.enumerate()) <= threads and process.num_fds() <= descriptors)


def test_refusals_in_parallel_end_no_other_tunnel(lab: Lab, server: socket.socket) -> None:
    head, closed = lab.node("head"), free_port()
    with head.connect(server.getsockname()[1]) as near, server.accept()[0] as far, ThreadPoolExecutor(8) as pool:
        attempts = [pool.submit(head.connect, closed) for _ in range(40)]
        assert {type(attempt.exception()) for attempt in attempts} == {ConnectionRefusedError}
        far.sendall(b"!")
        assert near.recv(1) == b"!"


def test_a_lost_connection_ends_its_tunnels_and_is_replaced(lab: Lab, server: socket.socket) -> None:
    head = lab.node("head")
    with head.connect(server.getsockname()[1]) as near, server.accept()[0]:
        lab.disconnect()
        assert near.recv(1) == b""
    wait_for(relays, 0)
    with head.connect(server.getsockname()[1]) as near, server.accept()[0] as far:
        far.sendall(b"!")
        assert near.recv(1) == b"!"


def test_the_dashboard_is_queried_at_its_configured_port_with_the_token(lab: Lab, tmp_path: Path) -> None:
    config, token = ConfigManager(lab.config_path), tmp_path / "token"
    token.touch(0o600)
    token.write_text("0123456789abcdef" * 4)
    config.set("cluster.auth_token_path", str(token))
    with serving(lambda _: state_api(row("a"))) as dashboard:
        config.set("head.dashboard_port", dashboard.port)
        assert [node["node_ip"] for node in query_lab_nodes(lab, config, 30)] == ["10.0.0.1"]
    assert dashboard.authorizations == [f"Bearer {token.read_text()}"]
    with pytest.raises(NODE_QUERY_ERRORS, match="head cannot connect to"):
        query_lab_nodes(lab, config, 30)


def test_a_head_that_forwards_no_ports_is_reported_with_the_fix(
    tmp_path: Path, server: socket.socket, caplog: pytest.LogCaptureFixture
) -> None:
    with static_lab(tmp_path, "AllowTcpForwarding no") as lab:
        assert "so the lab cannot query Ray's dashboard; set 'AllowTcpForwarding local'" in caplog.text
        with pytest.raises(UnsupportedError, match="does not forward connections"):
            lab.node("head").connect(server.getsockname()[1])


def test_attaching_warns_while_the_configuration_opens_the_dashboard(
    lab: Lab, caplog: pytest.LogCaptureFixture
) -> None:
    config = ConfigManager(lab.config_path)
    Lab.attach(lab.name)
    assert "lab t-tunnel" not in caplog.text
    assert config.load().cluster.auth_token_path, "a lab of existing machines has a token"
    config.set("head.dashboard_host", "0.0.0.0")
    config.set("cluster.auth", False)
    Lab.attach(lab.name)
    assert "lab t-tunnel: Ray's dashboard is configured to listen on 0.0.0.0 without authentication" in caplog.text
    assert f"--config {lab.config_path} config set head.dashboard_host 127.0.0.1" in caplog.text


@pytest.mark.parametrize(
    "text",
    [
        "head: {dashboard_host: localhost}",
        "head: {dashboard_host: '::1'}",
        "head: {dashboard_host: 0.0.0.0, dashboard: false}",
        "head: {dashboard_host: 0.0.0.0}\ncluster: {auth_token_path: token}",
        "head: {dashboard_host: 0.0.0.0}",
        "head: text",
        "head: [",
    ],
)
def test_a_closed_dashboard_or_a_broken_configuration_gives_no_warning(tmp_path: Path, text: str) -> None:
    (tmp_path / "config.yaml").write_text(text)
    assert exposure.collect_config_warnings(tmp_path / "config.yaml") == []
