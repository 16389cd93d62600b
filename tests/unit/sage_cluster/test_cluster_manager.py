"""The cluster as a whole: which nodes are started, stopped and drained, in what order, and what a failure ends."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from sage_cluster import ClusterManager, ConfigManager, OperationResult
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.membership import Membership
from sage_cluster.errors import ConfigError, ConnectTimeoutError, NodeError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.spec import RayNode
from sage_cluster.ssh.connection import CommandResult
from sage_cluster.ssh.pool import SshPool
from sage_cluster.ssh.proof import BEGIN_MARKER
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.repair import Repairer, RepairOutcome
from tests.support.played_nodes import Nodes, play_nodes
from tests.support.waiting import wait_for


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    return play_nodes(monkeypatch)


@pytest.fixture
def path(tmp_path: Path) -> Path:
    path = tmp_path / "config.yaml"
    path.write_text(
        "head: {host: head}\nworkers_ssh_hosts: a,b\nrecovery: {enabled: false}\ncluster: {start_concurrency: 1}\n"
    )
    return path


@pytest.fixture
def cluster(path: Path) -> ClusterManager:
    return ClusterManager(ConfigManager(path))


def test_the_head_is_the_first_to_start_and_the_last_to_stop(cluster: ClusterManager, nodes: Nodes) -> None:
    assert cluster.start_cluster().success
    assert nodes.did == ["start head", "start a", "start b"]
    assert cluster.stop_cluster().success
    assert (sorted(nodes.did[3:5]), nodes.did[5:]) == (["stop a", "stop b"], ["stop head"])


def test_without_a_head_no_worker_is_started_and_none_drained(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.will_not_start.add("head")
    nodes.running.add("unknown")
    for result in (cluster.start_cluster(), cluster.reconcile_cluster()):
        assert "head: no room" in result.message
        assert "the workers were not started" in result.message
    assert nodes.did == []


def test_what_the_configuration_does_not_name_is_drained(cluster: ClusterManager, nodes: Nodes) -> None:
    """Also when a worker that it names does not start."""
    nodes.running = {"head", "a", "unknown"}
    nodes.will_not_start.add("b")
    result = cluster.reconcile_cluster()
    assert [(node.name, node.phase) for node in result.nodes][2:] == [("b", "starting"), ("unknown", "drained")]
    assert (nodes.did[-1], nodes.dead) == ("drain unknown", {"unknown"})


def test_who_is_not_configured_any_more_is_not_wanted(path: Path, cluster: ClusterManager, nodes: Nodes) -> None:
    """Or the supervisor would start it when the file names it again, before an operator does."""
    cluster.start_cluster()
    path.write_text(path.read_text().replace("a,b", "a"))
    assert cluster.reconcile_cluster().success
    assert nodes.did[-1] == "drain b"
    assert Membership(path).read_wanted_nodes() == {"head", "a"}


def test_a_worker_leaves_as_it_is_configured_when_its_turn_has_come(
    path: Path, cluster: ClusterManager, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, stopped = cluster.workers._run_operation, []

    def stop(_: RayNodes, node: RayNode, **__: Any) -> dict[str, Any]:
        stopped.append(node.target.port)
        return {}

    def run_later(*given: Any, **options: Any) -> OperationResult:
        path.write_text(path.read_text().replace("a,b", "a,b:2222"))
        return run(*given, **options)

    nodes.running = {"head", "a", "b"}
    monkeypatch.setattr(cluster.workers, "_run_operation", run_later)
    monkeypatch.setattr(RayNodes, "stop", stop)
    assert cluster.workers.remove_worker("b").success
    assert (stopped, cluster.workers.list_workers()) == ([2222], ["a"])


@pytest.mark.parametrize("operation", ["remove", "rolling restart"])
def test_a_drain_that_times_out_warns_of_the_interrupted_work(operation, cluster, nodes, monkeypatch):
    nodes.running = {"head", "a", "b"}
    monkeypatch.setattr(RayNodes, "drain", lambda *_, **__: None)
    monkeypatch.setattr(RayNodes, "wait_for_raylet_exit", lambda _, node, timeout: node.name == "a")
    if operation == "remove":
        result = cluster.workers.remove_worker("a,b")
    else:
        result = cluster.workers.restart_workers(rolling=True, check=False)
    assert result.success
    assert [node.details["drained"] for node in result.nodes] == [True, False]
    (warning,) = result.warnings
    assert warning.startswith("b: still in use after 30 s")
    assert "cluster.drain_timeout" in warning


def test_an_unknown_worker_that_still_has_work_is_a_failure(path: Path, cluster: ClusterManager, nodes: Nodes) -> None:
    path.write_text(path.read_text().replace("start_concurrency: 1", "drain_timeout: 0.1"))
    nodes.running, nodes.busy = {"head", "unknown"}, {"unknown"}
    assert "unknown: it was drained, but still has work after 0.1 s" in cluster.workers.drain_unknown().message


def test_a_dry_run_says_what_would_be_done_and_does_nothing(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "unknown"}
    steps = {
        cluster.start_cluster: [[], [], ["start Ray"]],
        cluster.reconcile_cluster: [[], [], ["start Ray"], ["drain it"]],
        cluster.stop_cluster: [["end 1 process"], [], ["end 1 process"]],
    }
    for operation, expected in steps.items():
        planned = operation(dry_run=True)
        assert [node.details["steps"] for node in planned.nodes] == expected
        assert planned.dry_run
    nodes.running.clear()
    assert "the head does not run" in cluster.restart_cluster(rolling=True, dry_run=True).message
    assert nodes.did == cluster.operations.journal.last() == []


def test_a_restart_stops_everything_politely_before_anything_starts(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "b"}
    assert cluster.restart_cluster().success
    assert nodes.did[2:] == ["stop head", "start head", "start a", "start b"]
    assert cluster.head.restart().success
    assert nodes.did[6:] == ["stop head", "start head"]


def test_nothing_is_stopped_where_the_head_could_not_start_again(cluster: ClusterManager, nodes: Nodes) -> None:
    """As after a mistake in the configuration."""
    nodes.running = {"head", "a", "b"}
    nodes.will_not_start.add("head")
    assert cluster.restart_cluster().message.splitlines()[::2] == ["head: no room", "nothing was stopped"]
    assert cluster.head.restart().message.splitlines()[::2] == ["head: no room", "nothing was stopped"]
    assert nodes.running == {"head", "a", "b"}


def test_a_rolling_restart_first_asks_each_worker_for_the_raylet_that_ray_counts_on(
    cluster: ClusterManager, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Under a changed temp_dir the former one is still at work: to be drained and then refused would be too late."""

    def plan(_: RayNodes, node: RayNode, request) -> None:
        counts_on = [row["node_id"] for row in request.alive_nodes if row["node_name"] == node.name]
        raise NodeError(f"{', '.join(counts_on)} works here", where=node.name)

    nodes.running = {"head", "a", "b"}
    monkeypatch.setattr(RayNodes, "plan_start", plan)
    message = cluster.restart_cluster(rolling=True).message
    assert "a: a works here" in message
    assert "b: b works here" in message
    assert nodes.did == []


