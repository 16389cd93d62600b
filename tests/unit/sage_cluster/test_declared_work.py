"""Declared work on the head, against a server that answers as Ray's Serve and Jobs APIs do."""

from __future__ import annotations

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.declared_work import job_retries, work
from sage_cluster.steps.declared_work import load_declared_workloads

SERVE = {"applications": [{"name": "shop", "import_path": "shop:app"}]}


class Head(BaseHTTPRequestHandler):
    def answer(self):
        ray, length = self.server, int(self.headers.get("Content-Length") or 0)
        given, content = json.loads(self.rfile.read(length) or "null"), None
        status = ray.status
        if "refused" in json.dumps(given):
            status = 400
        elif self.command == "PUT":
            ray.options = ray.options or {"http_options": {"port": 8000, **given.get("http_options", {})}}
            ray.applications = {
                one["name"]: {
                    "status": "DEPLOY_FAILED" if "typo" in one["import_path"] else "RUNNING",
                    "deployed_app_config": one,
                }
                for one in given["applications"]
            }
        elif self.path.endswith("/stop"):
            next(job for job in ray.jobs if job["submission_id"] in self.path)["status"] = "STOPPED"
        elif self.command == "POST":
            status_of_job = "FAILED" if "fails" in given["entrypoint"] else "RUNNING"
            exit_code = 1 if "itself" in given["entrypoint"] else None
            ray.jobs.append({**given, "status": status_of_job, "driver_exit_code": exit_code})
        elif self.path == work.SERVE_API_PATH:
            content = {"applications": ray.applications, **ray.options}
        elif self.path == work.JOBS_API_PATH:
            content, ray.listings = ray.jobs, ray.listings + 1
        else:
            content = next((job for job in ray.jobs if self.path == work.JOBS_API_PATH + job["submission_id"]), None)
            status = status if content else 404
            if content and "later" in content["entrypoint"]:  # it calls ray.init() and fails, a few polls apart
                content["polls"] = content.get("polls", 0) + 1
                content["job_id"] = "01" if content["polls"] > 2 else None
                content["status"] = "FAILED" if content["polls"] > 4 else "RUNNING"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    do_GET = do_PUT = do_POST = answer  # noqa: N815

    def log_message(self, *_):
        pass


@pytest.fixture
def ray(tmp_path, monkeypatch):
    with HTTPServer(("127.0.0.1", 0), Head) as server:
        server.jobs, server.applications, server.status, server.listings = [], {}, 200, 0
        server.options = {}
        server.raylet = SimpleNamespace(
            role="raylet", node_id="first", address="127.0.0.1", argv=[], options={"--log-dir": str(tmp_path)}
        )
        monkeypatch.setattr(work, "find_session_processes", lambda _: [server.raylet])
        monkeypatch.setattr(job_retries, "find_session_processes", lambda _: [server.raylet])
        (tmp_path / "config.yaml").write_text(
            f"head: {{dashboard_port: {server.server_port}, ray_args: [--max-worker-port=10003]}}"
        )
        spec = {**get_head_node(ConfigManager(tmp_path / "config.yaml").load()).spec, "temp_dir": str(tmp_path)}

        def apply(*, serve=None, restores=False, probation=0, **commands):
            jobs = {name: {"entrypoint": command, "runtime_env": {}} for name, command in commands.items()}
            env = {
                work.WORK_CONFIG_FILE_NAME: json.dumps({"serve": serve, "jobs": jobs}),
                work.FALLBACK_WORK_ENV_KEY: "null",
            }
            reply = work.apply_work({**spec, "env": env, "timeout": 5, "restores": restores, "probation": probation})
            return {row["name"]: row["state"] for row in reply["work"]}

        server.apply, server.spec = apply, spec
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def states(ray):
    return [job["status"] for job in ray.jobs]


def test_what_runs_as_declared_is_left_alone(ray):
    for _ in range(2):
        assert ray.apply(serve=SERVE, ingest="sleep 9") == {"shop": "RUNNING", "ingest": "RUNNING"}
    assert states(ray) == ["RUNNING"]


@pytest.mark.parametrize(
    ("command", "probation", "state"),
    [("dies later", 0, "RUNNING"), ("dies later", 30, "FAILED"), ("a", 0.01, "RUNNING")],
)
def test_a_job_on_probation_is_watched_beyond_its_start(ray, command, probation, state):
    assert ray.apply(ingest=command, probation=probation) == {"ingest": state}


def test_a_changed_job_is_stopped_before_its_successor_starts(ray):
    ray.apply(ingest="sleep 8")
    ray.apply(ingest="sleep 9")
    assert states(ray) == ["STOPPED", "RUNNING"]


