"""A service that recovers quickly is not failed for the shortness of its row, unless it has refused requests."""

import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path

import pytest

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.judge.promise import Promise
from sage_apps.services.balancer import Balancer
from sage_apps.services.read_back import WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.traffic import TrafficGenerator
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault
from tests.support.waiting import wait_for

PROMISE, FAILURE_COUNT = "answer at least 95 %", 30


class Service(ThreadingHTTPServer):
    """Fails its first requests, but not before ``crashed`` is set."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.numbers, self.crashed, self.failing = count(), threading.Event(), []


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if fails := (number := next(self.server.numbers)) < FAILURE_COUNT:
            self.server.failing.append(number)
            self.server.crashed.wait()
        self.send_response(500 if fails else 200)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def service():
    with Service() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.crashed.set()
        server.shutdown()


def make_baseline(answer_seconds):
    details = {"work": "GET /", "request": "1"}
    begun = Event(0, "begun", "", {"work": "GET /", "is_service": True})
    return history.build_history(
        [begun, Event(0, "asked", "", details), Event(answer_seconds, "answered", "", details)]
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer_seconds", "were_open", "holds"),
    [(1.0, True, True), (1.0, False, False), (0.001, True, False)],
    ids=("cut answers", "refusals", "a backlog"),
)
def test_more_traffic_makes_up_only_for_the_answers_that_are_usually_open(service, answer_seconds, were_open, holds):
    balancer, fault_time = Balancer({"head": service.server_address}), time.monotonic()
    mix = RequestMix({"ask": "GET /", "rate": "100"}, Path())
    traffic = TrafficGenerator(mix, balancer, WriteVerifier([], balancer))
    wait_for(lambda: len(service.failing), FAILURE_COUNT, 30)
    if were_open:
        fault_time = time.monotonic()
    service.crashed.set()
    recovery_time = time.monotonic()
    wait_for(lambda: traffic.is_answering(recovery_time), True, 30)
    traffic.await_enough_requests(make_baseline(answer_seconds), [Promise.parse(PROMISE)])
    fault = history.fault_to_event(Fault("", "raylet killed", ("head",), fault_time, healed=fault_time))
    events = [*traffic.stop(), fault, history.make_promises_event(0, [PROMISE])]
    results = evaluate_history(history.build_history(sorted(events, key=lambda event: event.at))).results
    assert [result.state for result in results if result.promise == PROMISE] == ["held" if holds else "broken"]
