"""A service from a suite's cells, the requests to it, its status, and metrics."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from sage_apps.judge.history import build_history, make_promises_event
from sage_apps.judge.judge import evaluate_history
from sage_apps.services.access_log import strip_successful_requests
from sage_apps.services.balancer import Balancer
from sage_apps.services.capacity import describe_congestion, describe_overload
from sage_apps.services.read_back import WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.serve_status import ServeStatus
from sage_apps.services.traffic import TrafficGenerator
from sage_apps.spec.service import Service
from sage_harness.observers.metrics import parse_samples, sum_metric
from sage_harness.vocabulary.http_call import HttpCall
from sage_harness.vocabulary.metric import Comparison, Metric
from sage_results.recording.events import Event
from sage_results.recording.verdict import WrongResultError

CONFIG = """
http_options: {port: 8123, host: 127.0.0.1}
applications:
  - import_path: shop.main:app
    runtime_env: {working_dir: "https://example.invalid/shop.zip", pip: [pandas], env_vars: {A: a, B: b}}
    deployments:
      - {name: Prices, ray_actor_options: {runtime_env: {pip: {packages: [scipy]}}}}
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    for name, text in {"robot.toml": "", "shop/main.py": "", "deploy/serve.yaml": CONFIG, "list.yaml": "[]"}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    return tmp_path.resolve()


def test_a_production_config_runs_on_nodes_without_internet(project):
    service = Service.from_arguments("deploy/serve.yaml", requirements="mine")
    assert (service.sources.path, service.port) == (project, 8123)
    assert service.sources.requirements == ("ray[serve]", "mine", "pandas", "scipy")
    config = service.build_serve_config("file:///a.zip", {"B": "new"})
    assert config["http_options"] == {"port": 8123, "host": "0.0.0.0"}
    (application,) = config["applications"]
    assert application["runtime_env"] == {"working_dir": "file:///a.zip", "env_vars": {"A": "a", "B": "new"}}
    assert application["deployments"][0]["ray_actor_options"] == {"runtime_env": {}}


@pytest.mark.parametrize(
    ("application", "problem"),
    [
        ("deploy/serv.yaml", "did you mean 'deploy/serve.yaml'"),
        ("list.yaml", "is not a Serve config"),
        ("shop.mian:app", "did you mean 'shop/main.py'"),
        ("main", "neither a Serve config"),
    ],
)
def test_a_wrong_application_is_refused(project, application, problem):
    with pytest.raises(ValueError, match=problem):
        Service.from_arguments(application)


class Echo(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if (self.path, self.headers["Content-Type"]) == ("/a%20b", "application/json") else 503)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield Balancer({"head": server.server_address})
        server.shutdown()


def judged(server, **cells):
    mix = RequestMix({"ask": "post /a b", **cells}, Path())
    return evaluate_history(build_history(TrafficGenerator(mix, server, WriteVerifier([], server)).stop()))


@pytest.mark.parametrize(
    ("field", "expect"),
    [("", ""), ("", "42"), ("a.0.price", "42"), ("a.0.price", "42.0"), ("name", "7"), ("ok", "true")],
)
def test_a_right_answer_passes(server, field, expect):
    judgement = judged(server, body='{"a": [{"price": 42}], "name": "7", "ok": true}', field=field, expect=expect)
    judgement.raise_unless_passed()
    assert judgement.workload_stats[0].answered == judgement.workload_stats[0].asked > 0


@pytest.mark.parametrize(
    ("body", "field", "expect"),
    [("142", "", "42"), ("42", "price", "42"), ('{"a": 1, "b": 42}', "a", "42"), ('{"a": true}', "a", "1")],
)
def test_a_wrong_answer_fails(server, body, field, expect):
    with pytest.raises(WrongResultError, match=f"should be '{expect}'"):
        judged(server, body=body, field=field, expect=expect).raise_unless_passed()


def test_another_status_is_no_answer(server):
    assert "was answered: HTTP 503 no json" in judged(server, body="no json").inconclusive_reason


