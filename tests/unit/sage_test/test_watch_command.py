"""`sage-test watch` serves the page and forwards the dashboard until it gets a signal."""

import json
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest

from sage_lab import LabError
from sage_test.live import server
from tests.support.waiting import wait_for


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(30)
        yield listening


@pytest.fixture
def lab(tmp_path, listener, monkeypatch):
    """Its head is this machine, where the dashboard's port is therefore taken."""
    port = listener.getsockname()[1]
    monkeypatch.setattr(server, "DEFAULT_RAY_DASHBOARD_PORT", port)
    config_path = tmp_path / "config.yaml"
    config_path.write_text(f"head: {{host: 127.0.0.1, dashboard_port: {port}}}\n")
    return SimpleNamespace(
        name="lab-x",
        directory=tmp_path,
        config_path=config_path,
        status=list,
        node=lambda _: SimpleNamespace(
            connect=lambda port, host, timeout: socket.create_connection((host, port), timeout)
        ),
        disconnect=lambda: None,
    )


@pytest.fixture(params=[signal.SIGINT, signal.SIGTERM])
def ports(request, lab, monkeypatch):
    """The printed ports of the page and of the dashboard. Afterwards a signal must end the command."""
    handlers, printed = {}, []
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    monkeypatch.setattr(server.click, "echo", printed.append)
    with ThreadPoolExecutor(1) as executor:
        serving = executor.submit(server.serve_status_page, lab, 0)
        wait_for(lambda: len(printed), 2)
        yield [int(port) for port in re.findall(r"http://127\.0\.0\.1:(\d+)/", "".join(printed))]
        handlers[request.param]()
        serving.result(30)


def test_the_page_links_to_a_forward_that_reaches_the_dashboard(ports, listener):
    page, dashboard = ports
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{page}/state.json", timeout=30) as answer:
        assert json.load(answer)["dashboard"] == f"http://127.0.0.1:{dashboard}/"
    with socket.create_connection(("127.0.0.1", dashboard), 30) as client, listener.accept()[0] as head:
        head.sendall(b"!")
        assert client.recv(1) == b"!"


def test_the_forward_hangs_up_while_the_configuration_is_invalid(ports, lab):
    lab.config_path.write_text("head: [")
    with socket.create_connection(("127.0.0.1", ports[1]), 30) as client:
        assert client.recv(1) == b""


def test_a_taken_port_is_an_error_that_names_the_option(lab, listener):
    with pytest.raises(LabError, match=r"(?s)cannot be used.*--port"):
        server.serve_status_page(lab, listener.getsockname()[1])
