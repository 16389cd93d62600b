"""A job's own secret reaches its processes in a module, and nothing that Ray shows has it."""

import io
import json
import subprocess
import sys
import zipfile

import pytest

from sage_cluster import ConfigManager
from sage_cluster.deployment.local_work import pack_workload_files
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.declared_work.work_packages import replace_paths_with_uploads
from sage_cluster.on_node.declared_work.work_paths import PACKAGE_URI_PREFIX
from tests.support.projects import lay_out

SECRET = 'it\'s a "$ecret"\n客户'
VARIABLES = {"KEY": "{{env.MINE}}", "URL": "db://me:{{env.MINE}}@db/shop"}


def make_job(variables, command="true"):
    return {"serve": None, "jobs": {"a": {"entrypoint": command, "runtime_env": {"env_vars": variables}}}}


@pytest.fixture
def pack(tmp_path, monkeypatch):
    monkeypatch.setenv("MINE", SECRET)
    config = ConfigManager(lay_out(tmp_path, {"c.yaml": "head: {host: head}"}) / "c.yaml")
    return lambda work, local=None: pack_workload_files(config, local or work, work)


def test_a_process_gets_the_value_unless_it_has_its_own(pack, tmp_path):
    packed = pack(make_job(VARIABLES))
    (archive,) = packed.archives.values()
    assert "ecret" not in json.dumps(packed.work_settings)
    assert packed.work_settings["jobs"]["a"]["runtime_env"]["py_modules"] == [PACKAGE_URI_PREFIX + archive.name]
    zipfile.ZipFile(io.BytesIO(archive.data)).extractall(tmp_path / "module")
    lay_out(tmp_path, {"project/sitecustomize.py": "print('its own ran')"})
    environ = {**VARIABLES, "KEY": "own", "PYTHONPATH": f"{tmp_path}/module:{tmp_path}/project", "PYTHONUTF8": "1"}
    argv = [sys.executable, "-c", "import os; print(os.environ['KEY'], os.environ['URL'])"]
    assert subprocess.check_output(argv, env=environ, text=True) == f"its own ran\nown db://me:{SECRET}@db/shop\n"


def test_only_another_value_changes_the_work(pack, monkeypatch):
    first, second = (pack(make_job(VARIABLES)).work_settings for _ in range(2))
    monkeypatch.setenv("MINE", "rotated")
    assert first == second != pack(make_job(VARIABLES)).work_settings


def test_a_temp_dir_that_others_can_read_refuses_only_work_with_secrets(pack, tmp_path):
    ConfigManager(tmp_path / "c.yaml").set("head.temp_dir", "/data/ray")
    assert not pack(make_job({"PLAIN": "1"})).archives
    with pytest.raises(ConfigError, match="other users of head could read"):
        pack(make_job(VARIABLES))


def test_the_clusters_record_cannot_ask_for_a_variable(pack):
    packed = pack(make_job(VARIABLES), local=make_job({"KEY": "{{env.OTHER}}"}))
    assert not packed.archives
    assert replace_paths_with_uploads(packed.work_settings, None) == ["job a"]


def test_a_deployment_with_secrets_of_its_own_keeps_those_and_the_modules_of_its_application(pack):
    deployments = [{"name": "d", "ray_actor_options": {"runtime_env": {"env_vars": {"OWN": "{{env.MINE}}"}}}}]
    application = {"runtime_env": {"env_vars": VARIABLES, "py_modules": ["s3://a.zip"]}, "deployments": deployments}
    packed = pack({"serve": {"applications": [application]}, "jobs": {}})
    (deployment,) = packed.work_settings["serve"]["applications"][0]["deployments"]
    shared, own = deployment["ray_actor_options"]["runtime_env"]["py_modules"]
    (archive,) = (each for each in packed.archives.values() if own.endswith(each.name))
    values = json.loads(zipfile.ZipFile(io.BytesIO(archive.data)).read("sage_secrets.json"))
    assert (shared, set(values)) == ("s3://a.zip", {"OWN", *VARIABLES})


@pytest.mark.parametrize(
    ("work", "reason"),
    [
        (make_job({"KEY": "{{env.NOT_EXPORTED}}"}), "NOT_EXPORTED, which is unset"),
        (make_job({}, "train --key {{env.MINE}}"), "command names a secret"),
        (make_job({"PIP_INDEX_URL": "{{env.MINE}}"}), "before the work's Python starts"),
    ],
)
def test_a_placeholder_that_would_stay_unfilled_is_refused(pack, work, reason):
    with pytest.raises(ConfigError, match=reason):
        pack(work)
