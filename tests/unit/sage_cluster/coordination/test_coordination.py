"""Two controllers with a configuration each: the lease, the intent, and what a status tells the other one."""

from __future__ import annotations

import threading
import time
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.coordination import lease as lease_module
from sage_cluster.coordination.membership import Membership
from sage_cluster.coordination.witnesses import WitnessClient, get_witnesses
from sage_cluster.errors import ClusterBusyError, ConfigError, NodeError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.fingerprint import compute_settings_fingerprint
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.cluster_record import cluster_files, intent, record, stop_mark
from sage_cluster.operation import SUPERVISE_OPERATION, Kind, Operation, get_operation_kind
from sage_cluster.steps.former_heads import FormerHeadTracker
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.leadership import Leadership
from sage_cluster.supervision.repair import Repairer
from tests.support.played_nodes import play_nodes
from tests.support.waiting import wait_for
from tests.support.witnesses import await_late_requests

CONFIG = "head: {host: head}\nworkers_ssh_hosts: a,b,c\nrecovery: {enabled: false}\n"
ALL = {"head", "a", "b", "c"}


@pytest.fixture
def nodes(monkeypatch, witnesses):
    """Played nodes that keep the stop's mark and the fingerprint, and show the record, as real ones do."""
    played, fingerprints = play_nodes(monkeypatch), {}
    played.away = witnesses.away

    def start(agent, node, *given, **options):
        played.probe(node)
        try:
            stop_mark.check_not_stopped_since_request(
                {**witnesses.spec(node), "version": agent._request_version_source.get_start_request_version(node.name)}
            )
        except stop_mark.StoppedMeanwhileError as error:
            raise NodeError(str(error), where=node.name) from error
        fingerprints.setdefault(node.name, compute_settings_fingerprint(node))
        return played.start(node, *given, **options)

    def stop(agent, node, *, grace_seconds):
        played.probe(node)
        stop_mark.write_stop_marker(
            {**witnesses.spec(node), "version": agent._request_version_source.get_stop_request_version(node.name)}
        )
        fingerprints.pop(node.name, None)
        return played.stop(node, grace_seconds=grace_seconds)

    def probe(_, node, **__):
        kept = record.read_shared_state(witnesses.spec(node))
        return {
            **played.probe(node),
            "fingerprint": fingerprints.get(node.name, ""),
            **({"record": kept} if kept else {}),
        }

    for name, method in {"start": start, "start_head": start, "stop": stop, "probe": probe}.items():
        monkeypatch.setattr(RayNodes, name, method)
    played.raylet = lambda name: {
        "node_id": name,
        "session": "s",
        "address": "h",
        "gcs_address": "h:6379",
        "ports": [1],
    }
    return played


def controller(directory: Path) -> ClusterManager:
    directory.mkdir()
    (directory / "config.yaml").write_text(CONFIG)
    return ClusterManager(ConfigManager(directory / "config.yaml"))


@pytest.fixture
def alice(tmp_path, nodes):
    manager = controller(tmp_path / "alice")
    assert manager.start_cluster().success
    return manager


@pytest.fixture
def bob(tmp_path, nodes):
    return controller(tmp_path / "bob")


def repair(manager, *names):
    return Repairer(ClusterContext.of(manager.config)).repair(dict.fromkeys(names, RepairAction.START))


def wanted(manager):
    return Membership(manager.config.path).read_wanted_nodes()


def leadership(manager):
    made = Leadership(ClusterContext.of(manager.config), SUPERVISE_OPERATION)
    made.refresh_lease()
    return made


def later(monkeypatch, seconds):
    """Let the nodes' own clocks advance."""
    now = record._get_uptime_seconds
    monkeypatch.setattr(record, "_get_uptime_seconds", lambda: now() + seconds)


@pytest.mark.parametrize("skew_seconds", [0, -86400, 86400])
def test_a_stop_binds_another_controllers_repairs_whatever_the_clocks_say(alice, bob, nodes, monkeypatch, skew_seconds):
    with monkeypatch.context() as skewed:
        skewed.setattr(lease_module.time, "time_ns", lambda real=time.time_ns: real() + skew_seconds * 10**9)
        assert bob.stop_cluster().success
    repair(alice, "head")
    assert (nodes.running, wanted(alice)) == (set(), set())
    assert alice.start_cluster().success
    assert nodes.running == wanted(alice) == ALL


