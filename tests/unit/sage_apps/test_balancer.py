"""Requests are spread over the proxies, and a client sees what it would see behind a load balancer."""

import threading
from collections import Counter
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from sage_apps.services import balancer as module
from sage_apps.services.balancer import Balancer
from sage_apps.services.probe import Probe
from sage_apps.services.request_mix import RequestMix
from sage_cli.waiting import Deadline, poll
from sage_harness.vocabulary.http_call import HttpCall


class Proxy(BaseHTTPRequestHandler):
    def do_GET(self):
        is_health_check = self.path == module.HEALTH_PATH
        if not is_health_check:
            self.server.paths.append(self.path)
        if is_health_check or not self.server.drops_requests:
            self.send_response(self.server.health if is_health_check else 200)
            self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def proxies(monkeypatch):
    monkeypatch.setattr(module, "HEALTH_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(module, "HEALTH_TIMEOUT_SECONDS", 30)
    with ExitStack() as stack:
        servers = {}
        for name in ("head", "worker"):
            server = servers[name] = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
            server.paths, server.health, server.drops_requests = [], 200, False
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            stack.callback(server.shutdown)
        yield servers


def balance(proxies):
    return Balancer({name: server.server_address for name, server in proxies.items()})


def send(balancer, count=4):
    return Counter(Probe(HttpCall()).send(balancer).status for _ in range(count))


def await_nodes(balancer, *nodes):
    assert poll(lambda: balancer.list_nodes_in_service() == list(nodes), Deadline(30), interval_seconds=0.01)


def test_every_kind_of_request_reaches_every_proxy(proxies, tmp_path):
    (tmp_path / "a.csv").write_text("ask\n/a\n/b")
    mix = RequestMix({"requests": "a.csv"}, tmp_path)
    with balance(proxies) as balancer:
        for _ in range(8):
            mix.next_template().next_probe().send(balancer)
    assert [Counter(server.paths) for server in proxies.values()] == [{"/a": 2, "/b": 2}] * 2


def test_a_draining_proxy_leaves_and_comes_back(proxies):
    with balance(proxies) as balancer:
        proxies["worker"].health = 503
        await_nodes(balancer, "head")
        assert (send(balancer), balancer.used_nodes) == ({200: 4}, {"head"})
        proxies["worker"].health = 200
        await_nodes(balancer, "head", "worker")
        assert (send(balancer), len(proxies["worker"].paths)) == ({200: 4}, 2)


def test_refusals_count_only_when_every_proxy_refuses(proxies, monkeypatch):
    monkeypatch.setattr(module, "HEALTH_INTERVAL_SECONDS", 600)
    with balance(proxies) as balancer:
        for server, status in zip(proxies.values(), (200, 0), strict=True):
            server.shutdown()
            server.server_close()
            assert send(balancer) == {status: 4}


def test_a_request_that_a_proxy_drops_fails_and_is_not_repeated(proxies):
    proxies["worker"].drops_requests = True
    with balance(proxies) as balancer:
        assert send(balancer) == {200: 2, 0: 2}
    assert len(proxies["head"].paths) == 2
