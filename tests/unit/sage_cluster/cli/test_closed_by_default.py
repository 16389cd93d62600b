"""Configurations require a token unless they turn it off, and the token stays out of sight."""

from __future__ import annotations

import re

import pytest
import yaml
from click.testing import CliRunner

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.cli import main
from sage_cluster.cli.access import OneTimeLogin
from sage_cluster.config.reference import flatten_config
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.on_node.session import authentication
from sage_cluster.on_node.starting import versions
from tests.support.played_nodes import play_nodes


def run(path, *arguments):
    return CliRunner().invoke(main, ["--config", str(path), *map(str, arguments)])


@pytest.mark.parametrize("command", ["init", "import"])
@pytest.mark.parametrize("flags", [[], ["--no-auth"]])
def test_a_new_configuration_has_a_token_of_its_own_unless_told_otherwise(tmp_path, command, flags):
    (tmp_path / "ray.yaml").write_text("provider: {type: local, head_ip: 192.0.2.1, worker_ips: []}\n")
    tokens = set()
    for path in (tmp_path / "one.yaml", tmp_path / "two.yaml"):
        assert (
            run(path, "config", command, *flags, *([tmp_path / "ray.yaml"] if command == "import" else [])).exit_code
            == 0
        )
        tokens.add(ConfigManager(path).load().cluster.auth_token_path)
        assert ("Ray requires no token" in run(path, "config", "check").output) is bool(flags)
    assert tokens == {None} if flags else len(tokens) == 2


def test_a_new_file_differs_from_a_hand_written_one_only_in_the_log_limits(tmp_path):
    manager = ConfigManager(tmp_path / "config.yaml")
    text = manager.create_default_config().read_text()
    written = {key: value for key, value in yaml.safe_load(text).items() if value}
    assert written == {"format_version": 4, "cluster": {"log_max_size": "1 GB", "log_max_days": 30}}
    defaults = flatten_config(manager.load())
    assert (bool(defaults["cluster.auth_token_path"]), defaults["cluster.auth_fallback"]) == (True, False)

    manager.path.write_text(re.sub(r"(?m)^  # (\w+: )", r"  \1", text))
    uncommented = flatten_config(manager.load())
    changed = [key for key, value in defaults.items() if value and uncommented[key] != value]
    assert sorted(changed) == ["cluster.auth_token_path", "ssh.user"], "the other comments show the real defaults"


@pytest.mark.parametrize(
    ("cluster", "has_token"),
    [
        ("{}", True),
        ("{auth_token_path: }", True),
        ("{auth_token_path: ''}", True),
        ("{auth: false}", False),
        ("{auth: false, auth_token_path: /t}", True),
    ],
)
def test_only_an_explicit_setting_turns_the_token_off(tmp_path, cluster, has_token):
    (path := tmp_path / "config.yaml").write_text(f"head: {{host: head}}\ncluster: {cluster}\n")
    assert bool(ConfigManager(path).load().cluster.auth_token_path) is has_token


def test_the_warning_names_the_configured_ports_and_the_command(tmp_path):
    path = tmp_path / "my cluster.yaml"
    path.write_text("head: {head_port: 7000, ray_client_server_port: 7001, dashboard: false}\ncluster: {auth: false}\n")
    output = run(path, "config", "check").output
    assert "7000 (GCS), 7001 (Ray Client) on the head" in output
    assert f"sage-cluster --config '{path}' restart --auth" in output


@pytest.mark.parametrize("can_start", [True, False])
def test_the_command_changes_the_file_only_if_the_head_can_start(tmp_path, monkeypatch, can_start):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr("sage_cluster.nodes.agent.RayNodes.download_token_if_missing", lambda *_: None)
    play_nodes(monkeypatch).will_not_start |= set() if can_start else {"head"}
    (path := tmp_path / "config.yaml").write_text(
        "head: {host: head}\nrecovery: {enabled: false}\ncluster: {auth: false}"
    )
    assert ClusterManager(ConfigManager(path)).restart_cluster(auth=True).success is can_start
    assert bool(ConfigManager(path).load().cluster.auth_token_path) is can_start
    assert run(path, "restart", "--auth", "--rolling").exit_code == 2


@pytest.mark.parametrize(("lacking", "token"), [("", "secret"), ("Ray 2.49.2 has not", "")])
def test_only_a_ray_that_is_known_to_have_no_tokens_starts_without(tmp_path, monkeypatch, lacking, token):
    monkeypatch.setattr(versions, "get_unsupported_option_reason", lambda *_: lacking)
    assert authentication.get_token_if_supported(None, str(tmp_path), "secret") == token


@pytest.mark.parametrize("command", [["start"], ["head", "start"], ["head", "restart", "--yes"]])
def test_every_start_of_a_head_that_fell_back_to_no_token_warns_and_passes_on_its_advice(
    tmp_path, monkeypatch, command
):
    monkeypatch.setattr(RayNodes, "download_token_if_missing", lambda *_: None)
    play_nodes(monkeypatch)
    played, more = RayNodes.start_head, {"has_token": False, "driver_advice": "the advice"}
    monkeypatch.setattr(RayNodes, "start_head", lambda *given, **options: played(*given, **options) | more)
    path = tmp_path / "config.yaml"
    path.write_text(f"head: {{host: head}}\nrecovery: {{enabled: false}}\ncluster: {{auth_token_path: {tmp_path}/t}}\n")
    output = run(path, *command).output
    assert (output.count("install Ray 2.52 or newer"), output.count("the advice")) == (1, 1), output


@pytest.mark.parametrize(("version", "is_needed"), [("2.60.1", False), ("2.61.0", True), ("", False)])
def test_a_driver_is_told_to_turn_tokens_off_only_where_ray_expects_one(tmp_path, version, is_needed):
    advice = authentication.get_driver_auth_hint(str(tmp_path), version)
    assert "needs RAY_AUTH_MODE=disabled;" in advice if is_needed else not advice


def test_a_driver_is_told_where_the_token_is(tmp_path):
    (path := tmp_path / authentication.TOKEN_FILE_NAME).write_text("secret")
    path.chmod(0o600)
    advice = authentication.get_driver_auth_hint(str(tmp_path), "2.52.1")
    assert f"needs RAY_AUTH_MODE=token RAY_AUTH_TOKEN_PATH={path};" in advice


def test_the_link_gives_the_token_to_its_first_visitor_only():
    login = OneTimeLogin("secret")
    request = f"GET {login.url_path} HTTP/1.1\r\n\r\n".encode()
    assert "secret" not in login.url_path
    assert login.handle_request(b"GET /login/guess HTTP/1.1\r\n\r\n") == b""
    assert [b"=secret;" in login.handle_request(request) for _ in range(2)] == [True, False]