def test_a_removal_binds_it_too_and_the_other_workers_are_still_repaired(alice, bob, nodes):
    assert bob.scale_cluster("remove", "c").success
    nodes.running.discard("b")
    repair(alice, "b", "c")
    assert nodes.running == wanted(alice) == {"head", "a", "b"}


def test_a_controller_that_never_started_the_cluster_learns_what_is_wanted(alice, bob):
    leadership(bob)
    assert wanted(bob) == ALL


def test_a_stop_without_the_head_is_known_when_the_head_returns(alice, bob, nodes):
    nodes.running.discard("head")
    nodes.away.add("head")
    assert [node.name for node in bob.stop_cluster().failed] == ["head"]
    nodes.away.clear()
    repair(alice, "head")
    assert nodes.running == set()


def test_a_head_that_alone_answers_is_not_repaired_at_once(alice, nodes):
    alice.config.set("cluster.lease_timeout", 0.3)
    nodes.running.clear()
    nodes.away |= {"a", "b"}
    repairer = Repairer(ClusterContext.of(alice.config))
    assert repairer.repair({"head": RepairAction.START}).is_deferred
    wait_for(lambda: repairer.repair({"head": RepairAction.START}).is_deferred, False)
    assert nodes.running == {"head", "c"}


def test_a_stop_that_no_witness_heard_holds_on_the_node_that_it_reached(alice, bob, nodes):
    nodes.away |= {"head", "a", "b"}
    bob.stop_cluster()
    await_late_requests()
    nodes.away.clear()
    assert "an operator stopped this node" in repair(alice, "c").message_by_node["c"]
    assert "c" not in nodes.running


def test_the_lease_names_its_holder_and_ends_with_the_operation(alice, bob):
    with alice.operations.exclusive("deploy"):
        with pytest.raises(ClusterBusyError, match=r"busy with 'deploy' by process \d+ on \S+ \(user \S+\) since"):
            bob.stop_cluster()
        assert any("'deploy' by process" in warning for warning in bob.status_cluster().warnings)
    assert bob.stop_cluster().success


def test_an_operation_that_slept_through_its_lease_undoes_nothing(alice, bob, nodes, monkeypatch):
    with alice.operations.exclusive("restart cluster"):
        later(monkeypatch, 21)
        assert bob.stop_cluster().success
        assert "stopped this node after this start was decided" in alice.start_cluster().message
        alice._context.coordinator.record_intent({"anything": "x"}, send_immediately=True)
        assert "another controller took the cluster over" in alice.start_cluster().message
    assert nodes.running == wanted(alice) == set()


def test_a_lease_ends_with_a_reboot_of_the_witnesses(alice, bob, monkeypatch):
    with alice.operations.exclusive("deploy"):
        monkeypatch.setattr(record, "_read_boot_id", lambda: "another")
        assert bob.stop_cluster().success


def test_a_repair_gives_way_to_another_controllers_operator(alice, bob, nodes):
    alice.config.set("cluster.lease_timeout", 2)
    context = ClusterContext.of(alice.config)
    operation = context.operations.exclusive(Operation(Kind.REPAIR, "repair a"))
    context.coordinator.yield_to_operator = lambda: operation.__exit__(None, None, None)
    operation.__enter__()
    assert bob.stop_cluster().success
    assert nodes.running == set()


def test_one_supervisor_leads_until_it_is_silent_or_ends(alice, bob, nodes, monkeypatch):
    first, second = leadership(alice), leadership(bob)
    assert (first.is_leader, second.is_leader) == (True, False)
    nodes.running.discard("a")
    assert repair(bob, "a").is_deferred
    later(monkeypatch, 21)
    second.refresh_lease()
    first.refresh_lease()
    assert (first.is_leader, second.is_leader) == (False, True)
    second.stop()
    first.refresh_lease()
    assert first.is_leader


