"""Streams from a server on loopback are read as their clients read them. OpenAI's client is the oracle."""

import itertools
import json
import random
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import openai
import pytest

from sage_apps.judge import history
from sage_apps.judge.checks import find_wrong_answers
from sage_apps.services import probe
from sage_apps.services.balancer import Balancer
from sage_apps.services.read_back import WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.stream import Stream
from sage_apps.services.traffic import TrafficGenerator
from sage_cli.waiting import Deadline, poll
from sage_harness.vocabulary.http_call import HttpCall
from sage_results.recording.events import Event

EVENTS, LINES, CHAT = "text/event-stream", "application/x-ndjson", "POST /v1/chat/completions"


def line(**fields):
    return json.dumps(fields, ensure_ascii=False).encode() + b"\n"


def event(**fields):
    return b"data: " + line(**fields) + b"\n"


def token(text, reason=None):
    return event(model="m", choices=[{"delta": {"content": text}, "finish_reason": reason}])


STOP, DONE, PING, CUT = token("", "stop"), b"data: [DONE]\n\n", b": ping\n\n", None
ERROR = event(error={"message": "the engine is dead"})
PARIS = [token("Par"), token("is"), STOP, DONE]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = f"Content-Type: {self.server.kind}\r\nTransfer-Encoding: chunked\r\nConnection: close"
        chunks = self.server.chunks
        with suppress(OSError):
            if isinstance(chunks, bytes):
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(chunks), chunks))
                return
            self.wfile.write(f"HTTP/1.1 200 OK\r\n{headers}\r\n\r\n".encode())
            for chunk in chunks:
                if chunk is CUT:
                    return
                if isinstance(chunk, float):
                    time.sleep(chunk)
                else:
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
            self.wfile.write(b"0\r\n\r\n")


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def ask(server, chunks, kind=EVENTS, call="POST /", **settings):
    """Return the outcome of one request, and its response."""
    server.chunks, server.kind = chunks, kind
    request = probe.Probe(HttpCall.parse(call), **settings)
    if not request.accepts(response := request.send(Balancer({"head": server.server_address}))):
        return "failed", response
    return "wrong" if request.describe_response_problem(response) else "right", response


def record_traffic(server, chunks, kind):
    server.chunks, server.kind, start_time = chunks, kind, time.monotonic()
    mix, balancer = RequestMix({"ask": "POST /", "rate": 100}, Path()), Balancer({"head": server.server_address})
    traffic = TrafficGenerator(mix, balancer, WriteVerifier([], balancer))
    poll(lambda: mix.templates[0].probe_count > 2, Deadline(30), interval_seconds=0.01)
    return start_time, traffic.stop()


@pytest.mark.slow
@pytest.mark.parametrize("kind", [EVENTS, "text/plain"])
def test_a_stream_fails_if_the_openai_client_raises_and_else_has_its_text(server, kind):
    oddities = [
        *(ERROR, event(error="dead"), b"event: error\n" + ERROR, event(error=None, choices=[]), CUT, PING, DONE),
        *(b'data: {"choi\n\n', b"data: oops\n\n", b"data:\n\n", b"event: ping\n\n", b"retry: 5\n\n", b"id: 1\n"),
        *(b'data: {"a": "\xff"}\n\n', b'data: {"choices":\ndata: []}\n\n', token("巴黎\u2028"), b"\n"),
    ]
    rng, raised_count = random.Random(1), 0
    url, http_client = f"http://127.0.0.1:{server.server_port}/v1", openai.DefaultHttpxClient(trust_env=False)
    with openai.OpenAI(base_url=url, api_key="none", max_retries=0, http_client=http_client) as client:
        for _ in range(200):
            parts, newline, size = PARIS[: rng.randint(1, 4)], rng.choice([b"\n", b"\r\n", b"\r"]), rng.randint(5, 99)
            for oddity in rng.sample(oddities, rng.randint(0, 2)):
                parts.insert(rng.randint(0, len(parts)), oddity)
            body = b"".join(itertools.takewhile(bool, parts)).replace(b"\n", newline)
            chunks = [body[start : start + size] for start in range(0, len(body), size)] + [CUT] * (CUT in parts)
            outcome, response = ask(server, chunks, kind, CHAT)
            try:
                received = list(client.chat.completions.create(model="m", messages=[], stream=True))
            except (openai.APIError, ValueError):
                raised_count += 1
                assert outcome == "failed", parts
            else:
                assert outcome != "failed", parts
                text = response.stream.text if response.stream else ""
                assert text == "".join(one.delta.content for part in received for one in part.choices)
    assert 40 < raised_count < 160


@pytest.mark.parametrize(
    ("chunks", "kind", "outcome"),
    [
        (PARIS, EVENTS, "right"),
        (PARIS, "text/plain", "right"),
        (PARIS[:3], EVENTS, "right"),
        (PARIS[:2], EVENTS, "wrong"),
        ([PING], EVENTS, "wrong"),
        ([token("Paris"), ERROR, DONE], EVENTS, "failed"),
        ([token("Paris", "abort"), DONE], EVENTS, "failed"),
        ([b"data: Par\n\ndata: is\n\n"], EVENTS, "right"),
        ([b"data: Paris\n\nevent: error\ndata: dead"], EVENTS, "failed"),
        ([line(piece="Par"), line(piece="is")], LINES, "right"),
        ([line(text="Paris"), line(error="dead")], "application/json", "failed"),
        ([line(text="Paris"), b'{"te'], LINES, "failed"),
        ([line(sources=[1]), b"Par", b"is\n"], "text/plain", "right"),
        ([b"Par", b"is"], "text/plain", "right"),
        ([b"Paris", CUT], "text/plain", "failed"),
    ],
)
def test_each_format_is_read_without_an_option(server, chunks, kind, outcome):
    assert ask(server, chunks, kind, expected_text="Paris")[0] == outcome


