"""Words that look at nodes: a tool that fails is the lab's trouble, never a finding on the cluster."""

from __future__ import annotations

import json
import re
import subprocess
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import MagicMock

import pytest
from robot.api import SkipExecution

from sage_cli.node_call.kept import KeptPrograms
from sage_cluster import ConfigManager
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.on_node.starting.start import build_ray_start_argv
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_harness.blame import classify_error
from sage_harness.context import Context
from sage_harness.not_checked import Omissions
from sage_lab import Topology, files
from sage_lab.faults.agent import RESULT_LINE_PREFIX
from sage_lab.faults.errors import NodeRefusedError
from sage_lab.machine import commands
from sage_lab.model import Completed, list_topology_nodes
from sage_results.recording.verdict import InfraError
from SageLibrary.keywords.faults import KILL_USER_PROCESSES_SCRIPT
from SageLibrary.keywords.nodes import NodeKeywords, build_ray_start_command


class OneAnswer:
    """A lab whose nodes answer every command alike, on a context whose results lie in one directory."""

    def __init__(self, results: Path, ended: Completed) -> None:
        self.lab = self
        self.ray_version = "2.61.0"
        self.get_results_directory = lambda: results
        self.run = lambda *_, **__: ended
        provider = SimpleNamespace(programs=KeptPrograms(), scale_timeout=float)
        machine = {"python": "python3", "run": self.run, "own_ray_directories": None, "provider": provider}
        machine["start_connected"] = lambda _: commands.start_connected(["true"])
        self.node = lambda name: SimpleNamespace(name=name, role=name, **machine)
        self.cluster = SimpleNamespace(config={"head.temp_dir": "/tmp/of the head"})
        self.ray_directory = partial(Context.ray_directory, cast("Context", self))


def words(tmp_path: Path, status: int, stdout: str = "", stderr: str = "") -> NodeKeywords:
    return NodeKeywords(cast("Context", OneAnswer(tmp_path, Completed(("ps",), status, stdout, stderr))))


def processes(*found: list[object]) -> str:
    return f"{RESULT_LINE_PREFIX}{json.dumps({'processes': found})}"


def test_processes_that_cannot_be_read_are_no_clean_node(tmp_path: Path) -> None:
    with pytest.raises(NodeRefusedError, match="ended with status 126 and no answer: no python") as caught:
        words(tmp_path, 126, stderr="no python\n").node_should_run_only_these_ray_processes("head")
    assert isinstance(classify_error(caught.value), InfraError)


def test_every_process_of_the_cluster_is_reported(tmp_path: Path) -> None:
    words(tmp_path, 0, processes()).node_should_run_only_these_ray_processes("head")
    words(tmp_path, 0, processes([7, "raylet"])).node_should_run_only_these_ray_processes("head", "raylet")
    with pytest.raises(AssertionError, match=re.escape("Ray's processes on head were 9, sh, should be none")):
        words(tmp_path, 0, processes([9, "sh"])).node_should_have_stale_session_files("head")


def test_the_kill_of_everything_spares_who_does_it(tmp_path: Path) -> None:
    """A stand-in for ``ps`` shows three processes; what would be killed is written down."""
    tree = tmp_path / "bin"
    tree.mkdir()
    ps = tree / "ps"
    parents = 'case "$*" in *ppid*) test "$4" = 7 && echo 1 || echo 7 ;;'
    ps.write_text(f'#!/bin/sh\n{parents} *) echo " 7"; echo 8; echo $PPID ;; esac\n')
    ps.chmod(0o755)
    script = f'kill() {{ echo "$2 $3"; }}\n{KILL_USER_PROCESSES_SCRIPT}'
    done = subprocess.run(
        ["sh", "-c", script], env={"PATH": f"{tree}:/usr/bin:/bin"}, capture_output=True, text=True, check=True
    ).stdout.splitlines()
    killed = {line for line in done if line.split()[1] in {"7", "8"}}
    assert killed == {"STOP 8", "KILL 8"}


def test_a_node_is_looked_at_where_its_configuration_has_rays_files(tmp_path: Path) -> None:
    lab, asked = OneAnswer(tmp_path, Completed((), 0, processes(), "")), []
    answer = lab.run

    def run(node: str, argv: list[str], **how: Any) -> Completed:
        asked.append(argv[-1])
        return answer(node, argv, **how)

    lab.run = run
    NodeKeywords(cast("Context", lab)).node_should_have_stale_session_files("head")
    assert " '/tmp/of the head' " in asked[0]


@pytest.mark.parametrize(("ray_version", "directory"), [("2.54.1", "/of/head"), ("2.55.0", "/own/worker-1")])
def test_a_worker_is_observed_where_its_release_of_ray_keeps_its_files(tmp_path, ray_version, directory):
    lab = OneAnswer(tmp_path, Completed((), 0, "", ""))
    lab.ray_version = ray_version
    lab.cluster.config = {"head.host": "head", "head.temp_dir": "/of/{name}", "worker.temp_dir": "/own/{name}"}
    assert lab.ray_directory("worker-1") == directory


def test_ray_started_by_hand_is_started_as_the_managers_start_it(tmp_path: Path) -> None:
    """The keyword does not use the managers' command, to be independent of it; but its time is compared with theirs."""
    path = tmp_path / "config.yaml"
    text = files.render_sage_config(list_topology_nodes(Topology.of(workers=1)), Path("/k"), Path("/kh"))
    path.write_text(text.replace("host: head", "host: 127.0.0.1"))
    config = ConfigManager(path)
    (node,) = get_worker_nodes(config.load())
    plain = RayEnvironment(node.spec["ray_command"], node.spec["pythons"][0], (), {})
    theirs = build_ray_start_argv(node.spec, plain, "198.18.1.11")
    assert sorted(build_ray_start_command(config, "worker-1", "127.0.0.1", "198.18.1.11")) == sorted(theirs)


def test_what_managers_cannot_be_told_is_not_asked_of_them(tmp_path: Path) -> None:
    lab = OneAnswer(tmp_path, Completed((), 0, "7 raylet with the list node:head,1.0,CPU,2,memory,9", ""))
    values = {"head.host": "head", "head.num_cpus": 1, "head.ray_args": []}
    # Of other managers only those calls are used that docs/commands.md names.
    lab.cluster = SimpleNamespace(config=SimpleNamespace(get=values.get, get_workers_ssh_hosts=list))
    ignored: list[str] = []
    context = cast("Context", lab)
    context.is_config_key_ignored = ignored.__contains__  # type: ignore[method-assign]
    with pytest.raises(AssertionError, match="CPU of Ray on head was 2, should be 1"):
        NodeKeywords(context).every_node_should_be_as_configured()
    ignored.append("head.num_cpus")
    context.omissions = Omissions()
    NodeKeywords(context).every_node_should_be_as_configured()
    assert ["head.num_cpus" in str(error) for error in context.omissions.pop()] == [True]


@pytest.mark.parametrize(
    ("slowdown", "log", "error"),
    [
        (9, "Timed out waiting for file", SkipExecution),
        (1, "Timed out waiting for file", AssertionError),
        (9, "", AssertionError),
    ],
)
def test_a_manual_start_is_skipped_only_if_slow_agents_ended_it(slowdown, log, error):
    keywords = MagicMock()
    keywords.context.lab.slowdown, keywords.context.lab.run.return_value.stdout = slowdown, log
    with pytest.raises(error, match="'ray start'"):
        NodeKeywords.start_ray_manually(keywords, "worker-1")