def test_status_shows_another_controllers_supervisor_and_its_silence(alice, bob, monkeypatch):
    bob.config.set("recovery.enabled", True)
    leader = leadership(alice)
    leader.publish_states({"a": {"state": "quarantined", "reason": "five repairs", "tried": []}})
    leader.refresh_lease()
    status = bob.status_cluster()
    assert (status.supervised_by.is_fresh, status.warnings) == (True, ())
    assert (status.supervisor["a"]["state"], status.supervisor["b"]["state"]) == ("quarantined", "running")
    later(monkeypatch, 300)
    status = bob.status_cluster()
    assert (status.supervised_by.is_fresh, status.supervisor) == (False, {})
    assert "has been silent for 30" in status.warnings[0]


def test_status_names_the_settings_that_differ_but_no_value(alice, bob):
    assert bob.status_cluster().warnings == ()
    bob.config.set("worker.env", {"PASSWORD": "hunter2"})
    (warning,) = bob.status_cluster().warnings
    assert "differs from the running one in env (a, b, c)" in warning
    assert "hunter2" not in warning + compute_settings_fingerprint(get_worker_nodes(bob.config.load())[0])


def test_a_pause_holds_repairs_but_not_operators(alice, bob, nodes):
    assert bob.pause_cluster().success
    nodes.running -= {"a", "b"}
    assert repair(alice, "a").is_deferred
    assert alice.workers.start_workers(names=["b"]).success
    assert alice.status_cluster().paused.startswith("by ")
    assert alice.resume_cluster().success
    assert not repair(alice, "a").is_deferred
    assert nodes.running == ALL


def test_a_pause_that_no_node_heard_fails(alice, nodes):
    nodes.away |= ALL
    assert "only this controller knows" in alice.pause_cluster().message


def test_the_head_moves_to_a_worker_and_the_old_one_is_stopped_later(alice, bob, nodes):
    nodes.away.add("head")
    moved = alice.move_head("c")
    assert moved.success, moved.message
    assert (alice.config.load().head.host, alice.workers.list_workers()) == ("c", ["a", "b"])
    assert "head may still run its jobs" in moved.warnings[0]
    for operation in (bob.start_cluster, bob.stop_cluster):
        with pytest.raises(ConfigError, match="moved the head of this cluster to c"):
            operation()
    before = list(nodes.did)
    assert bob.move_head("c").success
    assert (nodes.did, bob.config.load().head.host, wanted(bob)) == (before, "c", {"a", "b", "c"})
    nodes.away.clear()
    assert bob.reconcile_cluster().success
    assert nodes.running == {"a", "b", "c"}
    assert FormerHeadTracker(bob._context).list_heads_to_stop() == []


def test_a_head_that_could_not_start_is_not_moved_to(alice, nodes):
    nodes.will_not_start.add("new")
    assert "the head was not moved" in alice.move_head("new").message
    assert (nodes.running, alice.config.path.read_text()) == (ALL, CONFIG)


def test_the_head_moves_back_and_a_lost_one_can_be_forgotten(alice, nodes):
    assert alice.move_head("new").success
    nodes.away.add("new")
    assert alice.move_head("head").success
    assert "the former head new may still run" in alice.stop_cluster().warnings[0]
    assert alice.scale_cluster("remove", "new").success
    assert alice.stop_cluster().warnings == []


@pytest.mark.parametrize("is_away", [False, True])
def test_a_stop_names_the_work_if_the_head_answers_later_than_the_majority(
    alice, nodes, witnesses, monkeypatch, is_away
):
    nodes.work.append({"kind": "job", "name": "train", "node": "a"})
    nodes.away |= {"head"} if is_away else set()
    is_asked_for, answer, responds_within = (
        threading.Event(),
        witnesses.sync_shared_state,
        WitnessClient.responds_within,
    )

    def answer_late(node, *request):
        if node.name == "head":
            is_asked_for.wait(5)
        return answer(node, *request)

    monkeypatch.setattr(witnesses, "sync_shared_state", answer_late)
    monkeypatch.setattr(WitnessClient, "responds_within", lambda *given: is_asked_for.set() or responds_within(*given))
    warnings = "\n".join(alice.stop_cluster().warnings)
    assert ("train" in warnings, "the head does not answer" in warnings) == (not is_away, is_away)


