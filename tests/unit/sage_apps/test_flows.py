"""Requests that use earlier answers, accept several statuses, and have promises of their own."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from sage_apps.judge.history import build_history, make_promises_event
from sage_apps.judge.judge import evaluate_history
from sage_apps.judge.promise import Promise
from sage_apps.services.probe import Response
from sage_apps.services.request_mix import RequestMix
from sage_harness import redaction
from sage_results.recording.events import Event
from sage_results.recording.row_result import PromiseState
from SageLibrary.translation.readers import parse_promise
from tests.support.local_service import Shop, run_row

FLOW = """name,ask,weight,data,headers,expect
login,POST /login/{{user}},0,users.csv,,
create,POST /notes,1,,Authorization: Bearer {{login.key}},
read,GET /notes/{{create.id}},1,,Authorization: Bearer {{login.key}},{{login.user}}
"""


@pytest.fixture(autouse=True)
def own_secrets(monkeypatch):
    monkeypatch.setattr(redaction, "_secrets", set())


@pytest.fixture
def mix(tmp_path):
    (tmp_path / "users.csv").write_text("user,password\nann,hunter2\nbo,hunter3\n")

    def make(table, **arguments):
        (tmp_path / "a.csv").write_text(table)
        return RequestMix({"requests": "a.csv", **arguments}, tmp_path)

    return make


def answer(probe):
    """Answer as a service whose keys and ids tell their user."""
    user = (probe.headers.get("Authorization") or probe.call.path).replace("-", "/").rpartition("/")[2]
    probe.receive(probe, Response(200, json.dumps({"key": f"key-{user}", "id": f"of-{user}"})))
    return probe


def test_each_user_reads_what_that_user_created(mix):
    requests = mix(FLOW)
    assert [answer(probe).call.path for probe in requests.iter_probes()][:3] == ["/login/ann", "/login/bo", "/notes"]
    probes = [answer(requests.next_template().next_probe()) for _ in range(8)]
    reads = {(one.call.path, one.headers["Authorization"], one.expected_text) for one in probes[1::2]}
    assert reads == {("/notes/of-ann", "Bearer key-ann", "ann"), ("/notes/of-bo", "Bearer key-bo", "bo")}


def test_tokens_and_passwords_are_masked_without_being_named(mix):
    for probe in mix(FLOW).iter_probes():
        answer(probe)
    assert redaction.redact("key-ann hunter3 of-ann") == "[secret] [secret] of-ann"


def test_cookies_and_headers_are_fields(mix):
    requests = mix("name,ask,headers\nlogin,/,\n,/{{login.header.x-next}},Cookie: {{login.cookies}}")
    login = requests.templates[0].next_probe()
    headers = [("Set-Cookie", "sid=abcdefghij; HttpOnly"), ("set-cookie", "lang=en"), ("X-Next", "a")]
    login.receive(login, Response(200, "", headers=headers))
    probe = requests.templates[1].next_probe()
    assert (probe.call.path, probe.headers) == ("/a", {"Cookie": "sid=abcdefghij; lang=en"})
    assert redaction.redact("abcdefghij when") == "[secret] when"


def test_a_misspelt_secret_is_reported_without_its_value(mix):
    probe = mix("ask,secret\n/,tciket").next_template().next_probe()
    probe.receive(probe, response := Response(200, '{"ticket": "abcdefghij"}'))
    assert probe.describe_response_problem(response).endswith('"[secret]"}, should have the field tciket')


def test_a_secret_of_the_environment_reaches_the_body_and_path_only(mix, monkeypatch):
    monkeypatch.setenv("PIN", "p&ss word")
    requests = mix("ask,body\nPOST /?p={{env.PIN}},{{env.PIN}}")
    requests.load_secrets()
    (probe,) = requests.iter_probes()
    assert (probe.call.path, probe.body, str(probe.call)) == ("/?p=p%26ss%20word", "p&ss word", "POST /?p=[secret]")


def test_a_request_with_its_own_rate_adds_to_the_others(mix):
    requests = mix("ask,rate\n/a,2\n/b,", rate=6)
    paths = [requests.next_template().unfilled_probe.call.path for _ in range(8)]
    assert (requests.rate, paths.count("/a")) == (8, 2)


def test_only_a_successful_status_is_compared(mix):
    (probe,) = mix("ask,status,expect\n/,200 or 201 or 404,tea").iter_probes()
    problems = [probe.describe_response_problem(Response(status, "none")) for status in (404, 201, 500)]
    assert [problem.rpartition(", ")[2] for problem in problems] == [
        "",
        "should have 'tea'",
        "should be status 200 or 201 or 404",
    ]


class DecliningShop(Shop):
    def write(self, value):
        return (409, {}) if self.is_faulty else super().write(value)


def test_a_declined_write_is_not_lost(tmp_path, monkeypatch):
    arguments = {"ask": "POST /{{unique}}", "read_back": "/{{unique}}", "status": "200, 409"}
    evaluation = run_row(DecliningShop(), arguments, ["lose nothing", "lose no write"], tmp_path, monkeypatch)
    assert any(request.is_declined for request in evaluation.history.requests)
    assert not evaluation.violations


@pytest.mark.parametrize(
    ("promise", "state"),
    [
        ("Search answers within 200 ms", PromiseState.HELD),
        ("report answers within 200 ms", PromiseState.BROKEN),
        ("answers within 200 ms", PromiseState.BROKEN),
        ("search: p50 at most 50 ms", PromiseState.BROKEN),
        ("search: lose nothing", PromiseState.HELD),
        ("export: answer at least 99 %", PromiseState.NOT_SHOWN),
    ],
)
def test_a_named_promise_counts_only_its_request(promise, state):
    events = [Event(0, "begun", "", {"work": "a", "is_service": True}), make_promises_event(0, [promise])]
    for at, (name, seconds) in enumerate([("search", 0.1), ("report", 0.9)] * 3):
        details = {"work": "a", "request": str(at), "key": name}
        events += [Event(at, "asked", "", details), Event(at + seconds, "answered", "", details)]
    history = replace(build_history(events), end_times={"a": 6})
    states = {result.promise: result.state for result in evaluate_history(history).results}
    assert states[Promise.parse(promise).phrase] is state


@pytest.mark.parametrize(
    ("chinese", "english"),
    [
        ("搜索 响应不超过 200 毫秒", "搜索 answers within 200 ms"),
        ("响应不超过 1 秒", "answers within 1 s"),
        ("search：p99不超过 1 秒", "search: p99 at most 1 s"),  # noqa: RUF001 - as typed in Chinese
    ],
)
def test_a_named_promise_can_be_chinese(chinese, english):
    assert parse_promise(chinese) == Promise.parse(english)


def test_a_promise_about_writes_takes_no_name():
    with pytest.raises(ValueError, match="the whole service"):
        Promise.parse("create: lose no write")