@pytest.mark.parametrize(
    ("field", "expected", "outcome"),
    [
        ("", "[DONE]", "right"),
        ("", "420", "right"),
        ("", "42", "wrong"),
        ("choices.0.delta.content", "420", "right"),
        ("choices.0.delta.content", "0", "wrong"),
        ("choices.0.finish_reason", "stop", "right"),
        ("model", "m", "right"),
        ("absent", "m", "wrong"),
    ],
)
def test_expect_and_field_see_the_joined_text(server, field, expected, outcome):
    assert ask(server, [token("42"), token("0"), STOP, DONE], expected_text=expected, json_field=field)[0] == outcome


@pytest.mark.parametrize("keep_alive", [PING, event(type="ping"), token(""), b"\n"])
def test_keep_alives_do_not_delay_the_timeout(server, monkeypatch, keep_alive):
    monkeypatch.setattr(probe, "REQUEST_TIMEOUT_SECONDS", 0.2)
    assert ask(server, [token("a"), *[keep_alive, 0.02] * 500])[1].has_timed_out


@pytest.mark.parametrize(
    "limits",
    [{"MAX_STREAM_BYTES": 500}, {"MAX_STREAM_PIECES": 5}, {"REQUEST_TIMEOUT_SECONDS": 1, "MAX_ANSWER_SECONDS": 1.5}],
)
def test_tokens_delay_the_timeout_until_a_limit(server, monkeypatch, limits):
    for name, limit in limits.items():
        monkeypatch.setattr(probe, name, limit)
    assert ask(server, [token("a"), 0.01] * 1000)[1].error == probe.ENDLESS_ANSWER


@pytest.mark.parametrize(("size", "outcome"), [(500, "right"), (501, "failed")])
def test_the_limit_also_holds_for_an_answer_that_announces_its_length(server, monkeypatch, size, outcome):
    monkeypatch.setattr(probe, "MAX_STREAM_BYTES", 500)
    assert ask(server, b"a" * size)[0] == outcome


@pytest.mark.parametrize("chunks", [[b"It is ", b"Paris"], [line(text="It is "), line(text="Paris")]])
def test_events_without_their_prefix_are_refused_with_that_reason(server, chunks):
    assert "lack 'data:'" in probe.Probe(HttpCall("POST", "/")).describe_response_problem(ask(server, chunks)[1])


@pytest.mark.parametrize(
    ("chunks", "is_stream"), [([b"Paris"], False), ([b"a" * 200_000], False), ([b"a", b"b"], True)]
)
def test_an_ordinary_answer_in_one_chunk_is_no_stream(server, chunks, is_stream):
    assert bool(ask(server, chunks, "text/plain")[1].stream) == is_stream


def test_announcements_and_keep_alives_are_no_tokens():
    stream, role = Stream(EVENTS, "/", is_chunked=True), event(choices=[{"delta": {"role": "assistant"}}])
    for seconds, chunk in enumerate([role, PING, token("a"), PING, PING, token("b"), STOP]):
        stream.feed(chunk, seconds)
    record = stream.make_record()
    assert (record.first_token, record.longest_gap) == (2, 3)


@pytest.mark.parametrize(
    ("tokens", "ending", "kind", "missing"),
    [
        (PARIS[:3], DONE, EVENTS, "[DONE]"),
        ([b"data: a\n\n"], b"event: end\n\n", EVENTS, "the event end"),
        ([line(response="a", done=False)], line(response="", done=True), LINES, "the field done"),
    ],
)
def test_a_stream_without_its_usual_ending_is_wrong(server, tmp_path, tokens, ending, kind, missing):
    start_time, complete = record_traffic(server, [*tokens, ending], kind)
    baseline = history.make_baseline_event(start_time, history.build_history(complete))
    assert not list(find_wrong_answers(history.build_history([baseline, *complete])))
    history.write_history(tmp_path / "cut.jsonl", [baseline, *record_traffic(server, tokens, kind)[1]])
    assert f"ends with {missing}" in next(find_wrong_answers(history.read_history(tmp_path / "cut.jsonl"))).message


def test_an_upgrade_may_change_the_ending(server):
    _, old = record_traffic(server, [line(text="a"), line(done=True)], LINES)
    start_time, new = record_traffic(server, [line(text="a"), line(final=True)], LINES)
    upgrade = [Event(start_time, name, "", {}) for name in (history.UPGRADE_BEGAN_EVENT, history.UPGRADE_ENDED_EVENT)]
    baseline = history.make_baseline_event(start_time, history.build_history(old))
    assert not list(find_wrong_answers(history.build_history([baseline, *upgrade, *new])))
