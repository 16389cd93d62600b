"""Files that jobs wrote beside deployed code outlive the pruning of releases and environments; the code does not."""

import errno
import os
import shutil
import subprocess
from types import SimpleNamespace

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.deploy.store import ReleaseStore
from sage_cluster.on_node.session.saved_job_files import report_job_files
from sage_cluster.provisioning.environments.node import NodeEnvironment
from tests.support.nodes import Node
from tests.support.projects import lay_out

WRITTEN = {"site/greeting/out/model.bin": "weights", "site/greeting/same.txt": "replaced", "notes": "beside site"}
OLD, NEW = "python3.12.1-ray2.55.0-abcdef", "python3.12.1-ray2.56.0-abcdef"


def run_job(release):
    (release / "site/greeting/same.txt").unlink()
    lay_out(release, {**WRITTEN, "site/greeting/__pycache__/a.cpython-311.pyc": "code"})


def read_saved(log_dir):
    return {
        str(path.relative_to(saved)): path.read_text()
        for saved in log_dir.glob("job_files_*")
        for path in saved.rglob("*")
        if path.is_file()
    }


def run_script_here(_, argv, timeout, **__):
    return subprocess.run(argv, input="", capture_output=True, text=True, timeout=timeout, check=False)


def fill_disk(*_, **__):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("has_signatures", [True, False])
def test_a_pruned_release_leaves_exactly_the_written_files(node, package, tmp_path, has_signatures):
    node.node.spec["log_dir"] = str(log_dir := tmp_path / "logs")
    release = node.store.releases_dir / node.deploy(package("one"))["release"]
    run_job(release)
    if not has_signatures:
        (release / "signatures.json").unlink()
    for word in ("two", "three"):  # the second prunes a release in which no job wrote
        assert len(node.deploy(package(word), keep=1)["removed"]) == 1
    assert (read_saved(log_dir), release.exists()) == (WRITTEN, False)
    (place,) = report_job_files(str(tmp_path / "ray"), str(log_dir))["job_files"]
    assert (place["bytes"], os.stat(place["path"]).st_mode & 0o777) == (26, 0o700)  # noqa: PTH116 - it is text


def test_a_release_stays_until_its_files_can_be_saved(node, package, tmp_path, monkeypatch):
    release = node.store.releases_dir / node.deploy(package("one"))["release"]
    run_job(release)
    node.deploy(package("two"))
    store = ReleaseStore(str(node.home), str(tmp_path / "logs"))
    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", fill_disk)
        patch.setattr(os, "fsync", fill_disk)
        assert store.prune_releases(1) == []
    store.remove_incomplete_files()
    assert read_saved(tmp_path / "logs") == {}
    assert store.prune_releases(1) == [release.name]
    assert read_saved(tmp_path / "logs") == WRITTEN


def test_unused_dependencies_leave_the_written_files(node, tmp_path):
    files = {"manifest.json": '{"files": []}', "site/library/model.bin": "weights"}
    directory = lay_out(node.store.root / "dependencies" / ("a" * 64), files)
    ReleaseStore(str(node.home), str(tmp_path / "logs")).drop_unused_dependencies()
    assert (read_saved(tmp_path / "logs"), directory.exists()) == ({"site/library/model.bin": "weights"}, False)


def test_a_pruned_environment_leaves_exactly_the_written_files(package, tmp_path, monkeypatch):
    root = lay_out(tmp_path / "home/environments", {f"{OLD}/.complete": "", f"{NEW}/.complete": ""})
    old = Node(root / OLD)
    run_job(old.store.releases_dir / old.deploy(package("one"))["release"])
    config = Config.model_validate({"head": {"sage_home": str(root.parent), "log_dir": f"{tmp_path}/logs"}})
    context = SimpleNamespace(
        config=SimpleNamespace(load=lambda: config),
        pool=SimpleNamespace(run=run_script_here),
        nodes=SimpleNamespace(call=lambda _node, function, spec, _timeout: function(spec)),
    )
    environment = NodeEnvironment(context, head := get_head_node(config), NEW)
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "move", fill_disk)
        environment.activate("")
    assert len(list(root.rglob("model.bin"))) == 1
    environment.activate("")
    assert read_saved(tmp_path / "logs" / head.name) == WRITTEN
    assert {path.name for path in root.iterdir() if path.is_dir()} == {NEW, "current"}
