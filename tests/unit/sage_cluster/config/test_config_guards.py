"""An emptied file and a misspelt key that guards security or data are refused; other tools' keys are not."""

import stat

import pytest

from sage_cluster.config_manager import ConfigManager
from sage_cluster.errors import ConfigError
from tests.support.cluster_command import call

pytestmark = pytest.mark.filterwarnings("ignore::sage_cluster.config.check.ConfigWarning")


@pytest.fixture
def manager(tmp_path):
    return ConfigManager(tmp_path / "config.yaml")


@pytest.mark.parametrize("text", ["", "# head: {host: a}\n", "{}", "format_version: 1\n"])
def test_an_emptied_file_is_refused_until_a_key_is_set(manager, text):
    manager.path.write_text(text)
    for read in (manager.load, manager.validate):
        with pytest.raises(ConfigError, match="has no settings"):
            read()
    assert call("--config", manager.path, "config", "set", "head.host", "a").exit_code == 0
    assert manager.load().head.host == "a"


def test_init_fills_an_empty_file_but_keeps_one_with_comments(manager):
    manager.path.write_text("# head: {host: a}\n")
    with pytest.raises(ConfigError, match="is there already"):
        manager.create_default_config()
    manager.path.write_text("")
    manager.create_default_config()
    assert (manager.load().head.head_port, stat.S_IMODE(manager.path.stat().st_mode)) == (6379, 0o600)


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("cluster: {auth_token_pth: /t}", "cluster.auth_token_path"),
        ("cluster: {auth_token_file: /t}", "cluster.auth_token_path"),
        ("cluster: {AUTH-TOKEN-PATH: /t}", "cluster.auth_token_path"),
        ("auth_token_path: /t", "cluster.auth_token_path"),
        ("ssh: {auth_token_path: /t}", "cluster.auth_token_path"),
        ("clustr: {auth_token_path: /t}", "cluster"),
        ("deploy: {excludes: [keys]}", "deploy.exclude"),
        ("workers_ssh_hosts: [{host: b, tmp_dir: /data/ray}]", "workers_ssh_hosts[0].temp_dir"),
    ],
)
def test_a_misspelt_guard_is_refused(manager, text, meant):
    manager.path.write_text(f"head: {{host: a}}\n{text}\n")
    with pytest.raises(ConfigError) as caught:
        manager.load()
    assert f"{manager.path}:2: " in str(caught.value)
    assert f"did you mean {meant}?" in str(caught.value)


def test_a_misspelt_guard_can_be_unset(manager):
    manager.path.write_text("head: {host: a}\ncluster: {auth_token_pth: /t}\n")
    assert call("--config", manager.path, "config", "unset", "cluster.auth_token_pth").exit_code == 0
    assert manager.load().head.host == "a"


@pytest.mark.parametrize(
    "text",
    [
        "worker: {num_gpu: 1, log_file: x, worker_temp_dir: /tmp/w}",
        "deploy: {include: [a]}",
        "daemon: {auth_token: x, log_dir: /l}",
        "my_tool: {auth_token_path: /t, temp_dir: /tmp/t}",
        "log_dir: /l",
    ],
)
def test_other_unknown_keys_still_load(manager, text):
    manager.path.write_text(f"head: {{host: a}}\n{text}\n")
    assert manager.load().head.host == "a"