def test_what_is_no_longer_declared_ends_and_other_work_stays(ray):
    ray.jobs.append({"submission_id": "theirs", "status": "RUNNING", "metadata": None})
    ray.applications = {"theirs": {"status": "RUNNING"}}
    ray.apply(ingest="sleep 9")
    assert list(ray.applications) == ["theirs"]
    ray.apply(serve=SERVE)
    assert ray.apply() == {}
    assert (states(ray), ray.applications) == (["RUNNING", "STOPPED"], {})


def test_a_new_head_gets_the_last_declaration_once_whoever_repairs_it(ray):
    ray.apply(serve=SERVE, ingest="sleep 9")
    ray.raylet.node_id, ray.applications = "second", {}  # Ray's kept tables still call the old job RUNNING
    assert ray.apply(restores=True, newer_cluster_settings="true") == {"shop": "RUNNING", "ingest": "RUNNING"}
    assert ray.apply(restores=True) == {}
    assert len(ray.jobs) == 2


@pytest.mark.parametrize(("command", "status", "runs"), [("true # it's done", 0, 0), ("echo a; exit 3", 3, 1)])
def test_only_a_job_that_succeeded_is_not_run_on_the_next_head(ray, command, status, runs):
    ray.apply(once=command)
    assert subprocess.run(["sh", "-c", ray.jobs.pop()["entrypoint"]], check=False).returncode == status
    ray.raylet.node_id = "second"
    assert ray.apply(restores=True) == {"once": "RUNNING" if runs else "SUCCEEDED"}
    assert len(ray.jobs) == runs


def test_a_status_does_not_ask_a_head_that_has_not_got_the_work(ray):
    ray.apply(serve=SERVE)
    assert [row["state"] for row in work.get_work_status_rows(ray.spec, ray.raylet)] == ["RUNNING"]
    ray.raylet.node_id, ray.status = "second", 500
    assert [row["state"] for row in work.get_work_status_rows(ray.spec, ray.raylet)] == ["NOT_STARTED"]


def test_a_failed_job_is_run_again_by_an_operator(ray):
    ray.apply(ingest="false")
    ray.jobs[0]["status"] = "FAILED"
    assert ray.apply(restores=True) == {}
    assert ray.apply(ingest="false") == {"ingest": "RUNNING"}
    assert len({job["submission_id"] for job in ray.jobs}) == 2


def test_a_run_gets_a_new_id_after_an_earlier_one_was_deleted(ray):
    for _ in range(2):
        ray.apply(ingest="false")
        ray.jobs[-1]["status"] = "FAILED"
    del ray.jobs[0]
    assert ray.apply(ingest="false") == {"ingest": "RUNNING"}
    assert [job["submission_id"][-2:] for job in ray.jobs] == ["-2", "-3"]


def reported(ray):
    return [row["state"] for row in work.get_work_status_rows(ray.spec, ray.raylet)]


def test_a_status_asks_only_for_the_declared_jobs(ray):
    for _ in range(2):
        ray.apply(ingest="sleep 9")
    ray.jobs[0]["status"], ray.listings = "FAILED", 0
    assert reported(ray) == ["FAILED"]
    ray.jobs.clear()
    assert reported(ray) == ["NOT_STARTED"]
    assert ray.listings == 0


def test_a_status_finds_the_jobs_of_a_release_that_stored_no_submission_ids(ray):
    ray.apply(ingest="sleep 9")
    stored = cluster_files.read_json(ray.spec, work.WORK_CONFIG_FILE_NAME)
    del stored["runs"]
    cluster_files.write_json(ray.spec, work.WORK_CONFIG_FILE_NAME, stored)
    assert reported(ray) == ["RUNNING"]


@pytest.mark.parametrize(("status", "message"), [(501, r"install 'ray\[serve\]'"), (400, "Ray refused")])
def test_rays_refusal_is_reported(ray, status, message):
    ray.status = status
    with pytest.raises(work.WorkError, match=message):
        ray.apply(serve=SERVE)


def replace_head(ray):
    ray.raylet.node_id, ray.applications, ray.options = f"{ray.raylet.node_id}+", {}, {}


@pytest.mark.parametrize("is_new_head", [False, True])
@pytest.mark.parametrize(
    ("import_path", "command"),
    [("refused", "sleep 9"), ("typo:app", "sleep 9"), ("shop:app", "refused"), ("shop:app", "setup fails")],
)
def test_work_that_ray_rejects_does_not_replace_the_working_one(ray, import_path, command, is_new_head):
    ray.apply(serve=SERVE, ingest="sleep 9")
    if is_new_head:
        replace_head(ray)
    with pytest.raises(work.WorkError, match="accepted before stays in effect"):
        ray.apply(serve={"applications": [{"name": "other", "import_path": import_path}]}, ingest=command)
    assert (reported(ray), list(ray.applications)) == (["RUNNING", "RUNNING"], ["shop"])
    replace_head(ray)
    assert ray.apply(restores=True) == {"shop": "RUNNING", "ingest": "RUNNING"}


