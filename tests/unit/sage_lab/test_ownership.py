"""On a shared machine, only the processes and files of the lab's own Ray are selected."""

import json
import os
import pwd
import subprocess
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from sage_lab.faults import kind_of
from sage_lab.faults.errors import FaultOptionError
from sage_lab.faults.on_node import observe, ownership, processes
from sage_lab.faults.on_node.environment_faults import EmptiedTempDir
from sage_lab.inventory import InventoryMachine
from sage_lab.providers.static.own_directories import make_own_settings, read_ray_directories


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "CLUSTER_USER", pwd.getpwuid(os.getuid()).pw_name)
    monkeypatch.setenv(ownership.DIRECTORIES_VARIABLE, json.dumps([f"{tmp_path}/ray"]))
    for name in ("ray/session_1/logs", "ray/session_0/logs", "ray2/session_2/logs"):
        (tmp_path / name).mkdir(parents=True)
    with ExitStack() as stack:

        def start_process(title, *arguments, log=os.devnull, **environ):
            argv = [title, "-c", "echo; read x", *arguments]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            with (tmp_path / log).open("a") as file:
                process = subprocess.Popen(argv, executable="/bin/sh", env=environ, stderr=file, **pipes)
            stack.enter_context(process).stdout.readline()
            return process.pid

        yield start_process


def test_only_the_ray_in_the_labs_directory_is_the_labs(start, tmp_path):
    own = [
        start("/lib/ray/raylet", f"--session_dir={tmp_path}/ray/session_1"),
        start("ray::Actor", log="ray/session_1/logs/worker.out"),
        start("daemon", SAGE_CLUSTER_TEMP_DIR=f"{tmp_path}/ray"),
    ]
    start("/lib/ray/raylet", f"--session_dir={tmp_path}/ray2/session_2")
    start("ray::Actor", log="ray2/session_2/logs/worker.out")
    start("daemon", SAGE_CLUSTER_TEMP_DIR=f"{tmp_path}/ray2")
    start("tail", f"{tmp_path}/ray/session_1/logs/raylet.out")
    assert sorted(ownership.list_own_pids()) == sorted(own)
    assert [[pid for pid, _ in ownership.find_by_role(role)] for role in ("raylet", "worker")] == [own[:1], own[1:2]]


def test_every_process_of_the_user_counts_on_a_dedicated_machine(start, monkeypatch):
    monkeypatch.delenv(ownership.DIRECTORIES_VARIABLE)
    assert start("tail") in ownership.list_own_pids()


def test_emptying_the_temp_dir_deletes_only_the_running_session(start, tmp_path):
    start("/lib/ray/raylet", f"--session_dir={tmp_path}/ray/session_1")
    (tmp_path / "ray/session_latest").symlink_to(tmp_path / "ray/session_1")
    effect = EmptiedTempDir("f", {"directory": f"{tmp_path}/ray"})
    effect.plan |= effect.prepare()
    effect.apply()
    effect.heal()
    assert [path.name for path in (tmp_path / "ray").iterdir()] == ["session_0"]


def test_the_leak_check_sees_what_faults_leave_and_not_what_neighbours_do(start, tmp_path):
    raylet = start("/lib/ray/raylet", f"--session_dir={tmp_path}/ray/session_1")
    state = {
        "tables": ["inet sage_fault_1", "inet theirs"],
        "stopped": [f"{raylet} raylet", "1 vim"],
        "foreign": {"1.1": "sage-lab-fault=inject", "2.2": "backup --all"},
    }
    seen = observe._omit_neighbours(state)
    assert [seen[key] for key in state] == [
        ["inet sage_fault_1"],
        [f"{raylet} raylet"],
        {"1.1": "sage-lab-fault=inject"},
    ]


@pytest.mark.parametrize("kind", ["temp dir emptied", "stale session directory", "unwritable temp dir"])
def test_a_fault_of_the_temp_dir_stays_in_the_labs_own(kind):
    lab = SimpleNamespace(node=lambda _: SimpleNamespace(own_ray_directories=("/tmp/own",)))

    def choose(directory):
        return kind_of(kind).means._get_extra_parameters(lab, "head", "f", (), {"directory": directory})

    assert (choose("/tmp/ray"), choose("/tmp/own/")) == ({"directory": "/tmp/own"}, {})
    with pytest.raises(FaultOptionError, match="/home is not a temp_dir"):
        choose("/home")


def test_the_directories_come_from_the_labs_configuration_and_differ_between_labs(tmp_path):
    (path := tmp_path / "config.yaml").write_text("head: {temp_dir: /h/}\nworker: {temp_dir: '/w/{name}'}\n")
    assert read_ray_directories(path, InventoryMachine("w1", "worker", "gpu1", "sage", "key")) == ("/w/gpu1", "/h")
    assert not {*make_own_settings(tmp_path / "a").values()} & {*make_own_settings(tmp_path / "b").values()}
