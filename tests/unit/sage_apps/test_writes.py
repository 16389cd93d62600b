"""Lost and duplicated writes, against a server on loopback."""

from __future__ import annotations

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_apps.judge.history import build_history, fault_to_event, make_promises_event
from sage_apps.judge.judge import evaluate_history
from sage_apps.judge.promise import Promise
from sage_apps.judge.writes import LOSE_NO_WRITE_PHRASE, SHOW_NO_DUPLICATE_PHRASE
from sage_apps.services import read_back
from sage_apps.services.balancer import Balancer
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.summary import summarize_service_test
from sage_apps.services.survival import ServedApplication
from sage_apps.services.traffic import TrafficGenerator
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError

READS = ["/all", "/search/{{unique}}", "/one/{{response.id}}"]


class Store(BaseHTTPRequestHandler):
    def do_POST(self):
        value = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.records += [{"id": value, "link": f"/one/{value}"}] * self.server.copies
        self.reply(self.server.status, {"id": value})

    def do_GET(self):
        found = [one for one in self.server.records if self.path.endswith((one["id"], "/all"))]
        status = 404 if self.path.startswith("/one") and not found else 200
        self.reply(next(self.server.read_statuses, status), {"query": self.path, "found": found})

    def reply(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def judged(monkeypatch):
    """Judges traffic to a store that changes its behaviour after the first write."""
    monkeypatch.setattr(read_back, "READ_BACK_TIMEOUT_SECONDS", 0.05)

    def run(read, faults=(), **behaviour):
        mix = RequestMix({"ask": "POST /", "body": "{{unique}}", "read_back": read, "rate": 0.01}, Path())
        balancer = Balancer({"head": server.server_address})
        reader = read_back.WriteVerifier(mix.templates_with_read_back, balancer)
        vars(server).update(behaviour)
        events = TrafficGenerator(mix, balancer, reader).stop()
        return evaluate_history(
            build_history(
                [
                    *events,
                    *map(fault_to_event, faults),
                    make_promises_event(0, [LOSE_NO_WRITE_PHRASE, SHOW_NO_DUPLICATE_PHRASE]),
                ]
            )
        )

    with ThreadingHTTPServer(("127.0.0.1", 0), Store) as server:
        vars(server).update(records=[], copies=1, status=200, read_statuses=iter(()))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield run
        server.shutdown()


@pytest.mark.parametrize("read", READS)
def test_a_write_that_is_stored_once_passes(judged, read):
    judgement = judged(read)
    judgement.raise_unless_passed()
    assert "1 of 1 acknowledged writes read back" in summarize_service_test(RequestMix({}, Path()), [judgement])


@pytest.mark.parametrize("read", READS)
def test_a_lost_write_is_named_although_the_response_echoes_it(judged, read):
    fault = Fault("", "power cut", ("new-worker",), time.monotonic() + 100)
    with pytest.raises(WrongResultError, match=r"lost 1 of 1 .*\n  request 1, value \d{15}: .* s before the fault"):
        judged(read, [fault], copies=0).raise_unless_passed()


@pytest.mark.parametrize("read", READS)
@pytest.mark.parametrize("status", [200, 504])
def test_a_duplicate_fails_whether_acknowledged_or_not(judged, read, status):
    with pytest.raises(WrongResultError, match="stored 2 times"):
        judged(read, copies=2, status=status).raise_unless_passed()


@pytest.mark.parametrize("copies", [0, 1])
def test_a_write_that_timed_out_may_be_stored_or_not(judged, copies):
    assert not judged("/all", copies=copies, status=504).violations


def test_a_write_may_become_visible_late(judged):
    judged("/all", read_statuses=iter([404, 404])).raise_unless_passed()


def test_an_unreadable_write_is_not_called_lost(judged):
    assert judged("/all", read_statuses=iter([500] * 9)).format_violations().startswith("could not read 1 of 1")


def test_a_read_that_only_echoes_is_refused(judged):
    with pytest.raises(ApplicationError, match="cannot be read back"):
        judged("/search/{{unique}}/wrong")


def test_a_promise_on_writes_needs_a_read_back(judged):
    assert "read_back=" in judged("").inconclusive_reason


def test_a_read_by_id_cannot_prove_that_nothing_is_duplicated():
    service = SimpleNamespace(
        _request_mix=RequestMix({"body": "{{unique}}", "read_back": "/one/{{response.id}}"}, Path())
    )
    with pytest.raises(InconclusiveError, match="read back a list"):
        ServedApplication._check_row(service, None, [Promise.parse("duplicate no write")])
