"""A running cluster keeps its token, or its lack of one, and its keepalive until its next full restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.coordination.coordinator import Coordinator
from sage_cluster.coordination.held_settings import HeldSettings, HeldSettingsEvidence
from sage_cluster.errors import NodeError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.state.auth_token import read_or_create_token
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.repair import Repairer
from tests.support.played_nodes import play_nodes

FILE = "head: {host: head}\nworkers_ssh_hosts: a\nrecovery: {enabled: false}\n"
OPEN, CLOSED = {("head", False, None), ("a", False, None)}, {("head", True, 90), ("a", True, None)}


@pytest.fixture
def played(monkeypatch):
    return play_nodes(monkeypatch)


@pytest.fixture
def started(monkeypatch, played):
    """The starts since the last call, as (node, whether it got a token, its keepalive)."""
    played.busy.add("a")  # a played worker that has drained stays dead
    starts = set()
    for name in ("start", "start_head"):

        def start(nodes, node, *given, played=getattr(RayNodes, name), **options):  # noqa: B008
            has_token = bool(node.auth_token_path and read_or_create_token(Path(node.auth_token_path)))
            starts.add((node.name, has_token, node.spec.get("keepalive")))
            return played(nodes, node, *given, **options)

        monkeypatch.setattr(RayNodes, name, start)
    return lambda: {starts.pop() for _ in list(starts)}


@pytest.fixture
def operator(tmp_path):
    def make(name, text=FILE):
        (tmp_path / f"{name}.yaml").write_text(text)
        return ClusterManager(ConfigManager(tmp_path / f"{name}.yaml"))

    return make


@pytest.fixture
def old_cluster(started, operator, monkeypatch):
    """A cluster that was started as by release 0.6.0, which had neither default and recorded no hold."""
    cluster = operator("ann")
    with monkeypatch.context() as patch:
        patch.setattr(Coordinator, "_settle_held_settings", lambda _: None)
        cluster.operations.coordination.config.assumed_hold = HeldSettings(auth=False, lacks_keepalive=True)
        succeed(cluster.start_cluster())
    assert started() == OPEN
    return ClusterManager(cluster.config)


def succeed(result):
    assert result.success, result.message


def repair_head(cluster):
    assert Repairer(cluster._context).repair({"head": RepairAction.START}).message_by_node["head"] == "started"


def test_a_new_cluster_has_both_from_its_first_start_and_through_a_repair(started, operator):
    succeed((cluster := operator("ann")).start_cluster())
    assert started() == CLOSED
    repair_head(cluster)
    assert started() == CLOSED


def test_an_old_cluster_changes_at_its_full_restart_and_no_sooner(old_cluster, started, operator):
    colleague = operator("bo")
    for cluster in (old_cluster, colleague):
        repair_head(cluster) if cluster is old_cluster else succeed(cluster.start_cluster())
        succeed(cluster.restart_cluster(rolling=True))
        assert started() == OPEN
        assert "without a token and without cluster.keepalive" in " ".join(cluster.status_cluster().warnings)
    succeed(colleague.restart_cluster())
    assert started() == CLOSED
    repair_head(old_cluster)
    assert started() == CLOSED
    assert "token" not in " ".join(old_cluster.status_cluster().warnings)


def test_a_stop_ends_the_hold(old_cluster, started):
    succeed(old_cluster.stop_cluster())
    succeed(old_cluster.start_cluster())
    assert started() == CLOSED


def test_a_restart_that_could_not_have_a_token_stops_nothing_and_keeps_the_hold(old_cluster, started, monkeypatch):
    played = RayNodes.plan_start

    def plan_start(nodes, node, request):
        if node.auth_token_path:
            raise NodeError("Ray is too old", where=node.name)
        return played(nodes, node, request)

    monkeypatch.setattr(RayNodes, "plan_start", plan_start)
    succeed(old_cluster.start_cluster(dry_run=True))
    assert "too old" in old_cluster.restart_cluster(dry_run=True).message
    assert "nothing was stopped" in old_cluster.restart_cluster().message
    repair_head(old_cluster)
    assert started() == OPEN


@pytest.mark.parametrize(("running", "expected"), [({"head"}, OPEN), (set(), CLOSED)], ids=["runs", "crashed"])
def test_a_ray_that_was_started_by_hand_is_joined_as_it_is(started, played, operator, witnesses, running, expected):
    played.running |= running
    witnesses.head_auth_environ = {"RAY_AUTH_MODE": "disabled"}
    succeed(operator("ann").start_cluster())
    assert started() == expected


@pytest.mark.parametrize("had_token", [True, False])
def test_an_edit_of_the_switch_waits_for_the_restart_and_then_binds_a_colleague(started, operator, had_token):
    def tokens():
        return {has_token for _, has_token, _ in started()}

    text = f"{FILE}cluster: {{auth: {had_token}}}\n"
    ann, bo = operator("ann", text), operator("bo", text)
    succeed(ann.start_cluster())
    ann.config.set("cluster.auth", not had_token)
    repair_head(ann)
    succeed(ann.start_cluster())
    succeed(bo.start_cluster())
    assert tokens() == {had_token}
    succeed(ann.restart_cluster())
    succeed(bo.restart_cluster())
    assert tokens() == {not had_token}


def test_a_lost_record_does_not_open_a_cluster_whose_head_is_down():
    evidence = HeldSettingsEvidence(wants_token=True, recorded_auth=None, recorded_hold=None, has_token_file=True)
    assert evidence.decide(is_wanted=True).auth is None
