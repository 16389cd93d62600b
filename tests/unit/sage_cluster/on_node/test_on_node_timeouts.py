"""A higher ``answer_timeout`` gives a slow node more time for each query about its Python environment.

Each test shortens one timeout, and makes the query slower than that.
"""

import json
import sys

import pytest

from sage_cluster.config.schema import ClusterConfig
from sage_cluster.on_node.deploy import facts
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.starting import preflight, versions
from sage_cluster.on_node.system import conda, login_shell
from sage_cluster.on_node.system.environment import environment_of
from sage_cluster.on_node.timeouts import get_timeout_factor
from tests.support.programs import make_program
from tests.support.ray_program import head_spec

SHORT_TIMEOUT = 0.01
DELAY = '[ -z "$HANG" ] || exec sleep 60; sleep 0.1'
HIGH_ANSWER_TIMEOUT = 45_000.0  # scales the short timeout to 30 s
ADVICE = "timed out after .+ s; check the node's load, or raise cluster.answer_timeout"


@pytest.fixture
def spec(tmp_path, monkeypatch):
    """Return the default settings of a node whose `ray` and `python` are slow wrapper scripts."""
    monkeypatch.setenv("HOME", str(tmp_path))
    login_shell.login_environ.cache_clear()
    make_program(tmp_path / "ml/bin/python", f'#!/bin/sh\n{DELAY}\nexec "{sys.executable}" "$@"\n')
    ray = make_program(tmp_path / "ml/bin/ray", f"#!/bin/sh\n{DELAY}\necho 'ray, version 2.61.0'\n")
    return head_spec(tmp_path / "ray", str(ray))


def find_with_more_time(spec):
    return environment_of({**spec, "answer_timeout": HIGH_ANSWER_TIMEOUT})


@pytest.mark.parametrize(("ratio", "factor"), [(0.1, 1), (1, 1), (4, 4)])
def test_timeouts_grow_with_answer_timeout_and_never_shrink(ratio, factor):
    assert get_timeout_factor({"answer_timeout": ratio * ClusterConfig().answer_timeout}) == factor


def test_version_query(spec, monkeypatch):
    monkeypatch.setattr(versions, "QUERY_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    assert versions.query_ray_versions(find_with_more_time(spec))["ray"] == "2.61.0"
    monkeypatch.setenv("HANG", "yes")
    with pytest.raises(CannotError, match=f"ray --version: {ADVICE}"):
        versions.query_ray_versions(environment_of(spec))


def test_gcs_option_query(spec, monkeypatch):
    monkeypatch.setattr(versions, "QUERY_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    assert versions.get_unsupported_option_reason(find_with_more_time(spec), "gcs_server") == ""
    monkeypatch.setenv("HANG", "yes")
    with pytest.raises(CannotError, match=ADVICE):
        versions.get_unsupported_option_reason(environment_of(spec), "gcs_server")


def test_module_query(spec, monkeypatch):
    monkeypatch.setattr(preflight, "MODULE_CHECK_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    assert preflight._find_missing_modules(find_with_more_time(spec), "json", "absent") == ["absent"]


def test_setup_commands(spec, monkeypatch):
    monkeypatch.setattr(login_shell, "SETUP_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    spec["setup_commands"] = [DELAY, "export READY=yes"]
    assert find_with_more_time(spec).environ["READY"] == "yes"
    monkeypatch.setattr(login_shell, "SETUP_TIMEOUT_SECONDS", 2)  # the shell has to get as far as the commands
    monkeypatch.setenv("HANG", "yes")
    with pytest.raises(CannotError, match=f"setup_commands failed: {ADVICE}"):
        environment_of(spec)


def test_conda_query(spec, tmp_path, monkeypatch):
    monkeypatch.setattr(conda, "QUERY_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    answer = json.dumps({"envs_dirs": [str(tmp_path)]})
    monkeypatch.setenv("CONDA_EXE", str(make_program(tmp_path / "bin/conda", f"#!/bin/sh\n{DELAY}\necho '{answer}'\n")))
    assert find_with_more_time({**spec, "conda_env": "ml"}).environ["CONDA_PREFIX"] == str(tmp_path / "ml")


def test_python_query_of_a_deployment(spec, monkeypatch):
    monkeypatch.setattr(facts, "QUERY_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    assert facts.query_python_info(find_with_more_time(spec))["implementation"] == "cp"
    monkeypatch.setenv("HANG", "yes")
    with pytest.raises(CannotError, match=ADVICE):
        facts.query_python_info(environment_of(spec))


def test_a_module_query_that_times_out_reports_no_missing_module(spec, monkeypatch):
    monkeypatch.setattr(preflight, "MODULE_CHECK_TIMEOUT_SECONDS", SHORT_TIMEOUT)
    monkeypatch.setenv("HANG", "yes")
    preflight._check_dashboard_packages(environment_of(spec))
    with pytest.raises(CannotError, match=f"grpc.*{ADVICE}"):
        preflight._supports_ray_client(environment_of(spec))
