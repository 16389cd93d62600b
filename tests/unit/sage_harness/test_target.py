"""Words for the nodes that a fault strikes."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from sage_cluster import ConfigManager
from sage_harness.membership import ClusterMembership
from sage_harness.ray_processes import list_tasks_and_actors
from sage_harness.vocabulary.target import Target
from sage_lab import Completed, LabNode
from sage_results.recording.verdict import InconclusiveError

NODES = [
    LabNode("head", "head", "c", "h"),
    *(LabNode(f"worker-{n}", "worker", "c", "h") for n in (1, 2, 3)),
    LabNode("new-worker", "spare", "c", "h"),
]


@pytest.mark.parametrize(
    ("words", "names"),
    [
        ("the head", ["head"]),
        ("One  Worker", ["worker-3"]),
        ("two workers", ["worker-1", "worker-2"]),
        ("all workers", ["worker-1", "worker-2", "worker-3"]),
        ("every node", ["head", "worker-1", "worker-2", "worker-3"]),
        ("worker-2", ["worker-2"]),
        ("new-worker", ["new-worker"]),
    ],
)
def test_words_name_nodes(words: str, names: list[str]) -> None:
    assert Target.parse(words).nodes(NODES) == names


@pytest.mark.parametrize(
    ("words", "nearest"),
    [("one wroker", "one worker"), ("worker-0", "worker-1"), ("heda", "head"), ("al workers", "all")],
)
def test_a_wrong_word_is_answered_with_the_nearest(words: str, nearest: str) -> None:
    with pytest.raises(ValueError, match=f"unknown target '{words}'; did you mean '{nearest}"):
        Target.parse(words)


@dataclass(frozen=True)
class BusyNode(LabNode):
    """Runs these processes."""

    processes: tuple[str, ...] = ()
    own_ray_directories = None

    def run(self, argv: list[str]) -> Completed:
        assert argv[0] == "ps"
        return Completed(tuple(argv), 0, "\n".join(f"{pid:5} {line}" for pid, line in enumerate(self.processes)), "")


def test_the_tasks_of_a_neighbour_are_no_work(monkeypatch):
    monkeypatch.setattr("sage_harness.ray_processes.find_own_pids", lambda _: {1})
    assert list_tasks_and_actors(BusyNode("head", "head", "c", "h", processes=("ray::theirs", "ray::ours"))) == ["ours"]


def test_the_busiest_worker_is_the_one_on_which_ray_executes_most() -> None:
    busy = [
        BusyNode("head", "head", "c", "h", processes=("ray::a", "ray::b", "ray::c")),
        BusyNode("worker-1", "worker", "c", "h", processes=("ray::IDLE", "ray::IDLE_SpillWorker", "raylet")),
        BusyNode("worker-2", "worker", "c", "h", processes=("ray::square", "raylet")),
        BusyNode("worker-3", "worker", "c", "h", processes=("raylet",)),
    ]
    assert Target.parse("the busiest worker").nodes(busy) == ["worker-2"]


def test_the_node_of_an_actor_is_where_its_class_runs() -> None:
    nodes = [
        BusyNode("head", "head", "c", "h", processes=("ray::square", "gcs_server")),
        BusyNode("worker-1", "worker", "c", "h", processes=("ray::Counter.add", "ray::IDLE")),
    ]
    assert Target.parse("the node of actor Counter").nodes(nodes) == ["worker-1"]
    with pytest.raises(AssertionError, match="no actor 'service' was on any node, should be on one; there were: "):
        Target.parse("The Node Of Actor Service").nodes(nodes)


RAYLET = '/ray/raylet --static_resource_list=CPU,1,GPU,{gpus} --labels={{"zone": "{zone}"}} --x=y'
SERVING = [
    BusyNode("head", "head", "c", "h", processes=("ray::ServeReplica:shop:Cart", RAYLET.format(gpus=0, zone="west"))),
    BusyNode("worker-1", "worker", "c", "h", processes=("ray::ProxyActor", RAYLET.format(gpus=0, zone="East"))),
    BusyNode(
        "worker-2", "worker", "c", "h", processes=("ray::ServeReplica:shop:Prices", RAYLET.format(gpus=1, zone="b"))
    ),
]


@pytest.mark.parametrize(
    ("words", "names"),
    [
        ("a node with a replica", ["worker-2"]),
        ("a node with a replica of Cart", ["head"]),
        ("the busiest worker", ["worker-2"]),
        ("a node with a GPU", ["worker-2"]),
        ("A Node With Label zone = East", ["worker-1"]),
        ("a node with label zone=b+the head", ["worker-2", "head"]),
    ],
)
def test_nodes_are_found_by_replica_label_and_gpu(words, names):
    assert Target.parse(words).nodes(SERVING) == names


def test_an_absent_label_is_answered_with_those_that_there_are():
    with pytest.raises(AssertionError, match=r"no label 'zone=east' was on any node.*zone=East"):
        Target.parse("a node with label zone=east").nodes(SERVING)


def test_rays_own_agents_and_helper_actors_are_no_work():
    helpers = ("ray::DashboardAgent", "ray::RuntimeEnvAgent", "ray::PreemptionWatcher", "ray::_StatsActor.update")
    helpers += ("ray::ShuffleFileServer", "ray::PushSplitCoordinator.start_epoch", "ray::NodeMonitor")
    node = BusyNode("worker-1", "worker", "c", "h", processes=(*helpers, "ray::ProxyActorOfMine"))
    assert list_tasks_and_actors(node) == ["ProxyActorOfMine"]


@pytest.mark.parametrize(
    ("words", "workers"), [("one worker", 0), ("all workers", 0), ("the busiest worker", 0), ("two workers", 1)]
)
def test_a_target_does_not_match_too_few_workers(words, workers):
    with pytest.raises(InconclusiveError, match=f"too few workers for '{words}'; add 1"):
        Target.parse(words).nodes([*NODES[: workers + 1], NODES[-1]])


@pytest.fixture
def config(tmp_path):
    """The configuration of a run that uses two of the lab's three workers."""
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\nssh: {workers: [{host: worker-1}, {host: worker-2}]}\n")
    return ConfigManager(path)


