"""No file of the results has a secret of the command line or the configuration, or another program's arguments."""

import re
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from sage_harness.observers.evidence import EventLogPaths, collect, copy_config_and_supervisor_log, copy_event_logs
from sage_results.report.failures import write_evidence_page

CONFIGURATION = """# old password: marked-comment
head:
  host: head
  env: {SHOP: marked-env, RAY_REDIS_PASSWORD: marked-redis, RAY_DEDUP_LOGS: "0", LEVEL: "1"}
  setup_commands: ["export HF_TOKEN=marked-export", "login marked-word"]
  ray_args: [--redis-password, marked-next, --redis-password=marked-joined, --block]
ssh: {workers: [{host: worker-1, env: {OTHER: marked-worker}}]}
deploy: {requirements: ["https://me:marked-login@localhost/a.whl"]}
work: {jobs: {a: {entrypoint: run marked-entry, runtime_env: {env_vars: {A: marked-job}}}}}
"""


def find_marks(directory):
    files = (file for file in directory.rglob("*") if file.is_file())
    return {(file.name, mark) for file in files for mark in re.findall(rb"marked-\w+", file.read_bytes())}


def save_evidence(directory, configuration, provider):
    def run(node, argv, *, user, timeout):
        words = [word.replace("/tmp", str(directory / "node")).replace("dmesg", "true") for word in argv]
        return subprocess.run(words, capture_output=True, text=True, timeout=timeout, check=False)

    (config_path := directory / "config.yaml").write_text(configuration)
    (logs := directory / "node/ray/session_2026/logs").mkdir(parents=True)
    leak = "line 1 has marked-env and marked-export\n" if configuration == CONFIGURATION else ""
    for path in (logs / "raylet.out", EventLogPaths.for_lab(config_path, directory).journal):
        path.write_text(leak)
    nodes = [SimpleNamespace(name="head", own_ray_directories=None)]
    lab = SimpleNamespace(nodes=nodes, run=run, provider=provider, config_path=config_path, directory=directory)
    lab.node = lambda _: nodes[0]
    collect(lab, results := directory / "results", time.monotonic() - 60, ["processes.txt", "disk.txt", "ray_logs.txt"])
    copy_config_and_supervisor_log(lab, results)
    copy_event_logs(lab, results)
    write_evidence_page(results, "Test")
    return results


def test_evidence_of_existing_machines_has_no_secret_and_stays_useful(tmp_path):
    wait = [sys.executable, "-c", "input()"]
    with (
        subprocess.Popen([*wait, "marked-" + "neighbour"], stdin=subprocess.PIPE) as other,
        subprocess.Popen(
            [*wait, "/ray/raylet", "--port=7", "--password=marked-" + "own"], stdin=subprocess.PIPE
        ) as ray,
    ):
        try:
            results = save_evidence(tmp_path, CONFIGURATION, "static")
        finally:
            other.communicate(b"\n")
            ray.communicate(b"\n")
    assert find_marks(results) == set()
    assert "/ray/raylet --port=7" in (results / "head/processes.txt").read_text()
    assert "line 1 has [secret] and [secret]" in (results / "head/ray_logs.txt").read_text()
    head = yaml.safe_load((results / "configuration.yaml").read_text())["head"]
    assert (head["host"], head["env"]["RAY_DEDUP_LOGS"], head["ray_args"][-1]) == ("head", "0", "--block")


def test_a_damaged_configuration_is_left_out(tmp_path):
    results = save_evidence(tmp_path, "head: {env: {A: marked-env", "static")
    assert find_marks(results) == set()
    assert "cannot be read" in (results / "configuration.yaml").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--processes", "2"]])
def test_no_result_has_a_secret_variable(tmp_path, options, monkeypatch):
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path / "labs"))
    suite = "*** Settings ***\nLibrary    SageLibrary\n*** Test Cases ***\nOne\n    Should Be Empty    ${SIZE}\n"
    for name in ("a.robot", "b.robot"):
        (tmp_path / name).write_text(suite)
    variables = ["API_KEY:marked-key", "DB:pg://me:marked-login@localhost", "PIN: Secret:marked-pin", "SIZE:seven"]
    words = [word for variable in variables for word in ("--variable", variable)]
    argv = [Path(sys.executable).with_name("sage-test"), "run", *options, *words, "a.robot", "b.robot"]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    assert find_marks(tmp_path / "results") == set()
    assert "seven" in (tmp_path / "results/run.html").read_text()
