"""Other users of a node see no command and reach no default directory; a chosen directory keeps its access."""

import os
import stat
import subprocess
from pathlib import Path

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.private_directories import hide_saved_logs
from sage_cluster.on_node.starting.preflight import create_temp_dir
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_cluster.on_node.system.login_shell import login_environ
from sage_cluster.on_node.watching.health_check import run_health_check
from sage_cluster.on_node.watching.housekeeping import Housekeeper
from sage_lab.providers.static.own_directories import make_own_settings

AWKWARD = """marked 'it' "is" $HOME \\ !"""


def get_mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_setup_commands_are_in_no_command_line_and_no_variable(tmp_path):
    environ = login_environ((f"export A='marked  $b'; cat /proc/$$/cmdline >{tmp_path}/seen", "export B=$A"))
    assert "bash" in (seen := (tmp_path / "seen").read_text())
    assert "marked" not in seen
    assert {name: value for name, value in environ.items() if "marked" in value} == dict.fromkeys("AB", "marked  $b")


def test_a_health_check_is_in_no_command_line():
    check = {"command": "cat /proc/$$/cmdline; env; exit 3 # marked", "gpus": 0, "timeout": 30}
    failure = run_health_check({"health_check": check, "sage_home": ""}, RayEnvironment("", "", (), {}))
    assert "exited with status 3" in failure
    check["command"] = "! { cat /proc/$$/cmdline; env; } | grep -a marked"
    assert run_health_check({"health_check": check, "sage_home": ""}, RayEnvironment("", "", (), {})) == ""


def test_only_default_directories_are_private():
    config = Config.model_validate(
        {
            "head": {"host": "head", "temp_dir": "/tmp/ray_{user}_{name}"},
            "workers_ssh_hosts": ["a", {"host": "b", "temp_dir": "/data/ray", "log_dir": "/var/log/ray"}],
        }
    )
    assert [node.spec["private_dirs"] for node in (get_head_node(config), *get_worker_nodes(config))] == [
        *[["temp_dir", "head_temp_dir", "log_dir"]] * 2,
        ["head_temp_dir"],
    ]


@pytest.mark.parametrize(
    ("temp_dir", "log_dir", "are_private"),
    [
        ("/var/tmp/ray", "/var/tmp/sage_head_logs", True),
        ("/tmp/ray_worker", "/tmp/sage_worker_logs", True),
        ("/tmp/ray_head", "/tmp/sage_head_logs", True),
        ("/tmp/sage-second", "~/.sage/second", True),
        ("/tmp/sagebrush", "~/.sagemaker/logs", False),
        ("/tmp/ray", "/tmp/our_logs", False),
        ("/var/tmp/ray/shop", "/tmp/sage_head_logs/shop", False),
    ],
)
def test_own_paths_and_former_defaults_are_private(temp_dir, log_dir, are_private):
    directories = {"temp_dir": temp_dir, "log_dir": log_dir}
    config = Config.model_validate({"head": directories, "worker": directories, "workers_ssh_hosts": "second=a"})
    for node in (get_head_node(config), *get_worker_nodes(config)):
        assert node.spec["private_dirs"] == ["temp_dir", "head_temp_dir", "log_dir"] * are_private


def test_the_directories_of_a_lab_on_shared_machines_are_private(tmp_path):
    config = Config.model_validate({"head": {"host": "head", **make_own_settings(tmp_path)}})
    assert get_head_node(config).spec["private_dirs"] == ["temp_dir", "head_temp_dir", "log_dir"]


@pytest.mark.parametrize("before", ["nothing", "directory", "cleaned", "link deleted"])
def test_a_private_temp_dir_stays_private_when_ray_opens_it(tmp_path, before):
    temp_dir = tmp_path / "ray"
    if before == "directory":
        temp_dir.mkdir()
    elif before != "nothing":
        create_temp_dir(str(temp_dir), is_private=True)
    if before == "cleaned":
        subprocess.run(["rm", "-r", f"{temp_dir}.private"], check=True)
    elif before != "nothing":
        (temp_dir / "model").write_text("kept")
    if before == "link deleted":
        temp_dir.unlink()
    for _ in range(2):
        create_temp_dir(str(temp_dir), is_private=True)
        temp_dir.chmod(0o777)
        assert get_mode(temp_dir.resolve().parent) == 0o700
        assert temp_dir.resolve().parent != tmp_path
    assert [path.read_text() for path in temp_dir.iterdir()] == ["kept"] * (before in ("directory", "link deleted"))


def test_a_chosen_temp_dir_and_log_dir_stay_readable(tmp_path):
    for name in ("ray", "logs"):
        (tmp_path / name).mkdir()
        (tmp_path / name).chmod(0o755)
    create_temp_dir(str(tmp_path / "ray"))
    hide_saved_logs({"log_dir": f"{tmp_path}/logs/head", "private_dirs": ["head_temp_dir"]})
    assert {path.name: get_mode(path) for path in tmp_path.iterdir()} == {"ray": 0o755, "logs": 0o755}
    hide_saved_logs({"log_dir": f"{tmp_path}/logs/head", "private_dirs": ["log_dir"]})
    assert get_mode(tmp_path / "logs") == 0o700


def test_saved_logs_are_private_in_a_directory_whose_mode_cannot_be_changed(tmp_path, monkeypatch):
    def chmod(path, mode, real=os.chmod):
        if Path(path) == tmp_path:
            raise PermissionError
        real(path, mode)

    (tmp_path / "head").mkdir(0o755)
    monkeypatch.setattr(os, "chmod", chmod)
    hide_saved_logs({"log_dir": f"{tmp_path}/head", "private_dirs": ["log_dir"]})
    assert get_mode(tmp_path / "head") == 0o700


def test_a_default_temp_dir_that_the_user_linked_to_another_disk_stays_there(tmp_path):
    (tmp_path / "disk").mkdir()
    (tmp_path / "ray").symlink_to("disk")
    create_temp_dir(str(tmp_path / "ray"), is_private=True)
    assert (str((tmp_path / "ray").readlink()), get_mode(tmp_path / "disk")) == ("disk", 0o700)


def test_a_link_in_place_of_the_private_parent_is_refused(tmp_path):
    Path(f"{tmp_path}/ray.private").symlink_to(tmp_path)
    with pytest.raises(StartError, match="is not this user's directory"):
        create_temp_dir(str(tmp_path / "ray"), is_private=True)


def test_the_watch_closes_a_chosen_directory_to_writers_but_not_to_readers(tmp_path):
    tmp_path.chmod(0o777)
    Housekeeper(lambda: ({"temp_dir": str(tmp_path)}, None)).close_temp_dir()
    assert tmp_path.stat().st_mode & 0o777 == 0o755