@pytest.mark.parametrize("content", ["", "[1]", '{"format_version": 3, "entries": {"x": 1}}'])
def test_a_damaged_record_is_replaced_from_the_other_witnesses(alice, bob, witnesses, content):
    spec = witnesses.spec(get_head_node(alice.config.load()))
    Path(cluster_files.get_cluster_data_dir(spec), "intent.json").write_text(content)
    assert bob.resume_cluster().success
    assert "node a" in intent.unpack_entries(record.read_shared_state(spec)["entries"])


def test_a_record_of_a_newer_release_is_left_as_it_is(alice, witnesses):
    path = Path(cluster_files.get_cluster_data_dir(witnesses.spec(get_head_node(alice.config.load()))), "intent.json")
    path.write_text('{"format_version": 99}')
    assert alice.stop_cluster().success
    assert path.read_text() == '{"format_version": 99}'


def test_the_intent_of_five_thousand_nodes_fits_into_a_command_line():
    entries = {f"node gpu-{n:04}.rack-{n % 40}.example.org": (1_800_000_000_000, 2, "run", "a@b") for n in range(5000)}
    assert len(intent.pack_entries(entries)) < 64 * 1024
    assert intent.unpack_entries(intent.pack_entries(entries)) == entries


ENTRY = st.tuples(st.integers(1, 3), st.integers(1, 2), st.sampled_from(["run", "stopped"]), st.just(""))
COPY = st.dictionaries(st.sampled_from([intent.CLUSTER_STOP_KEY, "node a", "node b", "paused"]), ENTRY)


@settings(max_examples=100, derandomize=True)
@given(COPY, COPY, COPY)
def test_copies_agree_in_whatever_order_they_meet(one, two, three):
    assert intent.merge_entries(intent.merge_entries(one, two), three) == intent.merge_entries(
        one, intent.merge_entries(three, two), one
    )


def test_a_witness_cannot_write_to_the_terminal_or_name_an_option_as_a_host(alice, bob, witnesses):
    head, first = (witnesses.spec(node) for node in get_witnesses(alice.config.load())[:2])
    cluster_files.write_json(head, "intent", {"entries": {"paused": [2**60, 1, "\x1b[2J", ""]}})
    cluster_files.write_json(first, "intent", {"entries": {"former head -oProxyCommand=x": [1, 1, "22", ""]}})
    assert bob.status_cluster().paused == ""
    leadership(bob)
    assert FormerHeadTracker(bob._context).list_heads_to_stop() == []


def test_an_operation_that_was_cut_off_from_all_witnesses_notices_that_it_lost_its_lease(
    alice, bob, nodes, monkeypatch
):
    alice.config.set("cluster.lease_timeout", 0.4)
    coordinator = alice._context.coordinator
    with alice.operations.exclusive("deploy"):
        nodes.away |= ALL
        wait_for(lambda: coordinator.responding_witness_names, set())
        with coordinator._lease._request_lock:  # still cut off, while the other one is not
            nodes.away.clear()
            later(monkeypatch, 1)
            assert bob.stop_cluster().success
        wait_for(lambda: "took the cluster over" in coordinator._lease_loss_reason)
        assert not coordinator.record_intent({"anything": "x"}, send_immediately=True)


def test_start_warns_of_a_witness_that_cannot_store_the_record(alice, witnesses):
    directory = Path(cluster_files.get_cluster_data_dir(witnesses.spec(get_head_node(alice.config.load()))))
    (directory / "lock").unlink()
    (directory / "lock").mkdir()
    (warning,) = alice.start_cluster().warnings
    assert f"other controllers may not see this one, as on head: {directory} cannot be written" in warning


def test_two_workers_on_one_machine_are_two_witnesses(bob):
    bob.config.set("workers_ssh_hosts", "a,second=a,b")
    assert [node.name for node in get_witnesses(bob.config.load())] == ["head", "a", "second"]


def test_the_label_does_not_decide_the_kind(alice):
    assert alice.pause_cluster().success
    with alice.operations.exclusive("repair the roof"):
        assert get_operation_kind(alice.operations.current()) is Kind.OTHER
