"""The Compose lab without an engine: its files, its refusals, and what a sweep asks to remove."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path

import pytest
import yaml

from sage_lab import Completed, Lab, LabError, NodeStateError, SweepError, Topology, slowdown
from sage_lab.errors import HostCommandError, MissingProgramError
from sage_lab.machine import cgroups
from sage_lab.model import list_topology_nodes
from sage_lab.providers import sshd
from sage_lab.providers.compose import engine, project
from sage_lab.providers.compose.engine import DockerEngine
from sage_lab.providers.container import base_layer
from sage_lab.providers.registry import Choice
from tests.support.replayed import replay

HERE = "unix:///run/docker.sock"
WELL = json.dumps({"KernelVersion": os.uname().release})
TOPOLOGY = Topology.of(workers=1, spares=("new-worker",))


def test_each_node_extends_the_one_of_the_project_s_file_with_its_own_addresses_and_disk(tmp_path: Path) -> None:
    nodes = list_topology_nodes(TOPOLOGY)
    content = yaml.safe_load(project.render_services_file(nodes, tmp_path, "t-lab", [Path("/usr")]))
    assert list(content["services"]) == ["head", "worker-1", "new-worker"]
    worker = content["services"]["worker-1"]
    template = yaml.safe_load(Path(worker["extends"]["file"]).read_text())["services"][worker["extends"]["service"]]
    assert template["read_only"] is True
    assert template["scale"] == 0
    assert {name: one["ipv4_address"] for name, one in worker["networks"].items()} == {
        "control": nodes[1].control_address,
        "cluster": nodes[1].cluster_address,
    }
    *writable, shared = [one for one in worker["volumes"] if not one.get("read_only")]
    assert (shared["source"], shared["target"]) == (str(tmp_path / "layers" / "_shared"), "/mnt/shared")
    assert [one["target"] for one in writable] == [f"/{part}" for part in project.WRITABLE_DIRECTORIES]
    for one in writable:
        where = content["volumes"][one["source"]]["driver_opts"]["device"]
        assert where.startswith(str(project.get_disk_path(tmp_path, nodes[1])))


def test_every_variable_of_the_project_s_file_is_given_and_no_network_has_a_way_out() -> None:
    text = project.BASE_COMPOSE_FILE.read_text()
    given = project.render_env_file(TOPOLOGY, "image", "198.18.8", "198.18.9").splitlines()
    assert set(re.findall(r"\$\{(SAGE_\w+)", text)) == {line.partition("=")[0] for line in given}
    assert f"SAGE_MEMORY={TOPOLOGY.memory + TOPOLOGY.disk}" in given
    networks = yaml.safe_load(text)["networks"]
    assert [(name, one["internal"]) for name, one in networks.items()] == [("control", True), ("cluster", True)]


def test_a_node_gets_no_swap() -> None:
    node = yaml.safe_load(project.BASE_COMPOSE_FILE.read_text())["services"]["node"]
    assert node["memswap_limit"] == node["mem_limit"]


@pytest.mark.parametrize(
    ("address", "info", "why"),
    [
        (HERE, {"status": 1, "complains": "Cannot connect"}, "no container engine answers: Cannot connect"),
        (HERE, {"says": '{"ServerErrors": ["refused"]}'}, "no container engine answers: refused"),
        (HERE, {"says": '{"KernelVersion": "6.6.0-linuxkit"}'}, "its kernel is 6.6.0-linuxkit"),
        ("tcp://elsewhere:2375", {"says": WELL}, "runs on another host"),
    ],
)
def test_an_engine_that_is_not_fit_is_refused(programs: Path, address: str, info: dict[str, object], why: str) -> None:
    replay(programs, "docker", [{"words": ["--host", address, "info"], **info}])
    with pytest.raises(LabError, match=why):
        DockerEngine(address, "t-lab").check_usable()


def test_compose_has_to_be_there(programs: Path) -> None:
    replay(programs, "docker", [{"words": ["--host", HERE, "info"], "says": WELL}, {"words": ["compose"], "status": 1}])
    with pytest.raises(MissingProgramError, match="plug-in is not installed"):
        DockerEngine(HERE, "t-lab").check_usable()


def test_a_sweep_asks_the_engine_of_the_lab_for_what_has_its_label_and_removes_that(programs: Path) -> None:
    host = ["--host", HERE]
    docker = replay(
        programs,
        "docker",
        [
            {"words": [*host, "container", "ls"], "says": "c1\nc2\n"},
            {"words": [*host, "image", "ls"], "says": "i1\n"},
            {"words": host},
        ],
    )
    assert engine.remove_compose_project(f"{HERE} t-lab")
    lists = [line for line in docker.words if " ls " in line]
    containers, *others, images = ("label=com.docker.compose.project=t-lab" in line for line in lists)
    assert (containers, set(others), images) == (True, {True}, False)
    assert "reference=sage-lab/t-lab" in lists[-1]
    assert [line.removeprefix(f"--host {HERE} ") for line in docker.words if " rm " in line] == [
        "container rm --force c1 c2",
        "image rm --force i1",
    ]


def test_a_sweep_without_its_engine_says_so_and_keeps_the_lab(programs: Path) -> None:
    replay(programs, "docker", [{"words": [], "status": 1, "complains": "Cannot connect"}])
    with pytest.raises(SweepError, match="Cannot connect"):
        engine.remove_compose_project(f"{HERE} t-lab")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_image_has_places_for_the_programs_and_nothing_private(tmp_path: Path) -> None:
    shared = tmp_path / "private" / "environment"
    root = tmp_path / "image"
    root.mkdir()
    base_layer.populate_image_root(root, [shared])
    assert (root / shared.relative_to("/")).parent.is_dir()
    assert all((root / path.relative_to("/")).is_dir() for path in base_layer.list_program_directories())
    assert not any((root / "root").iterdir())
    assert not any((root / "usr").iterdir())
    assert (root / "etc" / "passwd").is_file()
    strange = {entry.name for entry in root.iterdir() if not base_layer.is_program_or_library_directory(entry.name)}
    assert strange == set(base_layer.MODE_BY_EMPTY_DIRECTORY)


def test_the_memory_group_of_a_process_is_known() -> None:
    assert cgroups.get_memory_cgroup(2**22 + 1) == ""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    assert any(line.endswith(f"/{cgroups.get_memory_cgroup(os.getpid())}") for line in lines)


GONE = {"status": 1, "complains": "Error response from daemon: No such container: t-lab.head"}


@pytest.mark.parametrize(
    ("inspect", "seen"),
    [
        ({"says": "running 4242\n"}, ("running", 4242)),
        ({"says": "paused 4242\n"}, ("paused", 4242)),
        ({"says": "exited 0\n"}, ("stopped", 0)),
        (GONE, ("stopped", 0)),
    ],
)
def test_the_state_of_a_container_and_its_first_process_are_the_engine_s(
    programs: Path, inspect: dict[str, object], seen: tuple[str, int]
) -> None:
    docker = replay(programs, "docker", [{"words": ["--host", HERE, "container", "inspect"], **inspect}])
    assert DockerEngine(HERE, "t-lab").get_state_and_pid("head") == seen
    assert docker.words[0].endswith("{{.State.Status}} {{.State.Pid}} t-lab.head")


def test_an_engine_that_does_not_answer_is_no_stopped_container(programs: Path) -> None:
    replay(programs, "docker", [{"words": [], "status": 1, "complains": "Cannot connect"}])
    with pytest.raises(HostCommandError, match="Cannot connect"):
        DockerEngine(HERE, "t-lab").get_state_and_pid("head")


def made(directory: Path) -> Lab:
    """A lab as it is known by its files after it was built."""
    kept = {"engine": HERE, "control": "198.18.8", "cluster": "198.18.9"}
    (directory / "nodes.json").write_text(json.dumps(kept))
    return Lab("t-lab", directory, Choice.of(TOPOLOGY, "compose"))


def test_a_machine_is_worked_with_by_its_container(programs: Path, tmp_path: Path) -> None:
    session = [
        {"words": ["--host", HERE, "container", "inspect"], "says": "running 4194305\n"},
        {"words": ["--host", HERE, "exec"], "says": "sage\n", "status": 3},
        *({"words": ["--host", HERE, words]} for words in ("pause", "update")),
    ]
    docker = replay(programs, "docker", session)
    head = made(tmp_path).node("head")
    assert (head.control_address, head.cluster_address) == ("198.18.8.10", "198.18.9.10")
    done = head.run(["id", "-un"], user="sage", timeout=5)
    assert (done.argv, done.returncode, done.stdout) == (("id", "-un"), 3, "sage\n")
    head.freeze()
    head.thaw()
    head.limit_processes(None)
    commands = [line.removeprefix(f"--host {HERE} ") for line in docker.words if "inspect" not in line]
    assert commands == [
        "exec --workdir /home/sage --user 2000:2000 --env HOME=/home/sage --env USER=sage --env LOGNAME=sage "
        "t-lab.head timeout --signal=KILL 5.000 id -un",
        "pause t-lab.head",
        f"update --pids-limit {TOPOLOGY.processes} t-lab.head",
    ]


@pytest.mark.slow
def test_a_pulled_cable_is_kept_while_the_machine_is_off(programs: Path, tmp_path: Path) -> None:
    docker = replay(programs, "docker", [{"words": ["--host", HERE, "container", "inspect"], "says": "exited 0\n"}])
    lab = made(tmp_path)
    (tmp_path / "layers" / "head").mkdir(parents=True)
    head = lab.node("head")
    head.power_off()  # off already: nothing to kill
    head.unplug()
    assert (head.health().state, head.health().plugged) == ("stopped", False)
    head.plug()
    assert head.health().plugged
    with pytest.raises(NodeStateError, match="cannot freeze it: the node is stopped, not running"):
        head.freeze()
    assert all("inspect" in line for line in docker.words)


@pytest.mark.parametrize("temporary", ["tmp", "var/tmp"])
def test_temporary_directory_stays_writable_with_an_environment_below_it(tmp_path, temporary, monkeypatch):
    monkeypatch.setattr(base_layer, "_populate_etc_directory", lambda _: None)  # only root can copy this machine's /etc
    environment = Path("/", temporary, "team", "venv")
    base_layer.populate_image_root(tmp_path, [environment])
    base_layer._create_mount_point(tmp_path, environment)
    assert (tmp_path / temporary).stat().st_mode & 0o7777 == 0o1777
    assert (tmp_path / temporary / "team").stat().st_mode & 0o7777 == 0o755


def test_a_slow_node_has_longer_to_send_its_ssh_banner(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    replay(programs, "docker", [{"words": ["--host", HERE, "container", "inspect"], "says": "exited 0\n"}])
    head = made(tmp_path).node("head")
    (tmp_path / "layers" / "head").mkdir(parents=True)
    monkeypatch.setattr(sshd, "is_reachable", lambda _inside, _node, timeout=2.0: timeout >= 5)
    assert not head.health().ssh
    (tmp_path / "slowdown").write_text("3.0\n")
    assert head.health().ssh


@pytest.mark.parametrize("cpus", [1, 2])
def test_containers_on_a_single_cpu_slow_each_other_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cpus: int
) -> None:
    provider = made(tmp_path).node("head").provider
    monkeypatch.setattr(os, "cpu_count", lambda: cpus)
    imported = Completed((), 0, "slowdown 2.0\n", "")
    measured = slowdown.measure_slowdown(tmp_path, "head", lambda *_: imported, provider.estimate_cpu_contention())
    assert measured == (2.0 * len(provider.machines) if cpus == 1 else 2.0)