def find(words, membership, nodes=NODES):
    return Target.parse(words).nodes(membership.assign_roles(nodes))


def test_a_surplus_worker_is_no_target(config):
    membership = ClusterMembership(config, ["worker-3"])
    assert find("one worker", membership) == ["worker-2"]
    assert find("every node", membership) == ["head", "worker-1", "worker-2"]
    with pytest.raises(InconclusiveError, match="this run has no node worker-3"):
        find("worker-3", membership)
    config.add_worker_ssh_host("worker-3", 22)
    assert find("worker-3", membership) == find("one worker", membership) == ["worker-3"]


def test_descriptions_follow_added_and_removed_workers(config):
    membership = ClusterMembership(config, ["worker-3"])
    config.remove_worker_ssh_host("worker-1", 22)
    with pytest.raises(InconclusiveError, match="too few workers"):
        find("two workers", membership)
    config.add_worker_ssh_host("new-worker", 22)
    assert find("two workers", membership) == find("all workers", membership) == ["worker-2", "new-worker"]
    assert find("worker-1", membership) == ["worker-1"]


def test_a_search_passes_over_a_machine_outside_the_cluster(config):
    config.remove_worker_ssh_host("worker-2", 22)
    membership = ClusterMembership(config)
    assert find("a node with a replica", membership, SERVING) == ["head"]
    assert find("the busiest worker", membership, SERVING) == ["worker-1"]


def test_the_head_is_the_configured_one(config):
    membership = ClusterMembership(config)
    config.set("head.host", "new-worker")
    assert find("every node", membership) == ["new-worker", "worker-1", "worker-2"]
    config.set("head.host", "elsewhere")
    with pytest.raises(InconclusiveError, match="is no node of the lab"):
        find("the head", membership)


def test_a_damaged_configuration_changes_no_member(config):
    membership = ClusterMembership(config)
    config.path.write_text("head: [")
    assert find("one worker", membership) == ["worker-2"]