def status(state="RUNNING", minimum=None, **replicas):
    deployments = {"Prices": {"state": "HEALTHY", "message": "", "replicas": replicas, "min_replicas": minimum}}
    return ServeStatus({"shop": {"state": state, "message": "", "deployments": deployments}})


def test_a_service_is_complete_when_all_replicas_run():
    assert status(RUNNING=2).is_fully_running
    assert not any(
        one.is_fully_running for one in (status(RUNNING=1, STARTING=1), status("DEPLOYING"), ServeStatus({}))
    )


def test_advice_names_the_setting():
    assert "set num_replicas to 2" in status(RUNNING=1).suggest_settings({"Prices": 1})[0]
    assert "ran on one node: set max_replicas_per_node" in status(RUNNING=2).suggest_settings({"Prices": 2})[0]
    assert status(RUNNING=2).suggest_settings({"Prices": 1}) == status(RUNNING=1).suggest_settings({}) == []


PAGE = '# TYPE hits counter\nhits_total{route="/a",code="200"} 3\nhits_total{route="/b,c",code="200"} 4\n'


@pytest.mark.parametrize(
    ("metric", "value"),
    [
        ("hits_total", 7),
        ('hits_total{route="/b,c", code=200}', 4),
        ("hits_total{code='404'}", 'absent with these labels; it has code="200"'),
        ("hit_total", "absent; the nearest name is hits_total"),
    ],
)
def test_a_metric_is_the_sum_of_its_samples(metric, value):
    assert sum_metric(Metric.parse(metric), parse_samples(PAGE)) == value


def test_comparisons():
    texts = ("3", "At Least 3", "at most 3", "more than 3", "less than 3.5")
    assert [Comparison.parse(text).is_satisfied_by(3) for text in texts] == [True, True, True, False, True]


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        (Metric.parse, 'a{b=~"c"}'),
        (Metric.parse, "a{b"),
        (Comparison.parse, "at lest 3"),
        (HttpCall.parse, "GET price"),
    ],
)
def test_a_wrong_cell_is_refused(parse, text):
    with pytest.raises(ValueError, match=r"(?i)write"):
        parse(text)


def test_successful_requests_do_not_bury_what_a_service_wrote():
    line = "(ServeReplica:default:Shop pid=3, ip=10.0.0.2) INFO 2026-01-01 03:42:04,818 default_Shop rr9 cbe6 -- {}\n"
    kept = line.format("GET /price 500 3.0ms") + line.format("price list loaded")
    output = "\x1b[36m" + line.format("GET /price 200 81.9ms") + kept + line.format("CALL quote OK 1.2ms").rstrip()
    assert strip_successful_requests(output) == kept


def test_an_autoscaling_service_needs_only_its_minimum():
    assert [status("UNHEALTHY", minimum=2, RUNNING=count, STARTING=5).is_fully_running for count in (1, 2)] == [
        False,
        True,
    ]
    assert "set autoscaling_config.min_replicas" in status(minimum=1, RUNNING=1).suggest_settings({"Prices": 1})[0]


@pytest.mark.parametrize(
    ("end", "latency", "symptom"),
    [("answered", lambda _: 3, ""), ("answered", lambda at: at, "rate=2"), ("failed", lambda _: 0, "40 of 40 failed")],
)
def test_a_growing_backlog_is_overload_but_a_slow_answer_is_not(monkeypatch, end, latency, symptom):
    events = [Event(0, "begun", "", {"work": "a"})]
    for at in (number / 10 for number in range(40)):
        details = {"work": "a", "request": str(at), "key": "", "expects": None, "again": True}
        events += [Event(at, "asked", "", details), Event(at + latency(at), end, "", details)]
    found = describe_overload(build_history(events), 10)
    assert (symptom in found, bool(found)) == (True, bool(symptom))
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 2.0)
    on_slow_lab = describe_overload(build_history(events), 20)
    assert ("10 requests a second (rate=20, slowdown 2)" in on_slow_lab) == bool(symptom)


