"""The options of `submit`, as they reach Ray."""

from __future__ import annotations

import io
import json
import re
import zipfile
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml

from sage_cluster.cli import job_client, job_outcome
from sage_cluster.cli.job_client import JobClient
from sage_cluster.cli.submit import submit
from sage_cluster.errors import NodeError
from tests.support.cluster_command import call, unreachable_cluster
from tests.support.projects import lay_out


class Client:
    arguments = None

    def fetch_job(self, _):
        return {"status": "SUCCEEDED"} if self.arguments else None

    def read_job_output(self, *_):
        return ""

    def stream_job_output(self, *_):
        return True

    def upload_archive(self, archive):
        return f"gcs://{','.join(zipfile.ZipFile(io.BytesIO(archive.data)).namelist()[:-1])}"

    def keep_job_files(self, *_):
        return []

    def submit_job(self, request):
        self.environment, self.arguments = request["runtime_env"], request

    def run_ray_job_command(self, _, *arguments):
        at = arguments.index("--runtime-env")
        self.environment = yaml.safe_load(Path(arguments[at + 1]).read_text())
        line = re.sub(r"raysubmit_\w+", "ID", " ".join(arguments[:at] + arguments[at + 2 :]))
        self.arguments = re.sub(r'--metadata-json={"sage_submission": "\w+"} ', "", line)
        return 0


@pytest.fixture
def client(tmp_path, monkeypatch):
    files = {"src/a.py": "", "src/.env": "", "env.yaml": "working_dir: src\nenv_vars: {V: 3.10}"}
    monkeypatch.chdir(lay_out(tmp_path, files))
    monkeypatch.setenv("SAGE_CONFIG", str(unreachable_cluster(tmp_path)))
    client = Client()
    monkeypatch.setattr(job_outcome, "replace", lambda client, **_: client)
    monkeypatch.setattr(job_client, "open_job_client", lambda _: nullcontext(client))
    return client


def test_every_option_of_ray_is_known():
    from ray.dashboard.modules.job import cli  # noqa: PLC0415 - slow to import

    ours, rays = ({name for option in command.params for name in option.opts} for command in (submit, cli.submit))
    assert rays - ours == {"entrypoint"}


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        ("--job-id a --entrypoint-memory 0 -- x --no-wait", {"submission_id": "a", "entrypoint_memory": 0}),
        (
            '--entrypoint-resources {"a":1} -- x --no-wait',
            {"entrypoint": "x --no-wait", "entrypoint_resources": {"a": 1}},
        ),
        ("x -v --address a", {"entrypoint": "x -v --address a"}),
        ("x --no-upload --working-dir src", {"entrypoint": "x --no-upload --working-dir src"}),
    ],
)
def test_options_are_told_from_the_command(client, given, sent):
    assert ".env (credential" in call("submit", *given.split()).stderr
    assert {name: client.arguments[name] for name in sent} == sent


@pytest.mark.parametrize(
    "given",
    ["-v", "--log-color true", '--runtime-env-json {"pip":"env.yaml"}', '--runtime-env-json {"unknown":1}'],
)
def test_rays_client_gets_what_only_it_reads_or_checks(client, given):
    call("submit", *given.split(), "--entrypoint-memory", "0", "--", "x", "-y")
    assert re.fullmatch(r".*--entrypoint-memory=0 .*--submission-id=ID --no-wait .*-- x -y", client.arguments)


@pytest.mark.parametrize(
    ("given", "environment"),
    [
        ("", {"working_dir": "gcs://env.yaml,src/a.py"}),
        ("--runtime-env env.yaml", {"working_dir": "gcs://a.py", "env_vars": {"V": "3.10"}}),
        ('--working-dir s3://b/a.zip --runtime-env-json {"working_dir":"src"}', {"working_dir": "s3://b/a.zip"}),
        ('--no-upload --runtime-env-json {"py_modules":["src"]}', {"py_modules": ["gcs://src/a.py"]}),
    ],
)
def test_the_runtime_environment_takes_effect(client, given, environment):
    assert call("submit", *given.split(), "--", "x").exit_code == 0
    assert client.environment == environment


@pytest.mark.parametrize(
    "given",
    [
        "--no-wiat",
        "--address auto",
        "--metadata-json {",
        "--runtime-env-json []",
        "--runtime-env env.yaml --runtime-env-json {}",
        "--working-dir absent",
        "--working-dir env.yaml",
    ],
)
def test_wrong_usage_submits_nothing(client, given):
    assert (call("submit", *given.split(), "--", "x").exit_code, client.arguments) == (2, None)


def test_the_users_metadata_is_kept(client):
    call("submit", "--metadata-json", '{"team": "a"}', "--", "x")
    assert client.arguments["metadata"]["team"] == "a"


def test_a_command_in_one_argument_runs_in_a_shell(client):
    call("submit", "--", "a && b > c")
    assert client.arguments["entrypoint"] == "sh -c 'a && b > c'"


def test_a_driver_that_was_not_submitted_is_named_with_its_process(monkeypatch):
    job = {"submission_id": None, "driver_info": {"pid": "77", "node_ip_address": "192.0.2.1"}}
    monkeypatch.setattr(JobClient, "_request", lambda *_: json.dumps(job))
    with pytest.raises(NodeError, match="kill process 77 on 192"):
        JobClient(0, 1, "").find_submission_id("01000000")


@pytest.mark.parametrize(
    ("variables", "command", "is_refused"),
    [
        ({"HF_TOKEN": "made-up-1"}, "x", True),
        ({"DATABASE": "postgres://me:made-up-1@db/shop"}, "x", True),
        ({}, "API_KEY=made-up-1 python x.py", True),
        ({"HF_TOKEN": "${HF_TOKEN}", "EOS_TOKEN": "</answer>", "MAX_TOKENS": 1000000}, "x", False),
        ({}, "API_KEY=$(cat key.txt) python x.py", False),
    ],
)
def test_a_secret_that_ray_would_show_is_refused(client, variables, command, is_refused):
    result = call("submit", "--runtime-env-json", json.dumps({"env_vars": variables}), "--", command)
    assert (result.exit_code, client.arguments is None) == (is_refused, is_refused), result.output
    assert ("{{env." in result.output, "made-up" in result.output) == (is_refused, False)