def test_a_restart_leaves_its_members_wanted_where_the_head_does_not_start(
    path: Path, cluster: ClusterManager, nodes: Nodes
) -> None:
    path.write_text(path.read_text().replace("enabled: false", "enabled: true"))

    def end() -> None:
        raise NodeError("its GCS ended", where="head")

    assert cluster.start_cluster().success
    cluster.workers.stop_workers(names=["b"])
    nodes.meanwhile = end
    assert "the workers were not started" in cluster.restart_cluster().message
    assert Membership(path).read_wanted_nodes() == {"head", "a"}
    assert nodes.supervisor == ["begun", "awaited"] * 2


def test_workers_that_complete_an_interrupted_start_are_watched(
    cluster: ClusterManager, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C, as one of them takes long: b has not begun, and is left alone."""
    release = threading.Event()

    def interrupt(_: object) -> None:
        wait_for(lambda: nodes.did, ["start a"])
        raise KeyboardInterrupt

    nodes.running = {"head"}
    nodes.meanwhile = release.wait
    monkeypatch.setattr("sage_cluster.ssh.pool.join_threads", interrupt)
    with pytest.raises(KeyboardInterrupt):
        cluster.workers.start_workers()
    release.set()
    assert Membership(cluster.config.path).read_wanted_nodes() == {"a"}


def test_a_head_that_cannot_be_stopped_is_not_started_again(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "b"}
    nodes.will_not_stop.add("head")
    assert "head: processes survived" in cluster.restart_cluster().message
    assert sorted(nodes.did) == ["stop a", "stop b"]


def test_workers_that_were_stopped_in_vain_are_left_to_the_supervisor(
    path: Path, cluster: ClusterManager, nodes: Nodes
) -> None:
    path.write_text(path.read_text().replace("enabled: false", "enabled: true"))
    assert cluster.start_cluster().success
    nodes.will_not_stop.add("head")
    assert not cluster.restart_cluster().success
    assert Membership(path).read_wanted_nodes() == {"head", "a", "b"}
    assert nodes.supervisor == ["begun", "awaited"] * 2


@pytest.mark.parametrize("keep_workers", [True, False])
def test_only_a_repair_goes_on_with_the_workers_of_the_head_that_died(
    path: Path, nodes: Nodes, keep_workers: bool
) -> None:
    """Where it may; and a broken storage does not keep the head from starting."""
    path.write_text(path.read_text().replace("enabled: false", f"enabled: false, keep_workers: {keep_workers}"))
    head = ClusterManager(ConfigManager(path)).head
    for options in ({}, {"recover": True}):
        assert head.start(**options).success
    assert nodes.did == ["start head", "recover head" if keep_workers else "start head"]
    nodes.storage_is_broken = True
    assert head.start(recover=True).success
    assert nodes.did[2:] == ["recover head"] * 2 * keep_workers + ["start head"]


def test_a_node_that_ray_does_not_call_alive_has_not_started(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.dead, nodes.unseen = {"a"}, {"b"}
    result = cluster.start_cluster()
    assert "a: its raylet started, but Ray does not call it ALIVE; Ray says DEAD: its raylet ended" in result.message
    assert "b: its raylet started, but Ray does not call it ALIVE; Ray says nothing" in result.message
    nodes.dead = {"head"}
    assert "Ray does not call it ALIVE" in cluster.head.start().message


def test_a_head_has_started_when_its_dashboard_answers(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.dashboard = {"url": "http://head:8265", "ray_version": "2.60.1", "session": "s"}
    assert cluster.head.start().nodes[0].details["dashboard"] == "http://head:8265"


def test_a_dashboard_that_does_not_answer_keeps_no_worker_out(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.dashboard = {"url": "http://head:8265", "problem": "HTTP status 503"}
    result = cluster.start_cluster()
    assert "the dashboard at http://head:8265 does not answer: HTTP status 503" in result.message
    assert ([node.success for node in result.nodes], result.success) == ([True] * 3, False)
    assert Membership(cluster.config.path).read_wanted_nodes() == {"head", "a", "b"}
    assert [node.name for node in cluster.reconcile_cluster().nodes] == ["head", "a", "b"]
    repair(cluster, {"head": RepairAction.START})
    assert nodes.did[-3:] == ["start head", "start a", "start b"]


def test_workers_come_and_go_with_their_place_in_the_configuration(cluster: ClusterManager, nodes: Nodes) -> None:
    cluster.start_cluster()
    added = cluster.scale_cluster("add", "c,d")
    assert (added.operation, added.success) == ("add workers c, d", True)
    assert cluster.workers.list_workers() == ["a", "b", "c", "d"]
    nodes.will_not_stop = {"a"}
    removed = cluster.scale_cluster("remove", "a,c")
    assert [node.name for node in removed.failed] == ["a"]
    assert cluster.workers.list_workers() == ["a", "b", "d"]
    assert Membership(cluster.config.path).read_wanted_nodes() == {"head", "a", "b", "d"}
    assert cluster.scale_cluster("remove", "d").operation == "remove worker d"
    assert nodes.did[-2:] == ["drain d", "stop d"]


def test_a_worker_that_runs_is_not_removed_while_nobody_can_drain_it(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running, nodes.away = {"head", "a"}, {"head"}
    for result in (cluster.scale_cluster("remove", "a"), cluster.scale_cluster("remove", "a", dry_run=True)):
        assert "a: it cannot be drained while the head does not answer: it does not answer" in result.message
    assert (nodes.did, cluster.workers.list_workers()) == ([], ["a", "b"])
    cluster.workers.stop_workers(names=["a"])
    assert cluster.scale_cluster("remove", "a").success


def test_a_worker_that_the_head_does_not_reach_gets_no_work(cluster: ClusterManager, nodes: Nodes) -> None:
    """Unless it ran before: then it may have work."""
    nodes.running = {"head", "a"}
    nodes.blocked = dict.fromkeys("ab", "the head does not reach its port 1")
    result = cluster.workers.start_workers()
    assert "b: the head does not reach its port 1" in result.message
    assert [node.name for node in result.failed] == ["a", "b"]
    assert nodes.did[2:] == ["kill b"]


def test_a_new_worker_that_does_not_join_is_ended(cluster: ClusterManager, nodes: Nodes) -> None:
    """Unless it ran before: it is somebody's."""
    nodes.running, nodes.dead = {"head", "d"}, {"c", "d"}
    assert [node.name for node in cluster.scale_cluster("add", "c,d").failed] == ["c", "d"]
    assert nodes.did[2:] == ["kill c"]
    assert cluster.workers.list_workers() == ["a", "b"]


def test_a_new_worker_that_cannot_be_configured_is_ended(cluster: ClusterManager, nodes: Nodes) -> None:
    """Nobody would watch it."""
    nodes.running = {"head"}
    cluster.config.path.with_name(".config.yaml.new").mkdir()  # where the new file would be written
    with pytest.raises(ConfigError):
        cluster.scale_cluster("add", "c")
    assert nodes.did == ["start c", "kill c"]


def test_a_worker_that_does_not_run_is_removed_without_being_drained(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head"}
    assert cluster.scale_cluster("remove", "a").success
    assert nodes.did == ["stop a"]


def test_a_worker_that_does_not_answer_is_removed_only_when_ray_gave_it_up(
    cluster: ClusterManager, nodes: Nodes
) -> None:
    nodes.running, nodes.away = {"head", "a"}, {"a", "b"}
    result = cluster.scale_cluster("remove", "a,b,c")
    assert [node.name for node in result.failed] == ["a", "c"]
    assert cluster.workers.list_workers() == ["a"]
    assert "a: it does not answer" in result.message
    assert "neither in the configuration nor in the cluster\n  -> the workers are: a, b" in result.message


@pytest.mark.parametrize("rolling", [True, False])
def test_a_worker_that_would_not_start_again_is_not_stopped(
    cluster: ClusterManager, nodes: Nodes, rolling: bool
) -> None:
    nodes.running = {"head", "a", "b"}
    nodes.will_not_start = {"a"}
    result = cluster.workers.restart_workers(rolling=rolling)
    assert "a: no room" in result.message
    assert nodes.did == ([] if rolling else ["stop b", "start b"])


def test_workers_that_were_restarted_one_after_another_are_watched(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "b"}
    nodes.meanwhile = nodes.dead.clear
    assert cluster.workers.restart_workers(rolling=True).success
    assert Membership(cluster.config.path).read_wanted_nodes() == {"a", "b"}


def test_what_is_for_one_worker_is_for_the_one_that_is_named(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "b"}
    assert cluster.workers.log("a") == "log of a"
    assert cluster.workers.simulate_failure("a") == 7
    assert nodes.running == {"head", "b"}


@pytest.mark.parametrize(("status", "success"), [(0, True), (1, False), (-1, False)])
def test_a_command_has_succeeded_with_status_0(
    cluster: ClusterManager, monkeypatch: pytest.MonkeyPatch, status: int, success: bool
) -> None:
    """-1 is the status of one that a signal ended."""
    monkeypatch.setattr(SshPool, "run", lambda *_, **__: CommandResult(status, f"{BEGIN_MARKER}\n", "", 0.0))
    assert cluster.workers.execute_remote_command("a", 22, "true") is success
    assert [event["status"] for event in cluster.operations.journal.last()] == [status] * (not success)


def test_a_command_on_a_node_that_is_away_has_not_succeeded(
    cluster: ClusterManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: Any, **__: Any) -> None:
        raise ConnectTimeoutError("it does not answer", where="a")

    monkeypatch.setattr(SshPool, "run", fail)
    assert cluster.workers.execute_remote_command("a", 22, "true") is False
    assert cluster.operations.journal.last(1)[0]["error"] == "a: it does not answer"


def test_force_gives_no_time(cluster: ClusterManager, nodes: Nodes) -> None:
    nodes.running = {"head", "a", "b"}
    assert cluster.stop_cluster(force=True).success
    assert sorted(nodes.did) == ["kill a", "kill b", "kill head"]


@pytest.mark.parametrize("enabled", [True, False])
def test_a_supervisor_begins_only_where_recovery_is_wanted(path: Path, nodes: Nodes, enabled: bool) -> None:
    path.write_text(path.read_text().replace("enabled: false", f"enabled: {enabled}"))
    cluster = ClusterManager(ConfigManager(path))
    assert cluster.start_cluster().success
    assert nodes.supervisor == ["begun", "awaited"] * enabled
    assert bool(cluster.status_cluster().warnings) is enabled, "none runs here, which is to be said where one should"
    cluster.supervised(cluster.head.start())
    assert nodes.supervisor == ["begun", "awaited"] * 2 * enabled
    nodes.will_not_start.add("head")
    cluster.supervised(cluster.head.start())
    assert nodes.supervisor == ["begun", "awaited"] * 2 * enabled, "where nothing runs there is nothing to supervise"


def repair(cluster: ClusterManager, due: dict[str, RepairAction]) -> tuple[dict[str, str], list[str]]:
    """What became of the nodes, and the events of the journal."""
    context = ClusterContext.of(cluster.config)
    repairer = Repairer(context)
    details = repairer.repair(due).message_by_node
    assert cluster.operations.current() is None, "it has let the cluster go"
    events = [f"{event['event']} {event['node']}" for event in context.journal.last() if "node" in event]
    return details, events


def test_a_repair_starts_the_wanted_ones_of_its_nodes(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a"])
    nodes.running = {"head"}
    details, events = repair(cluster, {"a": RepairAction.START, "b": RepairAction.START})
    assert (details, nodes.did) == ({"a": "started"}, ["start a"])
    assert events == ["repairing a", "repaired a"]


def test_a_repair_ends_first_only_what_hangs(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a", "b"])
    nodes.running = {"head", "b"}
    nodes.will_not_start = {"a"}
    details, events = repair(cluster, {"a": RepairAction.START, "b": RepairAction.FENCE})
    assert details == {"a": "a: no room", "b": "started"}
    assert nodes.did == ["fence b"]
    assert events[2:] == ["repair failed a", "repaired b"]


def test_the_wanted_workers_follow_a_repaired_head(cluster: ClusterManager, nodes: Nodes) -> None:
    """A raylet that runs but does not find the new head is ended, and started again."""
    Membership(cluster.config.path).mark_wanted(["head", "a", "b"])
    nodes.running = nodes.running | {"a", "b"}
    nodes.dead = {"b"}
    details, events = repair(cluster, {"head": RepairAction.START})
    assert nodes.did == ["start head", "start a", "start b", "fence b"]
    assert details == dict.fromkeys(["head", "a", "b"], "started")
    assert events == ["repairing head", "repaired head", "kept a", "repaired b"]


def test_workers_do_not_follow_a_head_that_does_not_start(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a"])
    nodes.will_not_start = {"head"}
    details, events = repair(cluster, {"head": RepairAction.FENCE})
    assert (details, events[1:]) == ({"head": "head: no room"}, ["repair failed head"])
    assert nodes.did == []


def test_a_worker_cannot_be_repaired_without_a_head(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["a"])
    details, events = repair(cluster, {"a": RepairAction.START})
    assert details["a"].startswith("head: the head does not run")
    assert (nodes.did, events) == ([], ["repairing a", "repair failed a"])


def test_repairs_at_once_are_one_operation_until_the_last_has_ended(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a", "b"])
    nodes.running = {"head"}
    nodes.meanwhile = threading.Barrier(2, timeout=10).wait
    repairer = Repairer(ClusterContext.of(cluster.config))
    with ThreadPoolExecutor(2) as threads:
        outcomes = list(threads.map(repairer.repair, [{"a": RepairAction.START}, {"b": RepairAction.START}]))
    assert outcomes == [RepairOutcome({"a": "started"}), RepairOutcome({"b": "started"})]
    assert [event["event"] for event in cluster.operations.journal.last()].count("begin") == 1
    assert cluster.operations.current() is None


def test_no_connection_outlives_the_last_repair(
    cluster: ClusterManager, nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A repaired head costs one to each node, besides that of its watch."""
    closed: list[SshPool] = []

    def close(pool: SshPool) -> None:
        closed.append(pool)

    monkeypatch.setattr(SshPool, "close", close)
    Membership(cluster.config.path).mark_wanted(["head", "a"])
    repair(cluster, {"head": RepairAction.START})
    assert len(set(closed)) == 1  # the workers' held starts share it


def test_a_repair_that_an_operator_forestalls_or_interrupts_is_deferred(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a"])
    nodes.running = {"head"}
    repairer = Repairer(ClusterContext.of(cluster.config))
    with cluster.operations.exclusive("stop cluster"):
        assert repairer.repair({"a": RepairAction.START}) == RepairOutcome(is_deferred=True)
    assert nodes.did == []
    nodes.meanwhile = repairer.interrupt
    assert repairer.repair({"a": RepairAction.START}).is_deferred


def test_an_interrupted_repair_is_not_a_failed_one(cluster: ClusterManager, nodes: Nodes) -> None:
    Membership(cluster.config.path).mark_wanted(["head", "a"])
    nodes.running = {"head"}
    repairer = Repairer(ClusterContext.of(cluster.config))

    def break_the_connection() -> None:
        repairer.interrupt()
        raise NodeError("the connection broke", where="a")

    nodes.meanwhile = break_the_connection
    repairer.repair({"a": RepairAction.START})
    events = [event["event"] for event in cluster.operations.journal.last() if "node" in event]
    assert events == ["repairing", "repair interrupted"]
