"""Local directories and requirements files in declared work."""

from __future__ import annotations

import pytest

from sage_cluster import ConfigManager
from sage_cluster.deployment.local_work import pack_workload_files
from sage_cluster.on_node.declared_work.work_packages import replace_paths_with_uploads
from sage_cluster.on_node.declared_work.work_paths import PACKAGE_URI_PREFIX
from sage_cluster.steps.declared_work import load_declared_workloads, pack_declared_workloads
from tests.support.cluster_command import call, unreachable_cluster
from tests.support.projects import lay_out

WORK = "work: {serve: app/serve.yaml, jobs: {a: {entrypoint: x, runtime_env: {working_dir: app, pip: r.txt}}}}"
SERVE = "applications: [{import_path: 'a:b', runtime_env: {working_dir: ., pip: {packages: r.txt}}}]"


@pytest.fixture
def config(tmp_path):
    lay_out(tmp_path / "app", {"serve.yaml": SERVE, "r.txt": "one # why\n-r s.txt", "s.txt": "two"})
    return ConfigManager(unreachable_cluster(tmp_path, WORK))


def test_paths_are_relative_to_the_file_that_names_them(config):
    packed = pack_declared_workloads(config)
    (uri,) = [PACKAGE_URI_PREFIX + archive.name for archive in packed.archives.values()]
    assert packed.work_settings["jobs"]["a"]["runtime_env"] == {"working_dir": uri, "pip": ["one", "two"]}
    (application,) = packed.work_settings["serve"]["applications"]
    assert application["runtime_env"] == {"working_dir": uri, "pip": {"packages": ["one", "two"]}}


def test_a_path_from_the_record_is_not_read_and_keeps_its_last_upload(config):
    packed = pack_workload_files(config, {"serve": None, "jobs": {}}, load_declared_workloads(config))
    assert not packed.archives
    assert set(replace_paths_with_uploads(packed.work_settings, None)) == {"job a", "application default"}
    uploaded = pack_declared_workloads(config).work_settings
    assert not replace_paths_with_uploads(packed.work_settings, uploaded)
    assert packed.work_settings == uploaded


@pytest.mark.parametrize("command", ["config check", "start --dry-run", "restart"])
def test_a_missing_directory_is_found_before_any_node_is_touched(config, command):
    config.set("work.jobs.a.runtime_env.working_dir", "absent")
    result = call("--config", config.path, *command.split())
    assert result.exit_code == 1
    assert "working_dir of job a is not a directory" in result.output


@pytest.mark.parametrize("command", ["config check", "start --dry-run", "restart"])
def test_a_secret_that_ray_would_show_is_refused_before_any_node_is_touched(config, command):
    serve = SERVE.replace("working_dir: .,", "env_vars: {HF_TOKEN: made-up-1},")
    (config.path.parent / "app/serve.yaml").write_text(serve)
    result = call("--config", config.path, *command.split())
    assert (result.exit_code, "made-up" in result.output) == (1, False)
    assert "HF_TOKEN of application default" in result.output
