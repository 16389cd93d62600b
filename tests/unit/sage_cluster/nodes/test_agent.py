"""The program that goes to a node, really run; and what becomes of a node's answer."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.config.workers import parse_workers
from sage_cluster.errors import NodeError, RayStartError
from sage_cluster.nodes.agent import RayNodes, StartRequest
from sage_cluster.nodes.answers import find_answer
from sage_cluster.nodes.program import ANSWER_PREFIX, build_command_line, encode_request
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_node, get_worker_nodes
from sage_cluster.on_node import protocol
from sage_cluster.on_node.declared_work.serve_applications import list_applications, pin_applications
from sage_cluster.on_node.declared_work.serve_drain import announce_drain
from sage_cluster.on_node.declared_work.work_packages import store_package_chunk
from sage_cluster.on_node.deploy.deploy import deploy, rollback
from sage_cluster.on_node.deploy.export import export
from sage_cluster.on_node.deploy.inventory import inventory
from sage_cluster.on_node.deploy.pins import link_pinned_release
from sage_cluster.on_node.deploy.retired_code import delete_retired_code
from sage_cluster.on_node.log_files import logs
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.ray_api import ray_view
from sage_cluster.on_node.ray_api.hosted_work import list_hosted_work
from sage_cluster.on_node.session import stop as on_stop
from sage_cluster.on_node.session.authentication import client_environ
from sage_cluster.on_node.session.shell_environ import export_environ
from sage_cluster.on_node.starting import start as on_start
from sage_cluster.on_node.watching import probe as on_probe
from sage_cluster.on_node.watching.watch import watch
from sage_cluster.ssh.connection import CommandResult, Target
from sage_cluster.ssh.pool import SshPool
from sage_cluster.state.auth_token import read_token
from tests.support.local_pool import LocalPool, get_request
from tests.support.sessions import OTHER_SESSION, SESSION, make_session

COMMANDS = [
    on_start.start,
    on_start.plan_start,
    on_start.start_head,
    on_stop.stop,
    on_stop.plan_stop,
    on_stop.kill_raylet,
    on_probe.probe,
    ray_view.ray_view,
    ray_view.dashboard,
    ray_view.drain,
    ray_view.await_raylet_end,
    logs.read_log,
    client_environ,
    export_environ,
    store_package_chunk,
    watch,
    deploy,
    rollback,
    export,
    inventory,
    link_pinned_release,
    delete_retired_code,
    list_applications,
    list_hosted_work,
    announce_drain,
    pin_applications,
]


def node_at(temp_dir: Path | str) -> RayNode:
    """A worker of that name, whose Python is this one."""
    config = Config.model_validate({"head": {"host": "head", "head_port": 1}})
    node = get_worker_node(config, parse_workers("worker-1:22")[0])
    return replace(node, spec={**node.spec, "pythons": [sys.executable], "temp_dir": str(temp_dir)})


NODE = node_at("/none")


def nodes_over(pool: LocalPool) -> RayNodes:
    return RayNodes(
        cast("SshPool", pool),
        SimpleNamespace(
            get_start_request_version=lambda _: [], get_stop_request_version=lambda _: [], is_repairing=False
        ),
    )


def answering(value: object) -> LocalPool:
    return LocalPool(f"motd of the node{ANSWER_PREFIX}{json.dumps(value)}\nbye\n")


def run_program(command: Callable[..., Any], spec: dict[str, Any]) -> subprocess.CompletedProcess[str]:
    """As on a node: no site packages, no environment, nothing of this project importable."""
    return subprocess.run(
        build_command_line([sys.executable], command, spec, "00ff"),
        input=encode_request(command, spec),
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
        cwd="/",
        env={},
    )


def test_the_program_gives_the_same_answer_as_the_function(tmp_path: Path) -> None:
    make_session(tmp_path / "ray", SESSION, "läuft 'so' {weiter}\n")
    spec = {"temp_dir": f"{tmp_path}/ray", "log_dir": f"{tmp_path}/saved", "log": "raylet.out", "lines": 5}
    done = run_program(logs.read_log, spec)
    assert done.stderr == ""
    assert json.loads(find_answer(done.stdout, "00ff")) == handle_request(logs.read_log, spec)


def test_after_a_restart_the_log_of_the_new_session_is_followed(tmp_path: Path) -> None:
    make_session(tmp_path, SESSION, "old\n")
    followed: list[Path] = []

    class Pool(LocalPool):
        def run(self, target: Target, argv: Sequence[str], **options: Any) -> CommandResult:
            if argv[0] != "tail":
                return super().run(target, argv, **options)
            followed.append(Path(argv[-1]))
            return CommandResult(0, "", "", 0.1)

    nodes_over(Pool()).follow_log(node_at(tmp_path), "raylet.out", lambda _: None, 5, 1, "")
    make_session(tmp_path, OTHER_SESSION, "new\n")
    (tmp_path / "session_latest").symlink_to(OTHER_SESSION)
    assert [log.read_text() for log in followed] == ["new\n"]


def test_what_is_written_before_a_log_is_followed_is_not_lost_and_no_line_is_cut(tmp_path: Path) -> None:
    make_session(tmp_path, SESSION, "one\ntw")
    (tmp_path / "session_latest").symlink_to(SESSION)

    class Pool(LocalPool):
        def run(self, target: Target, argv: Sequence[str], **options: Any) -> CommandResult:
            if argv[0] == "tail":
                with (tmp_path / SESSION / "logs/raylet.out").open("a") as file:
                    file.write("o\nthree\n")
                argv = [word for word in argv if word != "-F"]
            done = super().run(target, argv, **options)
            if on_output := options.get("on_output"):
                on_output(done.stdout)
            return done

    seen: list[str] = []
    nodes_over(Pool()).follow_log(node_at(tmp_path), "raylet.out", seen.append, 5, 1, "")
    assert seen == ["tw", "o\nthree\n"]


def test_a_terminal_obeys_neither_a_followed_log_nor_an_error(tmp_path: Path) -> None:
    make_session(tmp_path, SESSION, "")

    class Pool(LocalPool):
        def run(self, target: Target, argv: Sequence[str], **options: Any) -> CommandResult:
            if on_output := options.get("on_output"):
                on_output("\x1b[2Jnew\n")
                return CommandResult(0, "", "", 0.1)
            return super().run(target, argv, **options)

    seen: list[str] = []
    nodes_over(Pool()).follow_log(node_at(tmp_path), "raylet.out", seen.append, 5, 1, "")
    assert seen == ["\\x1b[2Jnew\n"]
    with pytest.raises(NodeError, match=r"no answer: \\x1b\[2Jbad"):
        nodes_over(LocalPool("", 1, "\x1b[2Jbad")).probe(NODE)


@pytest.mark.parametrize("work", [RayNodes.open_watch_stream, RayNodes.probe, RayNodes.plan_stop])
def test_settings_reach_a_node_on_standard_input_only(work: Callable[..., object]) -> None:
    pool = LocalPool()
    if work is RayNodes.open_watch_stream:
        pool.canned, pool.start_stream = (0, "", ""), lambda argv, _: pool.open_stream(None, argv, 0)
    settings = {"env": {"TOKEN": "hidden"}, "setup_commands": ["export A=hidden"], "ray_args": ["--a=hidden"]}
    work(nodes_over(pool), replace(NODE, spec={**NODE.spec, **settings}))
    assert pool.calls
    for call in pool.calls:
        assert "hidden" not in shlex.join(call["argv"])
        sent = get_request(call)["argument"]
        assert (sent["setup_commands"], sent["env"]) == (["export A=hidden"], {})


def test_the_program_knows_every_command(tmp_path: Path) -> None:
    """Each module reaches the node: a spec without its keys is the first thing that is missed there."""
    for command in COMMANDS:
        done = run_program(command, {})
        assert done.returncode == 1
        assert "KeyError" in done.stderr.splitlines()[-1], f"{command}: {done.stderr}"


def test_the_program_stops_and_probes_like_the_functions(tmp_path: Path) -> None:
    make_session(tmp_path, SESSION)
    spec = {"name": "w", "temp_dir": str(tmp_path), "grace": 1, "keep_logs": 1, "log_dir": "", "versions": False}
    spec["sage_home"] = str(tmp_path)
    assert json.loads(find_answer(run_program(on_stop.stop, spec).stdout, "00ff"))["sessions_removed"] == [SESSION]
    probed = json.loads(find_answer(run_program(on_probe.probe, spec).stdout, "00ff"))
    assert set(probed) == set(handle_request(on_probe.probe, spec))


@pytest.mark.parametrize(
    ("command", "spec", "kind", "words"),
    [
        (logs.read_log, {"log": "x", "lines": 1}, "LogNotFoundError", "no session"),
        (
            on_start.start,
            {
                "role": "head",
                "ray_command": "/none/ray",
                "python_path": "",
                "conda_env": "",
                "setup_commands": [],
                "token_authentication": False,
                "answer_timeout": 1.0,
            },
            "EnvironmentNotFoundError",
            "/none/ray",
        ),
        (
            ray_view.drain,
            {
                "timeout": 1,
                "ray_command": "",
                "python_path": "/none/python",
                "conda_env": "",
                "setup_commands": [],
                "address": "127.0.0.1",
                "head_port": 1,
                "node_id": "0a",
                "temp_dir": "/none/ray",
                "answer_timeout": 1.0,
            },
            "EnvironmentNotFoundError",
            "/none/python",
        ),
    ],
)
def test_a_foreseen_problem_is_an_answer(
    tmp_path: Path, command: Callable[..., Any], spec: dict[str, Any], kind: str, words: str
) -> None:
    given = {"name": "w", "temp_dir": str(tmp_path), "log_dir": str(tmp_path), "node_id": "a", **spec}
    sent = json.loads(json.dumps(handle_request(command, given)))
    assert sent["kind"] == kind
    assert words in sent["problem"]


def test_a_real_answer_comes_through(tmp_path: Path) -> None:
    pool = LocalPool()
    node = node_at(tmp_path)
    assert nodes_over(pool).probe(node)["health"] == "none"
    assert nodes_over(pool).kill_raylet(node) is None
    assert nodes_over(pool).wait_for_raylet_exit(node, 1.0) is True


@pytest.mark.parametrize(
    ("kind", "error"),
    [
        ("RayStartFailedError", RayStartError),
        ("StartError", NodeError),
        ("EnvironmentNotFoundError", NodeError),
        ("RayDoesNotAnswerError", NodeError),
    ],
)
def test_a_nodes_problem_becomes_an_error_that_names_the_node(kind: str, error: type[NodeError]) -> None:
    pool = answering({"kind": kind, "problem": "port 6379 is taken"})
    with pytest.raises(NodeError, match="worker-1: port 6379 is taken") as caught:
        nodes_over(pool).probe(NODE)
    assert type(caught.value) is error


def test_without_an_answer_the_status_and_the_error_output_are_reported() -> None:
    pool = LocalPool("", 127, "sh: 1: python9: not found\n")
    with pytest.raises(NodeError) as caught:
        nodes_over(pool).probe(NODE)
    assert "worker-1: 'probe' ended with status 127 and no answer: sh: 1: python9: not found" in str(caught.value)
    assert "login script" in caught.value.fix


def test_a_crash_of_the_program_is_reported_with_its_traceback() -> None:
    with pytest.raises(NodeError, match="AttributeError: "):
        nodes_over(LocalPool()).read_log(replace(NODE, spec={**NODE.spec, "temp_dir": cast(str, 3)}), "raylet.out", 3)


def test_a_process_that_survives_a_stop_is_an_error() -> None:
    gone = {"was_running": True, "stopped": [1], "forced": [], "remaining": [], "sessions_removed": []}
    gone["logs_waiting"] = []
    assert nodes_over(answering(gone)).stop(NODE, grace_seconds=1.0) == gone
    with pytest.raises(NodeError, match=r"worker-1: processes \[42\] survived even SIGKILL"):
        nodes_over(answering({**gone, "remaining": [42]})).stop(NODE, grace_seconds=1.0)


def test_a_start_sends_the_node_where_ssh_reached_it_and_waits_longer_than_the_node() -> None:
    raylet = {"node_id": "abc", "session": "s", "address": "10.9.8.7", "gcs_address": "10.0.0.1:6379", "ports": [7]}
    pool = answering({**raylet, "already_running": False, "cleared": [], "raylet_pid": 1, "command": []})
    nodes_over(pool).start(NODE, StartRequest(session="s"), timeout=30.0)
    sent = get_request(pool.calls[0])["argument"]
    assert (sent["session"], sent["timeout"], sent["ssh_address"]) == ("s", 30.0, "10.9.8.7")
    assert "sage=start" in pool.calls[0]["argv"]
    assert get_request(pool.calls[0])["timeout"] > 30.0


def test_ray_is_queried_at_the_heads_gcs() -> None:
    row = {"node_id": "a", "node_ip": "10.0.0.2", "node_name": "w", "state": "ALIVE", "state_message": ""}
    view = {"nodes": [row], "blocked": {}}
    pool = answering(view)
    joined: protocol.RayletEndpoint = {"node_id": "a", "address": "10.0.0.2", "ports": [7], "worker_port": 10002}
    assert nodes_over(pool).fetch_node_table(NODE, address="10.0.0.1", new_raylets=[joined], timeout=3) == view
    sent = get_request(pool.calls[0])["argument"]
    assert (sent["address"], sent["head_port"], sent["await_alive"], sent["timeout"]) == ("10.0.0.1", 1, ["a"], 3)
    assert sent["reach"] == [joined]


def test_however_many_joined_all_are_reached() -> None:
    pool = answering({"nodes": [], "blocked": {"a": "no route"}})
    joined: list[protocol.RayletEndpoint] = [
        {"node_id": f"{number:056x}", "address": "192.168.1.100", "ports": [40001, 40002, 40003], "worker_port": 10002}
        for number in range(1000)
    ]
    view = nodes_over(pool).fetch_node_table(NODE, address="10.0.0.1", new_raylets=joined, timeout=3)
    assert view == {"nodes": [], "blocked": {"a": "no route"}}
    assert [one for call in pool.calls for one in get_request(call)["argument"]["reach"]] == joined


CONFIG: dict[str, Any] = {
    "head": {"host": "h", "ssh_port": 2200, "ray_command": "/opt/env/bin/ray", "temp_dir": "/tmp/h", "num_cpus": 1},
    "worker": {"temp_dir": "/tmp/w", "ray_args": ["-v"]},
    "remote": {"python_path": "/opt/py/bin/python", "conda_env": "sage"},
    "workers_ssh_hosts": "a:22,b:22,b:2222",
}


def test_nodes_are_made_from_the_configuration() -> None:
    config = Config.model_validate(CONFIG)
    head = get_head_node(config)
    assert (head.name, head.role, head.target) == ("h", "head", Target("h", 2200))
    assert (head.spec["pythons"], head.spec["ray_command"]) == (["/opt/env/bin/python3", "python3"], "/opt/env/bin/ray")
    assert (head.spec["temp_dir"], head.spec["num_cpus"], head.spec["conda_env"]) == ("/tmp/h", 1, "")
    workers = get_worker_nodes(config)
    assert [w.name for w in workers] == ["a", "b", "b:2222"]
    assert workers[2].target == Target("b", 2222, node="b:2222")
    first = workers[0].spec
    assert (first["pythons"][0], first["ray_command"], first["conda_env"]) == ("/opt/py/bin/python", "", "sage")
    assert (first["temp_dir"], first["ray_args"], first["num_cpus"]) == ("/tmp/w", ["-v"], None)
    json.dumps([head.spec, first])


@pytest.mark.parametrize(
    ("added", "names"),
    [("b:2223", ["b:2223"]), ("b:2222", ["b:2222"]), ("b", ["b"]), ("c:2222", ["c"]), ("c:22,c:2222", ["c", "c:2222"])],
)
def test_a_worker_that_is_added_takes_nobody_s_name(added: str, names: list[str]) -> None:
    config = Config.model_validate(CONFIG)
    workers = parse_workers(added)
    assert [get_worker_node(config, worker, other_new_workers=workers).name for worker in workers] == names


def test_without_any_path_the_nodes_own_python_is_used() -> None:
    config = Config.model_validate({"head": {"ray_command": "ray"}, "workers_ssh_hosts": "a"})
    assert get_head_node(config).spec["pythons"][0] == "python3"
    assert get_worker_node(config, config.workers[0]).spec["pythons"][0] == "python3"


def test_all_nodes_get_the_token_by_standard_input_alone(tmp_path: Path) -> None:
    """A command line can be read by every user of the node, and its result stands in the journal."""
    path = tmp_path / "token"
    config = Config.model_validate(
        {"cluster": {"auth_token_path": str(path)}, "head": {"host": "h"}, "workers_ssh_hosts": "w"}
    )
    head, worker = (
        replace(node, spec={**node.spec, "pythons": [sys.executable], "ray_command": "/none/ray"})
        for node in (get_head_node(config), *get_worker_nodes(config))
    )
    pool = LocalPool()
    for begin in (
        lambda: nodes_over(pool).start_head(head, StartRequest(), 5),
        lambda: nodes_over(pool).start(worker, StartRequest(), timeout=5),
    ):
        with pytest.raises(NodeError, match="/none/ray") as caught:  # so it had read the token by then
            begin()
        assert read_token(path) not in str(caught.value)
    assert len(pool.calls) == 2
    assert read_token(path) not in str([call["argv"] for call in pool.calls])
    assert str(path) not in str(pool.calls)


def test_a_node_that_cannot_fork_is_advised_about_its_limit():
    with pytest.raises(NodeError, match="ulimit -u"):
        nodes_over(LocalPool("", 125, "fork: Resource temporarily unavailable")).probe(NODE)


def test_a_followed_log_is_filtered_by_whole_lines(tmp_path: Path) -> None:
    make_session(tmp_path, SESSION, "INFO zero\nERROR o")

    class Pool(LocalPool):
        def run(self, target: Target, argv: Sequence[str], **options: Any) -> CommandResult:
            if on_output := options.get("on_output"):
                for chunk in ("ne\nINFO two\nER", "ROR three\n", "INFO four\n", "ERROR five"):
                    on_output(chunk)
                return CommandResult(0, "", "", 0.1)
            return super().run(target, argv, **options)

    seen: list[str] = []
    nodes_over(Pool()).follow_log(node_at(tmp_path), "raylet.out", seen.append, 5, 9, "ERROR")
    assert seen == ["ERROR one\n", "ERROR three\n", "ERROR five"]


def test_retired_code_is_deleted_by_a_program_that_is_sent(tmp_path: Path) -> None:
    (retired := tmp_path / "environments/.retired-a").mkdir(parents=True)
    spec = {**NODE.spec, "sage_home": str(tmp_path)}
    answer = nodes_over(LocalPool()).call(NODE, delete_retired_code, spec, 30)
    assert (answer, retired.exists()) == ({"changed": True}, False)
