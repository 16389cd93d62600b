"""Deployments to a node that is a directory: what is sent, kept, switched to and gone back to."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from sage_cluster.deployment.package import Package, make_package
from sage_cluster.deployment.wheel import read_wheel
from sage_cluster.errors import NodeError
from sage_cluster.on_node.deploy.environ import build_release_environ
from sage_cluster.on_node.deploy.facts import list_installed_packages
from sage_cluster.on_node.deploy.install import check_imports
from sage_cluster.on_node.deploy.signatures import SIGNATURES_FILE_NAME
from sage_cluster.on_node.deploy.store import DeployError, ReleaseStore, list_process_pythonpaths
from sage_cluster.on_node.session.sessions import TEMP_DIR_VARIABLE
from sage_cluster.on_node.system.environment import environment_of
from tests.support.nodes import Make, Node
from tests.support.projects import lay_out
from tests.support.waiting import wait_for
from tests.support.wheels import make_wheel


def test_a_first_deployment_sends_all_and_works(node: Node, package: Make) -> None:
    hello = package("hello")
    answer = node.deploy(hello.with_text_file("config.yaml", "node: {name: here}\n"))
    assert answer["release"] == f"0001-{hello.name}"
    assert answer["previous"] == ""
    assert answer["files_sent"] == len(hello.files) + 1
    assert answer["files_skipped"] == 0
    assert answer["bytes_sent"] > 0
    assert answer["restart_needed"] is False
    assert node.greeting() == "hello"
    assert (node.home / "config.yaml").read_text() == "node: {name: here}\n"


def test_the_same_again_sends_nothing_and_makes_no_release(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    before = node.files()
    answer = node.deploy(package("hello"))
    assert answer["unchanged"]
    assert (answer["files_sent"], answer["bytes_sent"]) == (0, 0)
    assert node.files() == before


def test_a_changed_file_is_sent_alone(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    answer = node.deploy(package("goodbye"))
    assert answer["sent"] == ["site/greeting-1.0.dist-info/RECORD", "site/greeting/__init__.py"]
    assert node.greeting() == "goodbye"
    assert answer["previous"].startswith("0001-")
    assert answer["release"].startswith("0002-")


def test_a_plan_changes_nothing(node: Node, package: Make) -> None:
    answer = node.deploy(package("hello"), dry_run=True)
    assert answer["files_sent"] == len(package("hello").files)
    assert answer["release"] == ""
    assert not node.home.exists()


def test_rollback_goes_back_one_release_after_another(node: Node, package: Make) -> None:
    for word in ("one", "two", "three"):
        node.deploy(package(word))
    answer = node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "two"
    assert answer["previous"].startswith("0003-")
    node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "one"
    with pytest.raises(NodeError, match="no release before 0001-"):
        node.nodes.rollback(node.node, 60.0, "")
    node.deploy(package("four"))
    assert node.store.get_current_release().startswith("0004-"), "a new release comes after all others"


def test_a_rollback_never_leads_to_what_was_rolled_back_from(node: Node, package: Make) -> None:
    for word in ("good", "bad"):
        node.deploy(package(word), keep=2)
    node.nodes.rollback(node.node, 60.0, "")
    node.deploy(package("bad as well"), keep=2)
    node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "good"


def test_a_rollback_changes_more_than_the_configuration(node: Node, package: Make) -> None:
    """Each worker that is added changes the configuration, which the next deployment sends."""
    for word, text in (("good", "workers: 1"), ("bad", "workers: 1"), ("bad", "workers: 2")):
        node.deploy(package(word).with_text_file("config.yaml", text))
    node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "good"


def test_nodes_that_share_a_home_do_not_go_back_to_the_same_project(node: Node, package: Make) -> None:
    for word in ("good", "bad"):
        for name in ("here", "there"):
            node.node.spec["name"] = name
            node.deploy(package(word).with_text_file("config.yaml", f"node: {name}\n"))
    with pytest.raises(NodeError, match="is shared by here and there"):
        node.nodes.rollback(node.node, 60.0, "")


def test_a_node_that_was_renamed_goes_back(node: Node, package: Make) -> None:
    node.deploy(package("good"))
    node.node.spec["name"] = "renamed"
    node.deploy(package("bad"))
    node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "good"


def test_a_project_is_loaded_with_the_variables_that_ray_gets(node: Node, package: Make, tmp_path: Path) -> None:
    (tmp_path / "shared/common-1.0.dist-info").mkdir(parents=True)
    (tmp_path / "shared/common-1.0.dist-info/METADATA").touch()
    (tmp_path / "shared/common.py").touch()
    node.node.spec["env"] = {"PYTHONPATH": str(tmp_path / "shared"), "WORD": "hello"}
    assert dict(node.nodes.query_python_info(node.node)["installed"])["common"] == "1.0"
    node.deploy(package("hello", "import common, os\nWORD = os.environ['WORD']\ndef main(): pass\n"))
    assert node.store.get_current_release().startswith("0001-")


def test_a_project_is_loaded_in_rays_working_directory_but_not_from_it(node: Node, tmp_path: Path, monkeypatch) -> None:
    release = lay_out(tmp_path / "release", {"site/shop.py": "import os\nos.mkdir(open('setting').read())"})
    monkeypatch.chdir(lay_out(tmp_path / "login", {"setting": "data", "shop.py": "1 / 0", "json.py": "1 / 0"}))
    check_imports(
        release, {"name": "shop", "imports": ["shop"], "entry_points": []}, environment_of(node.node.spec), 60
    )
    assert Path("data").is_dir()


def test_what_is_deployed_does_not_count_as_installed(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    node.node.spec["env"] = {"PYTHONPATH": str(node.home / "deploy/current/site")}
    assert "greeting" not in dict(node.nodes.query_python_info(node.node)["installed"])


def test_a_release_is_tried_without_the_one_before(node: Node, package: Make) -> None:
    node.deploy(package("old").with_text_file("site/helper.py", ""))
    node.node.spec["env"] = {"PYTHONPATH": str(node.home / "deploy/current/site")}
    with pytest.raises(NodeError, match="No module named 'helper'"):
        node.deploy(package("new", "import helper\ndef main(): pass\n"))


def test_a_release_that_cannot_be_removed_holds_up_no_deployment(
    node: Node, package: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    def in_use(*_: object, **__: object) -> None:
        raise OSError(errno.ENOTEMPTY, "Directory not empty")

    for word in ("old", "new"):
        node.deploy(package(word))
    with monkeypatch.context() as patch:
        patch.setattr(os, "rmdir", in_use)
        assert [name[:4] for name in node.store.prune_releases(1)] == ["0001"]
        node.store.remove_incomplete_files()
    assert [name[:4] for name in node.store.list_installed_releases()] == ["0002"]
    node.store.remove_incomplete_files()
    assert len(list(node.store.releases_dir.iterdir())) == 1


def test_a_damaged_file_of_the_store_is_sent_again(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    file = node.home / "deploy/current/site/greeting/__init__.py"
    file.chmod(0o644)
    file.write_text("print('somebody was here')\n")
    answer = node.deploy(package("hello"))
    assert answer["sent"] == ["site/greeting/__init__.py"]
    assert not answer["unchanged"]
    assert node.greeting() == "hello"


def test_a_removed_file_of_the_release_comes_back(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    (node.home / "deploy/current/site/greeting/same.txt").unlink()
    answer = node.deploy(package("hello"))
    assert (answer["files_sent"], answer["unchanged"]) == (0, False)
    assert (node.home / "deploy/current/site/greeting/same.txt").is_file()


@pytest.mark.parametrize("damage", [Path.unlink, lambda command: command.write_text("#!/bin/false\n")])
def test_a_damaged_command_of_the_release_comes_back(node: Node, package: Make, damage: Callable[[Path], None]) -> None:
    node.deploy(package("hello"))
    damage(node.home / "deploy/current/bin/greet")
    assert node.deploy(package("hello"))["unchanged"] is False
    assert node.greeting() == "hello"


def test_the_last_releases_are_kept_with_what_they_need(node: Node, package: Make) -> None:
    for word in "abcd":
        node.deploy(package(word), keep=2)
    assert [name[:4] for name in node.store.list_installed_releases()] == ["0003", "0004"]
    needed = {
        digest
        for name in node.store.list_installed_releases()
        for _, digest, *_ in node.store.read_manifest(name)["files"]
    }
    assert {path.name for path in node.store.blobs_dir.iterdir()} == needed


def test_a_release_in_use_is_kept_and_a_restart_is_required(node: Node, package: Make) -> None:
    node.deploy(package("old"))
    environ = build_release_environ(str(node.home), {"PATH": "/bin"})
    assert environ["PATH"].endswith("/bin:/bin")
    environ[TEMP_DIR_VARIABLE] = node.node.spec["temp_dir"]
    running = subprocess.Popen(["raylet"], executable="/bin/sh", stdin=subprocess.PIPE, env=environ)
    try:
        wait_for(lambda: environ["PYTHONPATH"] in list_process_pythonpaths())
        answers = [node.deploy(package(word), keep=1) for word in ("new", "newer")]
        assert [answer["restart_needed"] for answer in answers] == [True, True]
        assert [name[:4] for name in node.store.list_installed_releases()] == ["0001", "0003"]
    finally:
        running.kill()
        running.communicate()


def test_a_process_that_wrote_over_its_environment_needs_no_restart(node: Node, package: Make) -> None:
    node.deploy(package("hello"))
    environ = {TEMP_DIR_VARIABLE: node.node.spec["temp_dir"]}
    with subprocess.Popen(["ray::DashboardAgent"], executable="/bin/sh", stdin=subprocess.PIPE, env=environ) as agent:
        try:
            assert node.deploy(package("hello"))["restart_needed"] is False
        finally:
            agent.kill()


def test_one_deployment_at_a_time(node: Node) -> None:
    with (
        node.store.hold_lock(0.0),
        pytest.raises(DeployError, match=f"another deployment is running on this node: process {os.getpid()}"),
        ReleaseStore(str(node.home)).hold_lock(0.2),
    ):
        raise AssertionError("two deployments at once")
    with node.store.hold_lock(0.0):
        pass


def test_somebodys_own_configuration_is_left_alone(node: Node, package: Make) -> None:
    node.home.mkdir()
    (node.home / "config.yaml").write_text("mine\n")
    answer = node.deploy(package("hello").with_text_file("config.yaml", "sent\n"))
    assert "left alone" in answer["configuration"]
    assert (node.home / "config.yaml").read_text() == "mine\n"


def test_programs_of_a_wheel_get_rays_python(node: Node, tmp_path: Path) -> None:
    script = b"#!python\nimport sys\nprint(sys.executable)\n"
    wheel = make_wheel(tmp_path, {"a.py": b"", "tool-1.0.data/scripts/tool": script}, name="tool")
    node.deploy(make_package(read_wheel(wheel), []))
    tool = node.home / "deploy/current/bin/tool"
    done = subprocess.run([tool], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == sys.executable


def test_facts_have_python_and_what_is_installed(node: Node) -> None:
    facts = node.nodes.query_python_info(node.node)
    assert facts["python"] == ".".join(map(str, sys.version_info[:3]))
    assert "ray" in dict(facts["installed"])
    assert facts["libc"].startswith("glibc 2.")


def test_what_is_installed_is_known_by_the_names_of_its_information(tmp_path: Path) -> None:
    for name in ("ray-2.60.0.dist-info", "PyYAML-6.0-py3.11.egg-info", "developed.egg-info", "other/ray-1.0.dist-info"):
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "METADATA").touch()
    places = ["", "/none/python311.zip", str(tmp_path), str(tmp_path / "other")]
    assert list_installed_packages(places) == [("PyYAML", "6.0"), ("developed", ""), ("ray", "2.60.0")]


def test_what_an_interrupted_removal_left_is_not_installed(tmp_path: Path) -> None:
    """pip refuses a constraint for ~umpy, and with it every deployment."""
    (tmp_path / "removed-1.0.dist-info").mkdir()
    (tmp_path / "~umpy-1.26.4.dist-info").mkdir()
    (tmp_path / "~umpy-1.26.4.dist-info/METADATA").touch()
    assert list_installed_packages([str(tmp_path)]) == []


def test_who_leaves_before_there_is_a_package_has_changed_nothing(node: Node) -> None:
    with node.nodes.open_session(node.node, releases_to_keep=1, timeout=60.0):
        pass
    assert not node.home.exists()


def test_without_a_deployment_the_environment_is_as_it_was(tmp_path: Path) -> None:
    assert build_release_environ(str(tmp_path), {"PATH": "/bin"}) == {}
    assert build_release_environ("", {}) == {}


def test_a_repeated_rollback_goes_back_once(node, package):
    for word in ("one", "two", "three"):
        node.deploy(package(word))
    for operation_id, word in (("1", "two"), ("1", "two"), ("2", "one")):
        node.nodes.rollback(node.node, 60.0, operation_id)
        assert node.greeting() == word


@pytest.mark.parametrize("change", [Path.touch, Path.unlink, lambda file: file.write_text("{")])
def test_an_unchanged_release_needs_no_manifest(node: Node, package: Make, change: Callable[[Path], None]) -> None:
    """Signatures that are missing, as in the stores of earlier releases, or damaged are written again."""
    node.deploy(package("hello"))
    change(node.home / "deploy/current" / SIGNATURES_FILE_NAME)
    assert node.deploy(package("hello"))["unchanged"]
    sent: list[bytes] = []
    node.pool.spoil = lambda data: sent.append(data) or data
    assert node.deploy(package("hello"))["unchanged"]
    assert b"same.txt" not in b"".join(sent)


@pytest.mark.parametrize("word", ["hello", "goodbye"])
def test_an_edit_that_keeps_the_size_is_repaired(node: Node, package: Make, word: str) -> None:
    node.deploy(package("hello"))
    file = node.home / "deploy/current/site/greeting/same.txt"
    file.chmod(0o644)
    file.write_bytes(b"edit" * 1000)
    node.deploy(package(word))
    assert file.read_bytes() == b"same" * 1000


def with_mode(package: Package, executable: bool) -> Package:
    return replace(package, files=tuple(replace(file, executable=executable) for file in package.files))


@pytest.mark.parametrize("executable", [True, False])
def test_a_file_is_copied_only_for_a_second_mode(node: Node, package: Make, executable: bool) -> None:
    node.deploy(with_mode(package("hello"), executable))
    file = node.home / "deploy/current/site/greeting/same.txt"
    former = file.resolve()
    node.deploy(with_mode(package("hello"), not executable))
    assert (former.stat().st_nlink, os.access(former, os.X_OK)) == (2, executable)
    assert (file.stat().st_nlink, os.access(file, os.X_OK)) == (1, not executable)
    file.touch()
    assert node.deploy(with_mode(package("hello"), not executable))["unchanged"]


@pytest.mark.parametrize("content", ["{", "[]", "{}"])
def test_a_damaged_manifest_prevents_only_a_rollback_to_it(node: Node, package: Make, content: str) -> None:
    release = node.deploy(package("one"))["release"]
    (node.store.releases_dir / release / "manifest.json").write_text(content)
    assert node.deploy(package("two"), keep=2)["removed"] == []
    with pytest.raises(NodeError, match=r"manifest\.json is damaged.*deploy"):
        node.nodes.rollback(node.node, 60.0, "")
    assert node.greeting() == "two"


@pytest.mark.parametrize("signatures", ["original", "missing", "rebuilt"])
def test_a_damaged_manifest_of_the_current_release_counts_as_a_change(node: Node, package: Make, signatures) -> None:
    release_dir = node.store.releases_dir / node.deploy(package("one"))["release"]
    if signatures != "original":
        (release_dir / SIGNATURES_FILE_NAME).unlink()
    if signatures == "rebuilt":
        assert node.deploy(package("one"))["unchanged"]
    (release_dir / "manifest.json").write_text("")
    assert not node.deploy(package("one"))["unchanged"]
