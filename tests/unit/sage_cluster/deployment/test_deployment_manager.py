"""The deployment manager, its command and the file that a node gets, as far as no node is needed."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Self

import pytest
import yaml

from sage_cluster import ClusterManager, ConfigManager, DeploymentManager
from sage_cluster.config.schema import Config
from sage_cluster.deployment.package import Package, render_node_config
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import ClusterBusyError, ConfigError, DeploymentError, NodeError
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from tests.support.cluster_command import call, unreachable_cluster
from tests.support.projects import HERE, PROJECT, lay_out
from tests.support.wheels import make_wheel


class Begun:
    """What `NodeSession` is, for a node that has told its facts."""

    def __init__(self, node: RayNode, ray: str = "2.60.0") -> None:
        self.node = node
        self._ray = ray

    def wait_for_python_info(self) -> dict[str, Any]:
        return {**vars(HERE), "installed": [("ray", self._ray)]}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """A head and a worker behind a port on which nothing listens."""
    return unreachable_cluster(tmp_path, f"deploy: {{cache: {tmp_path}/cache}}", worker="localhost")


def test_a_package_can_be_made_without_any_node(config: Path, tmp_path: Path) -> None:
    project = lay_out(tmp_path / "project", {**PROJECT, ".env": "secret"})
    package = DeploymentManager(ConfigManager(config)).create_deployment_package(project, HERE)
    assert package.imports == ("hello",)
    assert "site/hello.py" in {file.path for file in package.files}
    assert [one.path for one in package.left_out] == [".env"]
    assert package.size == sum(file.size for file in package.files)


@pytest.mark.slow
def test_a_doubtful_file_is_refused_before_any_node_is_asked(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(NodeDeployer, "open_session", lambda *_, **__: pytest.fail("a node was asked"))
    project = lay_out(tmp_path / "project", {**PROJECT, "first_pass.csv": "1"})
    result = call("--config", config, "deploy", "--project", project)
    assert result.exit_code == 1
    assert {"!/first_pass.csv", "/first_pass.csv"} <= set(result.output.splitlines())


def test_what_is_left_out_of_the_package_is_reported_once(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(NodeDeployer, "open_session", lambda _, node, **__: Begun(node))
    monkeypatch.setattr(NodeDeployer, "deploy", lambda *_, **__: {"release": "r"})
    project = lay_out(tmp_path / "project", {**PROJECT, ".env": "secret", "big.bin": "x"})
    (project / "settings.txt").symlink_to(".env")
    ConfigManager(config).set("deploy.exclude", ["*.bin"])
    lines = [
        line for line in call("--config", config, "deploy", "--project", project).output.splitlines() if "(" in line
    ]
    assert lines == ["not in the package: .env, settings.txt (credential, cache or a tool's output)"]


def test_nodes_that_are_not_reached_are_failures_that_name_them(config: Path, tmp_path: Path) -> None:
    manager = DeploymentManager(ConfigManager(config))
    result = manager.deploy(project=make_wheel(tmp_path))
    assert [node.name for node in result.failed] == ["127.0.0.1", "localhost"]
    assert [node.error for node in result.failed if "the connection was refused" not in node.error] == []
    assert [node.success for node in manager.rollback().nodes] == [False, False]
    manager.config.set("deploy.project", str(make_wheel(tmp_path)))
    assert manager.deploy_to_all_workers() == (0, 1)
    assert manager.deploy_to_worker("localhost", manager.config.get_workers_ssh_hosts()[0][1]) is False


def test_who_tries_a_rollback_again_is_told_to_name_the_nodes_that_failed(
    config: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rollback(_: NodeDeployer, node: RayNode, **__: Any) -> dict[str, Any]:
        if node.name == "localhost":
            raise NodeError("the disk is full", where=node.name)
        return {"release": "0001-hello"}

    monkeypatch.setattr(NodeDeployer, "rollback", rollback)
    result = DeploymentManager(ConfigManager(config)).rollback()
    assert [node.success for node in result.nodes] == [True, False]
    assert "name only localhost" in result.error


def test_each_deployment_goes_to_its_nodes(config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[tuple[str, bool]] = []

    def deploy(_: NodeDeployer, session: Begun, __: Package, *, dry_run: bool, **___: Any) -> dict[str, Any]:
        sent.append((session.node.name, dry_run))
        return {}

    monkeypatch.setattr(NodeDeployer, "open_session", lambda _, node, **__: Begun(node))
    monkeypatch.setattr(NodeDeployer, "deploy", deploy)
    manager = DeploymentManager(ConfigManager(config))
    manager.config.set("deploy.project", str(make_wheel(tmp_path)))
    assert manager.deploy_to_all_workers() == (1, 1)
    assert manager.deploy_to_worker("localhost", manager.config.get_workers_ssh_hosts()[0][1])
    assert sent == [("localhost", False)] * 2
    assert manager.deploy(dry_run=True).nodes[0].phase == "planned"
    assert sorted(sent[2:]) == [("127.0.0.1", True), ("localhost", True)]


def test_a_node_for_which_a_wheel_is_missing_fails_with_its_name(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(NodeDeployer, "open_session", lambda _, node, **__: Begun(node))
    manager = DeploymentManager(ConfigManager(config))
    manager.config.set("deploy.wheels", str(tmp_path / "nowhere"))
    result = manager.deploy(project=make_wheel(tmp_path))
    assert [node.name for node in result.failed] == ["127.0.0.1", "localhost"]
    assert "localhost: " in result.message
    assert "the directory of wheels does not exist" in result.message


def test_a_node_with_another_ray_than_the_heads_gets_nothing(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    versions = {"head": "2.60.0", "worker": "2.59.0"}
    monkeypatch.setattr(NodeDeployer, "open_session", lambda _, node, **__: Begun(node, versions[node.role]))
    monkeypatch.setattr(NodeDeployer, "deploy", lambda *_, **__: {})
    result = DeploymentManager(ConfigManager(config)).deploy(project=make_wheel(tmp_path))
    assert [node.name for node in result.failed] == ["localhost"]
    assert "localhost: Ray 2.59.0 here, but 2.60.0 on the head" in result.message


def test_a_list_without_names_is_no_node(config: Path, tmp_path: Path) -> None:
    manager = DeploymentManager(ConfigManager(config))
    assert manager.deploy(names=[], project=str(make_wheel(tmp_path))).nodes == ()
    assert manager.rollback(names=[]).nodes == ()


def test_a_damaged_wheel_is_reported_once_and_no_node_is_queried(config: Path, tmp_path: Path) -> None:
    wheel = make_wheel(tmp_path)
    wheel.write_bytes(b"no zip")
    result = DeploymentManager(ConfigManager(config)).deploy(project=wheel)
    assert result.nodes == ()
    assert str(wheel) in result.error
    assert not result.success


def test_the_whole_cluster_needs_a_configured_project(config: Path) -> None:
    result = ClusterManager(ConfigManager(config)).deploy_cluster()
    assert "no project is named" in result.message
    assert "deploy.project" in result.message


def test_an_unknown_node_is_refused_with_those_there_are(config: Path) -> None:
    with pytest.raises(NodeError, match=r"no node elsewhere.*\n.*127\.0\.0\.1, localhost"):
        DeploymentManager(ConfigManager(config)).deploy(names=["elsewhere"])


def test_a_busy_cluster_is_not_deployed_to(config: Path, tmp_path: Path) -> None:
    one, other = DeploymentManager(ConfigManager(config)), ClusterManager(ConfigManager(config))
    with other.operations.exclusive("restart cluster"), pytest.raises(ClusterBusyError, match="restart cluster"):
        one.deploy(project=make_wheel(tmp_path))


def test_the_head_is_queried_when_no_platform_is_given(config: Path, tmp_path: Path) -> None:
    with pytest.raises(Exception, match=r"127\.0\.0\.1"):
        DeploymentManager(ConfigManager(config)).create_deployment_package(make_wheel(tmp_path))


def test_a_directory_of_wheels_that_is_not_there_is_reported(config: Path, tmp_path: Path) -> None:
    manager = DeploymentManager(ConfigManager(config))
    manager.config.set("deploy.wheels", str(tmp_path / "nowhere"))
    with pytest.raises(DeploymentError, match="the directory of wheels does not exist"):
        manager.create_deployment_package(make_wheel(tmp_path), HERE)


@pytest.mark.parametrize("words", [["--rollback", "--dry-run"], ["--rollback", "--project", "x"]])
def test_options_that_do_not_go_together_are_wrong_usage(config: Path, words: list[str]) -> None:
    assert call("--config", config, "deploy", *words).exit_code == 2


@pytest.mark.parametrize("words", [[], ["--dry-run"], ["--rollback"], ["localhost"]])
def test_the_command_fails_with_each_nodes_name(config: Path, tmp_path: Path, words: list[str]) -> None:
    ConfigManager(config).set("deploy.project", str(make_wheel(tmp_path)))
    result = call("--config", config, "deploy", *words)
    assert result.exit_code == 1
    assert "localhost" in result.output
    assert "FAILED" in result.output
    assert "Traceback" not in result.output


def test_a_node_gets_its_own_values_and_no_path_of_the_controller() -> None:
    content = yaml.safe_load(
        "head: {host: h, sage_home: /srv/sage, key_path: /secret/head}\n"
        "cluster: {auth_token_path: /secret/token}\n"
        "ssh: {user: sage, key_path: /secret/key, known_hosts: /secret/hosts}\n"
        "deploy: {project: /home/me/project, keep: 5}\n"
        "remote: {python_path: /opt/python}\n"
        "workers_ssh_hosts: [{host: w, port: 2222, key_path: /secret/w}]\n"
        "mine: {kept: true}\n"
    )
    config = Config.model_validate(content)
    worker = render_node_config(content, get_worker_nodes(config)[0])
    assert "/secret" not in worker
    assert "/home/me" not in worker
    read = yaml.safe_load(worker)
    assert read["node"]["name"] == "w"
    assert (read["node"]["role"], read["node"]["ssh_port"]) == ("worker", 2222)
    assert read["node"]["python_path"] == "/opt/python"
    assert read["mine"] == {"kept": True}
    assert read["deploy"] == {"keep": 5}
    assert Config.model_validate(read).workers[0].port == 2222, "it is a configuration still"
    assert yaml.safe_load(render_node_config(content, get_head_node(config)))["node"]["sage_home"] == "/srv/sage"


@pytest.mark.parametrize(("key", "value"), [("keep", 0), ("keep", "three"), ("timeout", -1), ("exclude", "*.bin")])
def test_wrong_values_of_the_section_are_refused(config: Path, key: str, value: object) -> None:
    with pytest.raises(ConfigError, match=key):
        ConfigManager(config).set(f"deploy.{key}", value)


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "needed"},
        {"requirements.txt": "needed", "pyproject.toml": "[tool.ruff]"},
        {"pyproject.toml": "[project]\ndependencies = ['needed']", "other.py": ""},
    ],
)
def test_a_plain_directory_is_packaged_with_its_requirements(config, tmp_path, monkeypatch, files) -> None:
    asked = []
    monkeypatch.setattr(
        WheelCache, "fetch_dependencies", lambda _, wheel, __, more: asked.append((wheel, more.names)) or []
    )
    project = lay_out(tmp_path / "my shop", {**files, "shop.py": "", ".env": ""})
    package = DeploymentManager(ConfigManager(config)).create_deployment_package(project, HERE)
    assert {file.path for file in package.files} == {f"site/{name}" for name in (*files, "shop.py")}
    assert (asked, package.imports) == ([(None, ["needed"])], ())


def test_a_plain_directory_must_not_hide_a_module_that_ray_needs(config: Path, tmp_path: Path) -> None:
    result = call("--config", config, "deploy", "--project", lay_out(tmp_path / "project", {"queue.py": ""}))
    assert "would hide the module 'queue'" in result.output