def test_a_job_whose_own_command_fails_was_accepted(ray):
    ray.apply(ingest="sleep 9")
    assert ray.apply(ingest="fails by itself") == {"ingest": "FAILED"}


def test_a_first_declaration_that_is_refused_in_part_leaves_nothing(ray):
    with pytest.raises(work.WorkError, match="Ray refused POST"):
        ray.apply(serve=SERVE, good="sleep 9", bad="refused")
    assert (ray.applications, states(ray), reported(ray)) == ({}, ["STOPPED"], [])


@pytest.mark.parametrize(
    ("options", "name"),
    [
        ({"http_options": {"port": 8002}}, "http_options.port"),
        ({}, "http_options.port"),
        ({"http_options": {"port": "8001"}, "proxy_location": "HeadOnly"}, "proxy_location"),
        ({"http_options": {"port": 8001}, "grpc_options": {"port": 9001}}, "grpc_options.port"),
    ],
)
def test_an_option_that_serve_would_ignore_needs_a_restart(ray, options, name):
    for _ in range(2):
        ray.apply(serve={**SERVE, "http_options": {"port": 8001}})
    with pytest.raises(work.WorkError, match=f"reads {name} only .*'sage-cluster restart'"):
        ray.apply(serve={**SERVE, **options})
    replace_head(ray)
    assert ray.apply(serve={**SERVE, **options}) == {"shop": "RUNNING"}


def test_only_the_removal_of_a_user_config_replaces_the_replicas(ray):
    environments = []  # to Serve, another runtime environment is another version
    for sale in (None, 1, 2, None, None, 3, None):
        deployments = [{"name": "Cart", "user_config": {"sale": sale}}] if sale else []
        application = {**SERVE["applications"][0], "runtime_env": {"env_vars": {"A": "b"}}, "deployments": deployments}
        ray.apply(serve={"applications": [application]})
        environments.append(ray.applications["shop"]["deployed_app_config"]["runtime_env"]["env_vars"])
    assert [environments.index(each) for each in environments] == [0, 0, 0, 3, 3, 3, 6]
    assert all(each["A"] == "b" for each in environments)


def declared(tmp_path, text):
    (tmp_path / "config.yaml").write_text(text)
    return load_declared_workloads(ConfigManager(tmp_path / "config.yaml"))


def test_a_serve_config_is_read_beside_the_configuration(tmp_path):
    (tmp_path / "serve.yaml").write_text(json.dumps(SERVE))
    assert declared(tmp_path, "work: {serve: serve.yaml, jobs: {a: python a.py}}") == {
        "serve": SERVE,
        "jobs": {"a": {"entrypoint": "python a.py", "runtime_env": {}}},
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("work: {serve: missing.yaml}", "missing.yaml: the Serve config cannot be read"),
        ("work: {serve: config.yaml}", "expected a Serve config"),
        ("work: {serve: {applications: [shop]}}", "work.serve is .* each with an 'import_path'"),
        ("work: {jobs: {a: {command: x}}}", "work.jobs.a.entrypoint is missing"),
        ("work: {jobs: {../a: x}}", "up to 63 letters"),
        ("work: {jobs: {a: x}}\nhead: {dashboard: false}", "head.dashboard to be true"),
    ],
)
def test_a_wrong_declaration_is_refused(tmp_path, text, message):
    with pytest.raises(ConfigError, match=message):
        declared(tmp_path, text)


@pytest.mark.parametrize("is_inline", [False, True])
def test_variables_and_dates_stay_as_typed(tmp_path, is_inline):
    environment = "{env_vars: {<<: {A: 3.10}, B: no, C: 0022, D: 4, E: true, ON: 2027-01-01}}"
    serve = f"{{applications: [{{import_path: a.b, args: {{2027-01-01: 2.50}}, runtime_env: {environment}}}]}}"
    (tmp_path / "serve.yaml").write_text(serve)
    jobs = f"{{a: {{entrypoint: x, runtime_env: {environment}}}}}"
    result = declared(tmp_path, f"work: {{serve: {serve if is_inline else 'serve.yaml'}, jobs: {jobs}}}")
    (application,) = result["serve"]["applications"]
    expected = {"env_vars": {"A": "3.10", "B": "no", "C": "0022", "D": "4", "E": "true", "ON": "2027-01-01"}}
    assert application["runtime_env"] == result["jobs"]["a"]["runtime_env"] == expected
    assert application["args"] == {"2027-01-01": 2.5}


def check(ray, limit=1, **request):
    return job_retries.record_and_retry_failed_jobs(
        {**ray.spec, "limits": {"etl": limit}, "reported": [], "retry": [], **request}
    )["failed"]