@pytest.mark.parametrize(
    ("latency", "error", "is_congestion"),
    [
        pytest.param(lambda at: at, "TimeoutError", True, id="a growing queue"),
        pytest.param(lambda at: at, "HTTP 500", False, id="errors"),
        pytest.param(lambda _: 0.1, "TimeoutError", False, id="requests hang on one replica"),
        pytest.param(lambda at: 30 - at if at > 2 else 0.1, "TimeoutError", False, id="an outage"),
    ],
)
def test_only_a_queue_explains_timeouts_under_a_fault(latency, error, is_congestion):
    events = [
        Event(0, "begun", "", {"work": "a", "is_service": True}),
        make_promises_event(0, ["answer at least 95 %"]),
    ]
    for number in range(200):
        at, details = number / 10, {"work": "a", "request": str(number), "key": "", "expects": None, "again": True}
        failed = Event(at + 45, "failed", "", {**details, "error": error})
        answered = Event(at + latency(at), "answered", "", details)
        events += [Event(at, "asked", "", details), failed if number % 10 == 5 else answered]
    events.append(Event(70, "over", "", {"work": "a"}))
    judgement = evaluate_history(build_history(sorted(events, key=lambda event: event.at)))
    assert len(judgement.violations) == 1
    assert ("rate=2" in describe_congestion(judgement, 10)) == is_congestion


@pytest.mark.parametrize(("promise", "is_congestion"), [("stall at most 2 s", True), ("p99 at most 2 s", False)])
def test_a_queue_explains_gaps_between_answers_but_does_not_excuse_latency(promise, is_congestion):
    events = [Event(0, "begun", "", {"work": "a", "is_service": True}), make_promises_event(0, [promise])]
    for at in range(30):
        details = {"work": "a", "request": str(at), "key": "", "expects": None, "again": True}
        events += [Event(at, "asked", "", details), Event(4 * at + 0.1, "answered", "", details)]
    events.append(Event(130, "over", "", {"work": "a"}))
    judgement = evaluate_history(build_history(sorted(events, key=lambda event: event.at)))
    assert (len(judgement.violations), bool(describe_congestion(judgement, 1))) == (1, is_congestion)


def test_a_kuberay_manifest_is_a_service(project):
    manifest = "kind: ConfigMap\n---\nkind: RayService\nspec:\n  serveConfigV2: |" + CONFIG.replace("\n", "\n    ")
    head = "{headGroupSpec: {template: {spec: {containers: [{env: [{name: C, value: c}, {name: D}]}]}}}}"
    (project / "k8s.yaml").write_text(f"{manifest}\n  rayClusterConfig: {head}")
    (application,) = Service.from_arguments("k8s.yaml").config["applications"]
    assert application["runtime_env"]["env_vars"] == {"A": "a", "B": "b", "C": "c", "D": ""}
    (project / "k8s.yaml").write_text("kind: RayService\nspec: {}")
    with pytest.raises(ValueError, match="serveConfigV2"):
        Service.from_arguments("k8s.yaml")


def test_a_script_and_a_module_that_connects_run_in_the_driver(project):
    assert Service.from_arguments("shop.main.app").program == ""
    (project / "shop/main.py").write_text("import ray\nray.init()")
    assert [Service.from_arguments(name).program for name in ("shop.main.app", "shop/main.py -v")] == [
        "shop.main.app",
        "main.py -v",
    ]


@pytest.mark.parametrize("options", ["", "http_options: {host: 127.0.0.1}", "http_options: {host: 0.0.0.0}"])
def test_only_a_config_that_says_so_opens_its_proxies_on_existing_machines(tmp_path, options):
    (tmp_path / "main.py").write_text("app = None\n")
    (tmp_path / "serve.yaml").write_text(f"{options}\napplications: [{{name: one, import_path: 'main:app'}}]\n")
    service = Service.from_arguments(str(tmp_path / "serve.yaml"))
    with nullcontext() if "0.0.0.0" in options else pytest.raises(ValueError, match="their whole network"):
        service.refuse_opening_proxies()
