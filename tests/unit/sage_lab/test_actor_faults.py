"""A fault on one actor chooses its processes, and spares tasks and Ray's own actors."""

import subprocess
from contextlib import ExitStack

import psutil
import pytest

from sage_lab.faults.on_node import ownership, processes
from sage_lab.faults.on_node.actor_faults import ActorSignalEffect
from sage_lab.faults.on_node.effect import CannotApplyFaultError

WORKERS = [
    ("store", ":task_name:store"),
    ("ProxyActor", ":actor_name:ProxyActor"),
    ("Store.read", ":actor_name:Store"),
    ("Store", ":actor_name:Store"),
    ("ServeReplica:shop:My_Model.handle_request", ""),
]


@pytest.fixture
def pids(tmp_path, monkeypatch):
    """Processes that look like `WORKERS`. The replica has a child and a grandchild."""
    with ExitStack() as stack:
        started = []
        for number, (title, mark) in enumerate(WORKERS):
            (log := tmp_path / f"worker-{number}.out").write_text(f":job_id:01\n{mark}\n")
            argv = [f"ray::{title}", "-c", "echo; read x" if mark else "( (echo; read x); : ); :"]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": stack.enter_context(log.open("a"))}
            process = stack.enter_context(subprocess.Popen(argv, executable="/bin/sh", **pipes))
            process.stdout.readline()
            started.append(process.pid)
        monkeypatch.setattr(
            ownership, "find_by_role", lambda _: [[pid, processes.read_start_time(pid)] for pid in started]
        )
        yield started


def choose(actor, children=False):
    return {pid for pid, _ in ActorSignalEffect("f", {"actor": actor, "children": children}).prepare()["processes"]}


@pytest.mark.parametrize(
    ("actor", "index"), [("", 2), ("store", 2), ("my model", 4), ("shop:My_Model", 4), ("ProxyActor", 1)]
)
def test_one_actor_is_chosen(pids, actor, index):
    assert choose(actor) == {pids[index]}


def test_all_descendants_are_chosen_without_their_replica(pids):
    child, grandchild = psutil.Process(pids[-1]).children(recursive=True)
    assert choose("", children=True) == {child.pid, grandchild.pid}


@pytest.mark.usefixtures("pids")
@pytest.mark.parametrize(("actor", "children", "problem"), [("Stor", False, "runs"), ("Store", True, "has a child")])
def test_a_miss_lists_the_actors(actor, children, problem):
    with pytest.raises(CannotApplyFaultError, match=f"no actor '{actor}' {problem}.*My_Model, Store"):
        choose(actor, children)
