"""Runs a row of a service's table against a server on loopback, with the nodes and Serve replaced."""

from __future__ import annotations

import json
import threading
import time
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from unittest.mock import MagicMock

from sage_apps.judge import history
from sage_apps.judge.promise import Promise
from sage_apps.services import answers, balancer, probe, scenario
from sage_apps.services.read_back import WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.scenario import ServiceScenario, ServiceUnderTest
from sage_apps.session import ApplicationSession
from sage_apps.workloads import runner as work
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import NO_DELAY
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault


class Shop:
    """A correct service: POST /VALUE stores a record, and GET /VALUE lists those with the value."""

    def __init__(self):
        self.store, self.is_faulty, self.was_hit, self.request_count = [], False, False, 0
        self.start_replica()

    def start_replica(self):
        self.cache = []

    def write(self, value):
        self.store.append({"ref": value, "item": "tea"})
        return 200, {"id": value}

    def read(self, value):
        return 200, [record for record in self.store if record["ref"] == value]

    def get(self, value):
        return self.read(value)

    def list_replicas(self):
        return set()

    def hit(self):
        self.is_faulty = self.was_hit = True


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == balancer.HEALTH_PATH:
            self.send_response(200)
            self.end_headers()
            return
        with self.server.lock:
            shop = self.server.shop
            shop.request_count += 1
            status, body = (shop.get if self.command == "GET" else shop.write)(self.path.rpartition("/")[2])
            text = body if isinstance(body, str) else json.dumps(body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class _Server(ThreadingHTTPServer):
    request_queue_size = 256


@contextmanager
def _serve(shop):
    with _Server(("127.0.0.1", 0), _Handler) as server:
        server.shop, server.lock = shop, threading.Lock()
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def run_row(
    shop,
    arguments,
    promises,
    tmp_path,
    monkeypatch,
    *,
    has_dependency=True,
    other_shop=None,
    fault="frozen",
    store="spare",
    is_container=True,
    idle_message="",
):
    """Return the evaluation of a row that hits ``shop``. All waits take a hundredth of their time.

    ``other_shop`` answers behind the proxy of another node. The fault hits the head, and the dependency runs on
    the node ``store``. ``idle_message`` is what the target's processes show.
    """
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 0.01)
    monkeypatch.setattr(probe, "REQUEST_TIMEOUT_SECONDS", 6000)
    monkeypatch.setattr(answers, "MAX_SERIES_SECONDS", 6000)
    monkeypatch.setattr(answers, "RATE_LIMIT_WINDOW_SECONDS", 0)
    monkeypatch.setattr(balancer, "HEALTH_INTERVAL_SECONDS", 10)
    monkeypatch.setattr(balancer, "HEALTH_TIMEOUT_SECONDS", 6000)
    monkeypatch.setattr(balancer, "CONNECT_TIMEOUT_SECONDS", 6000)
    monkeypatch.setattr(scenario, "describe_idle_target", lambda *_: idle_message)
    faults = []
    context = MagicMock(is_supervised=False, fault_observers=[], get_results_directory=lambda: tmp_path)
    session = ApplicationSession(context)
    if has_dependency:
        session.dependencies["db"] = MagicMock(node=SimpleNamespace(name=store, cluster_address=""))
    context.lab.keeps_unsynced_writes = is_container
    context.machines = [SimpleNamespace(name="head", role="head")]
    context.timeline.test_start_time = time.monotonic()
    context.timeline.get_recording.return_value.faults = faults

    def inject_and_heal(*arguments):
        for observer in context.fault_observers:
            observer(["head"])
        start_time = time.monotonic()
        with server.lock:
            shop.hit()
            count = shop.request_count
        arguments[-1]()
        while shop.request_count < count + 3 and time.monotonic() < start_time + 30:
            time.sleep(0.001)
        shop.is_faulty = False
        faults.append(Fault("", fault, ("head",), start_time, healed=time.monotonic()))
        return []

    monkeypatch.setattr(work, "inject_and_heal", inject_and_heal)
    monkeypatch.setattr(work, "make_traffic_detector", lambda _: lambda: True)
    with ExitStack() as servers:
        server = servers.enter_context(_serve(shop))
        endpoints = {"head": server.server_address}
        if other_shop:
            endpoints["worker-1"] = servers.enter_context(_serve(other_shop)).server_address
        deployment = MagicMock(
            is_upgraded=False, make_balancer=lambda: balancer.Balancer(endpoints), describe_status=str
        )
        deployment.list_replica_processes, deployment.status.uses_autoscaling = shop.list_replicas, False
        deployment.replace_replicas = lambda: shop.start_replica() or ""
        deployment.await_replica_recovery = lambda _: Event(time.monotonic(), history.REPLICAS_RESTORED_EVENT, "", {})
        deployment.staged_application.has_written_shared_files = False
        mix = RequestMix({"rate": 1, **arguments}, tmp_path)
        service = ServiceUnderTest(
            session, deployment, mix, WriteVerifier(mix.templates_with_read_back, deployment.make_balancer())
        )
        row = ScenarioRow(Faults(fault), Target("head"), timedelta(0), "", NO_DELAY, {})
        return ServiceScenario(service, row, list(map(Promise.parse, promises)), None, row.target).run(None)
