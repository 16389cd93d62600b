"""An upload omits no file on a guess, and does not bother the owner of an ordinary project."""

from __future__ import annotations

import os
import string
from pathlib import Path

import pytest
from click.testing import CliRunner

from sage_cluster import ConfigManager
from sage_cluster.cli.main import main
from sage_cluster.deployment.archive import pack_archive
from sage_cluster.deployment.file_selection import UploadOptions
from sage_cluster.deployment.source_tree import read_source_tree, select_upload_files
from sage_cluster.errors import DeploymentError
from sage_cluster.steps.declared_work import pack_declared_workloads
from tests.support.projects import lay_out
from tests.support.upload_refusals import paste_refusal

APPLICATIONS = Path(__file__).parents[4] / "resources/applications"
ODD_NAMES = ["a b", "[1]", "a*", "a?", "a\\b", "#a", "!a", " a", "a ", "a\nb", "a\tb", "客户", "[z-a]", "a\\", "\\[a]"]


def select(root):
    tree = select_upload_files(root, UploadOptions(include_data_files=True))
    return {name for name in tree.files if Path(name).name not in {".rayignore", ".gitignore"}}


@pytest.mark.parametrize(("action", "total"), [("send", 1111), ("omit", 1)])
def test_data_with_odd_names_and_links_is_refused_until_decided(tmp_path, action, total):
    files = {"baseline.csv": "1", "first_pass.csv": "10", "second_pass.csv": "100"}
    app = lay_out(tmp_path / "app/data", files).parent
    (app / "data/last-year.csv").symlink_to(lay_out(tmp_path, {"old.csv": "1000"}) / "old.csv")
    assert len(paste_refusal(pack_archive, app, action)) == 3
    assert sum(int((app / name).read_text()) for name in select(app)) == total


@pytest.mark.parametrize("action", ["send", "omit"])
@pytest.mark.parametrize("name", ODD_NAMES)
def test_a_pasted_line_decides_on_its_path_only(tmp_path, name, action):
    lay_out(tmp_path, {"outside/x": "", f"app/in/{name}/{name}_pass.csv": "", "app/ab": "", "app/1": ""})
    (tmp_path / "app" / name).symlink_to(tmp_path / "outside/x")
    (tmp_path / "app/in" / name / name).symlink_to(tmp_path / "outside")
    paste_refusal(select, tmp_path / "app", action)
    doubtful = {name, f"in/{name}/{name}_pass.csv", f"in/{name}/{name}/x"}
    assert select(tmp_path / "app") == {"ab", "1", *(doubtful if action == "send" else ())}


@pytest.mark.parametrize("action", ["send", "omit"])
@pytest.mark.parametrize("name", ["dem.asc", "token/a.txt", "tokens.json"])
def test_a_name_alone_omits_nothing(tmp_path, name, action):
    paste_refusal(select, lay_out(tmp_path, {name: ""}), action)
    assert select(tmp_path) == ({name} if action == "send" else set())


@pytest.mark.parametrize("action", ["send", "omit"])
@pytest.mark.parametrize("name", ["data/train.parquet", "pkg/model.safetensors", "pkg/places.db"])
def test_deploy_asks_about_data_files(tmp_path, name, action):
    paste_refusal(read_source_tree, lay_out(tmp_path, {"setup.py": "", name: ""}), action)
    assert (name in read_source_tree(tmp_path).files) == (action == "send")


@pytest.mark.parametrize("action", ["send", "omit"])
def test_the_line_is_for_the_ignore_file_that_wins(tmp_path, action):
    paste_refusal(select, lay_out(tmp_path, {"in/.rayignore": "!*.csv", "in/first_pass.csv": ""}), action)
    assert select(tmp_path) == ({"in/first_pass.csv"} if action == "send" else set())


def test_a_link_to_an_ignored_file_is_refused(tmp_path):
    (lay_out(tmp_path, {".gitignore": "raw/", "raw/1.csv": ""}) / "latest.csv").symlink_to("raw/1.csv")
    assert paste_refusal(select, tmp_path, "send") == ["!/latest.csv"]
    assert select(tmp_path) == {"latest.csv"}


def test_sending_all_that_is_offered_sends_no_certain_secret_and_nothing_ignored(tmp_path):
    token, key = "hf_" + string.ascii_letters[:34], "-----BEGIN PRIVATE KEY-----\nMIIE\n"
    files = {".env": "", "hf_token.txt": token, "deploy_rsa": key, "keys.db": key, ".gitignore": "private.*"}
    shards = {"a.py", "all/1.parquet", "all/2.parquet", "some/1.parquet"}
    app = lay_out(tmp_path / "app", {**files, **dict.fromkeys([*shards, "some/private.parquet"], "")})
    lay_out(tmp_path, {".aws/config": "", "prod.env": "", "notes": token})
    for number, target in enumerate([".aws", ".aws/config", "prod.env", "notes"]):
        (app / f"link{number}").symlink_to(tmp_path / target)
    assert paste_refusal(read_source_tree, app, "send") == ["!/all/*.parquet", "!/some/1.parquet"]
    assert paste_refusal(read_source_tree, app, "omit") == ["/deploy_rsa", "/hf_token.txt", "/keys.db", "/link3"]
    assert set(read_source_tree(app).files) == {*shards, ".gitignore", ".rayignore"}


