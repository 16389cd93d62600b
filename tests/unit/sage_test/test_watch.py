"""The live page: what it is told, how it is served, the way to Ray's dashboard; and the page in a real browser."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock
from urllib.parse import urlsplit

import psutil
import pytest

from sage_cluster.operations.journal import Journal
from sage_cluster.supervisor_process import SupervisorProcess
from sage_lab.faults.events import EVENT_LOG_FILE_NAME
from sage_lab.lab import Lab
from sage_lab.model import LabNode, NodeHealth
from sage_test.live.forward import PortForwarder
from sage_test.live.server import StatusPageServer
from sage_test.live.snapshot import PROGRESS_FILE_NAME, LabStatusCollector
from tests.support.browser import chromium, inaccessible, opened, too_wide

NODES = [
    NodeHealth.of(LabNode("head", "head", "198.18.0.10", "198.18.1.10"), state="running", ssh=True, plugged=True),
    NodeHealth.of(
        LabNode("worker-1", "worker", "198.18.0.11", "198.18.1.11"), state="paused", ssh=False, plugged=False
    ),
]


FROZEN = {"kind": "frozen", "targets": ["worker-1"], "since": 12.3, "left": 48.0, "detected": 1.93}
SO_FAR = {"passed": 1, "failed": 0, "states": {}, "ended": False}


def me() -> dict[str, float]:
    return {"pid": os.getpid(), "began": psutil.Process().create_time()}


def lab_in(directory: Path) -> Lab:
    config_path = directory / "config.yaml"
    return cast(
        "Lab", SimpleNamespace(name="lab-x", directory=directory, config_path=config_path, status=lambda: NODES)
    )


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    (tmp_path / PROGRESS_FILE_NAME).write_text(
        json.dumps({"suite": "Failure", "test": "Nodes", "step": "Cut", "number": 2, "total": 9, **SO_FAR, **me()})
    )
    lab = lab_in(tmp_path)
    states = {"head": {"state": "running", "reason": ""}}
    monkeypatch.setattr(SupervisorProcess, "states", lambda _: states)
    journal = Journal(lab.config_path)
    journal.record("observed", time="2026-01-01T00:00:01", node="worker-1", state="lost", reason="silent")
    journal.record("begin", time="2026-01-01T00:00:03", operation="start <b>cluster</b>")
    with journal.path.open("a") as file:
        file.write('{"time": "2026')
    (tmp_path / EVENT_LOG_FILE_NAME).write_text('{"time": "2026')
    watcher = LabStatusCollector(lab)
    watcher.start()
    watcher.stop()
    return {**watcher.take_snapshot(), "faults": [FROZEN]}


@pytest.fixture
def server(state: dict[str, Any]) -> Iterator[StatusPageServer]:
    with StatusPageServer(0, lambda: state, "http://127.0.0.1:8265/") as served:
        thread = threading.Thread(target=served.serve_forever)
        thread.start()
        yield served
        served.shutdown()
        thread.join()


def get(server: StatusPageServer, path: str, host: str = "") -> tuple[int, str]:
    port = int(server.server_address[1])
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    connection.request("GET", path, headers={"Host": host or f"127.0.0.1:{port}"})
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def test_the_snapshot_has_nodes_run_and_events_newest_first(state: dict[str, Any]) -> None:
    assert [(node["name"], node["state"]) for node in state["nodes"]] == [("head", "running"), ("worker-1", "paused")]
    assert state["run"]["test"] == "Nodes"
    assert state["supervisor"]["head"]["state"] == "running"
    assert [event["text"] for event in state["events"]] == ["start <b>cluster</b> begins", "is lost: silent"]


def test_a_lab_that_does_not_answer_is_reported(tmp_path: Path) -> None:
    def broken() -> list[NodeHealth]:
        raise OSError("no such lab any more")

    lab = lab_in(tmp_path)
    lab.status = broken  # type: ignore[method-assign]
    watcher = LabStatusCollector(lab)
    watcher.start()
    watcher.stop()
    assert watcher.take_snapshot()["problem"] == "no such lab any more"
    assert watcher.take_snapshot()["run"] == {}


def test_a_run_whose_process_is_no_more_was_killed(tmp_path: Path) -> None:
    watcher = LabStatusCollector(lab_in(tmp_path))
    seen = {}
    for began in (me()["began"], me()["began"] - 100):
        (tmp_path / PROGRESS_FILE_NAME).write_text(json.dumps({**SO_FAR, **me(), "began": began}))
        seen[began] = watcher.take_snapshot()["run"]["killed"]
    assert list(seen.values()) == [False, True]


def test_an_operation_that_was_interrupted_is_reported_as_a_sentence(tmp_path: Path) -> None:
    lab = lab_in(tmp_path)
    Journal(lab.config_path).record("interrupted", operation="start cluster", reason="its process is gone")
    (event,) = LabStatusCollector(lab).take_snapshot()["events"]
    assert event["text"] == "start cluster was interrupted: its process is gone"


def test_of_a_lab_that_was_taken_down_the_last_is_kept(tmp_path: Path) -> None:
    directory = tmp_path / "lab-x"
    directory.mkdir()
    (directory / PROGRESS_FILE_NAME).write_text(json.dumps({"suite": "Failure", **SO_FAR, **me()}))
    watcher = LabStatusCollector(lab_in(directory))
    watcher.take_snapshot()
    shutil.rmtree(directory)
    state = watcher.take_snapshot()
    assert state["problem"].startswith("The lab was taken down.")
    assert (state["run"]["suite"], state["run"]["ended"], state["faults"]) == ("Failure", True, [])


def test_the_page_and_the_state_are_served_and_nothing_else(server: StatusPageServer) -> None:
    assert get(server, "/")[0] == 200
    status, body = get(server, "/state.json")
    assert (status, json.loads(body)["dashboard"]) == (200, "http://127.0.0.1:8265/")
    for path in ("/../server.py", "/page.html", "/state.json?x"):
        assert get(server, path)[0] == 404


def test_a_page_of_another_name_gets_nothing(server: StatusPageServer) -> None:
    assert get(server, "/state.json", host="evil.example")[0] == 403
    assert server.server_address[0] == "127.0.0.1"


def test_the_forward_passes_both_ways_and_ends_with_either_side() -> None:
    with socket.create_server(("127.0.0.1", 0)) as node:

        def answer() -> None:
            connection, _ = node.accept()
            with connection:
                connection.sendall(b"you said " + connection.recv(100))

        threading.Thread(target=answer, daemon=True).start()
        address = node.getsockname()
        with PortForwarder(0, lambda: socket.create_connection(address, 5)) as forward:
            forward.start()
            with socket.create_connection(("127.0.0.1", forward.port), 5) as browser:
                browser.sendall(b"hello")
                text = b"".join(iter(lambda: browser.recv(100), b""))
            forward.shutdown()
    assert text == b"you said hello"


def test_a_node_that_does_not_answer_ends_the_connection() -> None:
    def refused() -> socket.socket:
        raise ConnectionRefusedError

    with PortForwarder(0, refused) as forward:
        forward.start()
        with socket.create_connection(("127.0.0.1", forward.port), 5) as browser:
            assert browser.recv(1) == b""
        forward.shutdown()


@pytest.mark.slow
def test_a_browser_shows_nodes_fault_test_and_events_and_what_changes(
    server: StatusPageServer, state: dict[str, Any]
) -> None:
    with chromium() as browser, opened(browser, server.url, "wide", dark=False) as (page, asked):
        page.get_by_text("Failure: test 2 of 9; 1 passed, 0 failed").wait_for()
        assert page.get_by_role("heading", name="Nodes").first.is_visible()
        assert page.locator("#step").inner_text() == "Cut"
        assert page.locator(".node").all_inner_texts()[1].split("\n")[:2] == ["worker-1", "frozen"]
        assert "frozen, cable unplugged" in page.locator("#nodes").inner_text()
        text = "frozen on worker-1 for 12 s: detected after 1.9 s, heals itself in 48 s at the latest"
        assert page.locator("#faults li").inner_text() == text
        assert page.get_by_text("start <b>cluster</b> begins").is_visible()
        assert page.locator("#dashboard").get_attribute("href") == "http://127.0.0.1:8265/"
        state["faults"] = []
        state["run"] = {**state["run"], "killed": True}
        page.get_by_text("Failure: killed").wait_for()
        assert not page.locator("#broken").is_visible()
        server.shutdown()
        server.server_close()
        page.get_by_text("is no longer responding").wait_for()
        assert {urlsplit(address).netloc for address in asked} == {urlsplit(server.url).netloc}


@pytest.mark.slow
def test_selected_text_stays_selected_while_other_parts_change(server: StatusPageServer, state: dict[str, Any]) -> None:
    with chromium() as browser, opened(browser, server.url, "wide", dark=False) as (page, _):
        for seconds, text in enumerate(("198.18.1.10", "start <b>cluster</b> begins", "Cut"), start=20):
            page.get_by_text(text).select_text()
            state["faults"] = [{**FROZEN, "since": seconds}]
            page.get_by_text(f"on worker-1 for {seconds} s").wait_for()
            assert page.evaluate("getSelection().toString()").strip() == text
        state["nodes"] = state["nodes"][:1]
        page.get_by_text("198.18.1.11").wait_for(state="detached")
        assert page.locator(".node h3").all_inner_texts() == ["head"]


@pytest.mark.slow
@pytest.mark.parametrize(("screen", "dark"), [("wide", True), ("phone", False)])
def test_the_page_is_accessible_and_fits(server: StatusPageServer, screen: str, dark: bool) -> None:
    with chromium() as browser, opened(browser, server.url, screen, dark=dark) as (page, _):
        page.get_by_text("Failure: test 2 of 9").wait_for()
        assert inaccessible(page) == []
        assert too_wide(page) <= 0


@pytest.fixture
def other_users_socket(monkeypatch):
    monkeypatch.delenv("SUDO_UID", raising=False)
    own_uid = os.geteuid()
    if own_uid:
        monkeypatch.setattr(os, "getuid", lambda: own_uid + 1)
    os.seteuid(own_uid or 65534)
    try:
        client = socket.socket()
    finally:
        os.seteuid(own_uid)
    with client:
        client.settimeout(30)
        yield client, own_uid or 65534


@pytest.mark.parametrize("is_sudo_user", [False, True])
def test_only_the_user_who_watches_reaches_rays_dashboard(other_users_socket, monkeypatch, is_sudo_user):
    client, uid = other_users_socket
    if is_sudo_user:
        monkeypatch.setenv("SUDO_UID", str(uid))
    with PortForwarder(0, connect := Mock(side_effect=ConnectionRefusedError)) as forward:
        forward.start()
        client.connect(("127.0.0.1", forward.port))
        answer = client.recv(200)
        forward.shutdown()
    assert (connect.called, b" 403 " in answer) == (is_sudo_user, not is_sudo_user)


def test_a_request_whose_sender_has_gone_does_not_count_as_roots(other_users_socket):
    client, _ = other_users_socket
    with PortForwarder(0, Mock()) as forward:
        client.connect(("127.0.0.1", forward.port))
        client.close()
        request, address = forward.get_request()
        with request:
            assert not forward.verify_request(request, address)


def test_another_user_does_not_get_the_page(other_users_socket, server):
    client, _ = other_users_socket
    client.connect(server.server_address)
    assert b" 403 " in client.recv(200)