def fail(ray):
    ray.jobs[-1].update(status="FAILED", message="worker lost")
    return ray.jobs[-1]["submission_id"]


def test_a_failure_is_counted_and_retried_once_whoever_asks(ray):
    ray.apply(etl="run")
    run = fail(ray)
    answers = [*check(ray), *check(ray, reported=[run]), *check(ray)]
    assert [(job["attempt"], job["is_reported"]) for job in answers] == [(1, False), (1, True), (1, True)]
    assert work.get_work_status_rows(ray.spec, ray.raylet)[0]["message"] == "a retry is pending after: worker lost"
    assert check(ray, retry=[run]) == check(ray, retry=[run]) == []
    assert states(ray) == ["FAILED", "RUNNING"]
    (row,) = work.get_work_status_rows(ray.spec, ray.raylet)
    assert (row["state"], row["attempts"], row["last_error"]) == ("RUNNING", 2, "worker lost")
    ray.jobs[-1]["status"] = "SUCCEEDED"
    (row,) = work.get_work_status_rows(ray.spec, ray.raylet)
    assert (row["attempts"], row["max_attempts"], row.get("last_error")) == (2, 2, None)


@pytest.mark.parametrize("filler", [0, 200])
def test_an_error_is_shown_in_whole_lines_without_colours_or_our_shell_code(ray, filler):
    ray.apply(etl="run")
    log = f"Running entrypoint for job etl-1: {ray.jobs[-1]['entrypoint']}\n" + "a whole line\n" * filler
    ray.jobs[-1].update(status="FAILED", message=f"{log}\x1b[31mno database\x1b[0m\n")
    (row,) = work.get_work_status_rows(ray.spec, ray.raylet)
    assert set(row["message"].splitlines()) - {"a whole line"} == {"no database"}


@pytest.mark.parametrize(("status", "has_ended"), [("RUNNING", False), ("PENDING", False), ("SUCCEEDED", True)])
def test_a_poll_tells_whether_all_jobs_have_ended(ray, status, has_ended):
    ray.apply(etl="run")
    ray.jobs[-1]["status"] = status
    request = {**ray.spec, "limits": {}, "reported": [], "retry": []}
    assert job_retries.record_and_retry_failed_jobs(request)["have_all_ended"] is has_ended


def test_a_retry_that_was_not_stored_is_found(ray):
    ray.apply(etl="run")
    run, stored = fail(ray), cluster_files.read_json(ray.spec, work.WORK_CONFIG_FILE_NAME)
    check(ray, retry=[run])
    cluster_files.write_json(ray.spec, work.WORK_CONFIG_FILE_NAME, stored)
    check(ray, retry=[run])
    assert (states(ray), reported(ray)) == (["FAILED", "RUNNING"], ["RUNNING"])


def test_a_retry_waits_for_the_failed_driver_to_exit(ray):
    ray.apply(etl="run")
    ray.raylet.argv = ["sh", "-c", ray.jobs[0]["entrypoint"]]
    assert check(ray, retry=[fail(ray)])
    assert states(ray) == ["FAILED"]


def test_the_limit_holds_across_head_repairs_until_an_operator_starts_the_job(ray):
    ray.apply(etl="run")
    check(ray, retry=[fail(ray)])
    ray.raylet.node_id = "second"
    assert ray.apply(restores=True) == {"etl": "RUNNING"}
    (job,) = check(ray, retry=[fail(ray)])
    assert (job["attempt"], job["is_final"]) == (2, True)
    ray.raylet.node_id = "third"
    assert ray.apply(restores=True) == {"etl": "FAILED"}
    assert ray.apply(etl="run") == {"etl": "RUNNING"}
    fail(ray)
    assert check(ray)[0]["attempt"] == 1


def test_a_failed_job_without_a_limit_runs_again_on_a_new_head(ray):
    ray.apply(etl="run")
    assert check(ray, 0, retry=[fail(ray)])[0]["is_final"]
    ray.raylet.node_id = "second"
    assert ray.apply(restores=True) == {"etl": "RUNNING"}


def test_a_stopped_job_is_not_retried(ray):
    ray.apply(etl="run")
    ray.jobs[0]["status"] = "STOPPED"
    assert check(ray, retry=[ray.jobs[0]["submission_id"]]) == []
    assert states(ray) == ["STOPPED"]


def test_the_error_begins_with_an_exception_that_rays_message_has_cut_off(ray, tmp_path):
    ray.apply(etl="run")
    (tmp_path / f"job-driver-{fail(ray)}.log").write_text("ray.exceptions.NodeDiedError: it died\n" + "  dump\n" * 99)
    assert check(ray)[0]["error"].startswith("ray.exceptions.NodeDiedError: it died")
    assert "NodeDiedError" in work.get_work_status_rows(ray.spec, ray.raylet)[0]["message"]