def test_a_link_within_the_upload_stands_for_the_files_that_are_sent(tmp_path):
    files = dict.fromkeys(["runs/1/a", "runs/1/.env", "runs/1/b.tmp", "runs/1/big", "docs/c"], "")
    lay_out(tmp_path, {**files, ".gitignore": "/runs/1/b.tmp", ".rayignore": "/latest/big"})
    (tmp_path / "latest").symlink_to("runs/1")
    (tmp_path / "runs/1/docs").symlink_to("../../docs")
    copies = {"latest/a", "latest/docs/c", "runs/1/docs/c"}
    assert select(tmp_path) == {"runs/1/a", "runs/1/big", "docs/c", *copies}
    (tmp_path / "docs/back").symlink_to("../runs")
    assert paste_refusal(select, tmp_path, "send") == []
    assert "/docs/back" in paste_refusal(select, tmp_path, "omit")


@pytest.mark.parametrize("decision", [".gitignore", ".rayignore", "ray_excludes", "exclude"])
def test_a_decision_of_the_user_is_not_questioned(tmp_path, decision):
    patterns = ["*.csv", "logs/", "results/*", "data/"]
    app = lay_out(tmp_path / "app", dict.fromkeys(["first_pass.csv", "logs/a", "results/a", "a.py"], ""))
    (app / "old.csv").symlink_to(lay_out(tmp_path, {"out/x": ""}) / "out/x")
    (app / "data").symlink_to(tmp_path / "out")
    is_file = decision.startswith(".")
    lay_out(app, {decision: "\n".join(patterns)} if is_file else {})
    options = UploadOptions() if is_file else UploadOptions(**{decision: patterns})
    assert set(select_upload_files(app, options).files) - {decision} == {"a.py"}


def test_an_ordinary_project_is_not_refused(tmp_path):
    sent = """a.py datasets/__init__.py data/a.csv logs/a.log dist/index.html build/model.so results/scores.csv
        wandb/summary.json .github/workflows/secrets_scan.yml""".split()  # noqa: SIM905
    omitted = [".env", "ca.pem", "a.pyc", "build/lib/a.py", "build/bdist.x/a", "__pycache__/a.pyc", "results/try/a"]
    app = lay_out(tmp_path / "app", dict.fromkeys([*sent, *omitted], ""))
    lay_out(tmp_path, {"python/pyvenv.cfg": "", "modules/a.js": ""})
    links = {".venv": "../modules", "env": "../python", "node_modules": "../modules", ".#a.py": "me@host.12:34"}
    for name, target in {**links, "self": "self", "wandb/debug-core.log": "../modules/a.js"}.items():
        (app / name).symlink_to(target)
    os.mkfifo(app / "pipe")
    assert select(app) == set(read_source_tree(app).files) == set(sent)


@pytest.mark.parametrize("directory", ["results", "results/monday"])
@pytest.mark.parametrize("name", ["scores.csv", "run-1/model.bin"])
def test_a_users_file_beside_robots_output_is_sent(tmp_path, directory, name):
    output = {"output.xml": '<?xml version="1.0"?>\n<robot generator="Robot">', "log.html": "", "jobs/a.txt": ""}
    lay_out(tmp_path / directory, {**output, name: ""})
    assert select(tmp_path) == {f"{directory}/{name}"}


def test_what_only_looks_like_a_tools_output_is_sent(tmp_path):
    files = {"results/output.xml": "<scores/>", "build/lib/libfast.so": ""}
    assert select(lay_out(tmp_path, files)) == set(files)


def test_a_long_refusal_is_cut_and_every_path_gets_its_turn(tmp_path):
    lay_out(tmp_path, {f"{number}_pass.csv": "" for number in range(25)})
    with pytest.raises(DeploymentError, match="# and 5 more"):
        select(tmp_path)
    assert [len(paste_refusal(select, tmp_path, "send")) for _ in range(2)] == [20, 5]
    assert len(select(tmp_path)) == 25


def test_the_example_applications_are_not_refused():
    directories = [path for path in APPLICATIONS.iterdir() if path.is_dir() and path.name != "__pycache__"]
    assert directories
    assert all(select(directory) for directory in directories)


def test_submit_and_declared_work_refuse_before_they_connect(tmp_path):
    config = "work: {jobs: {sum: {entrypoint: python job.py, runtime_env: {working_dir: app}}}}"
    lay_out(tmp_path, {"c.yaml": config, "app/first_pass.csv": ""})
    with pytest.raises(DeploymentError, match=r"(?m)^!/first_pass\.csv$"):
        pack_declared_workloads(ConfigManager(tmp_path / "c.yaml"))
    arguments = ["--config", str(tmp_path / "c.yaml"), "submit", "--working-dir", str(tmp_path / "app"), "--", "true"]
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code
    assert {"!/first_pass.csv", "/first_pass.csv"} <= set(result.output.splitlines())
