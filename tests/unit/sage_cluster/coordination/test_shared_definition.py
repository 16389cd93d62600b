"""Members, settings and work are recorded with the cluster: an outdated file undoes nothing, and edits apply."""

import json
import os
import random
import time

import pytest

from sage_cluster.context import ClusterContext
from sage_cluster.errors import ConfigError, ConnectionRefusedByHostError
from sage_cluster.on_node.cluster_record.intent import unpack_entries
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.repair import Repairer
from tests.support.cluster_command import call
from tests.support.simulated_cluster import SimulatedCluster
from tests.support.wheels import make_wheel

CONFIG = """\
head: {host: head, object_store_memory: 2 GB}
worker: {num_cpus: 1}
workers_ssh_hosts: a,b
recovery: {enabled: false, beat: 2}
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    return SimulatedCluster(tmp_path / "cluster", monkeypatch)


@pytest.fixture
def alice(cluster):
    manager = cluster.operator("alice", CONFIG)
    succeed(manager.start_cluster())
    return manager


@pytest.fixture(params=["used before", "never used"])
def bob(request, cluster, alice):
    manager = cluster.operator("bob", CONFIG)
    if request.param == "used before":
        manager.status_cluster()
    return manager


def succeed(result):
    assert result.message == ""
    return result


def edit(operator, key, value):
    operator.config.set(key, value)
    os.utime(operator.config.path, (time.time() + 1,) * 2)  # people take longer than a tick of the file system


def repair(operator, name):
    return Repairer(ClusterContext.of(operator.config)).repair({name: RepairAction.START}).message_by_node[name]


def setting(cluster, key, node="a"):
    return cluster.state()["ray"][node][key]


def work(cluster):
    (declared,) = cluster.state()["work"].values()
    return {*declared["jobs"], *(app["name"] for app in (declared["serve"] or {}).get("applications", ()))}


def test_a_colleagues_worker_is_shown_repaired_with_its_settings_and_stopped(cluster, alice, bob):
    edit(bob, "worker_groups", {"gpu": {"hosts": ["big=c:2222"], "num_cpus": 8, "env": {"KEY": "secret"}}})
    succeed(bob.start_cluster())
    assert alice.status_cluster().active_workers == ["a", "b", "big"]
    cluster.crash("big")
    assert repair(alice, "big") == "started"
    assert (setting(cluster, "num_cpus", "big"), setting(cluster, "env", "big")) == (8, {"KEY": "secret"})
    succeed(alice.stop_cluster())
    assert (cluster.running(), alice.config.path.read_text()) == (set(), CONFIG)


@pytest.mark.slow
@pytest.mark.parametrize("commands", ["start", "restart", "reconcile", "stop,start", "head move new"])
def test_an_outdated_file_undoes_nothing(cluster, alice, bob, commands):
    succeed(alice.scale_cluster("add", "c"))
    succeed(alice.scale_cluster("remove", "b"))
    edit(alice, "worker.num_cpus", 2)
    edit(alice, "work.jobs.ingest", "sleep 9")
    succeed(alice.restart_cluster(auth=True))
    edit(bob, "ssh.retries", 1)
    for command in commands.split(","):
        done = call("--config", bob.config.path, *command.split())
        assert done.exit_code == 0, done.output
    assert "predates changes" in done.output
    assert (cluster.running() - {"head", "new"}, work(cluster)) == ({"a", "c"}, {"ingest"})
    assert (setting(cluster, "num_cpus"), setting(cluster, "token_authentication")) == (2, True)


def test_a_copy_from_before_the_first_start_keeps_the_work(cluster):
    bob = cluster.operator("bob", CONFIG)
    os.utime(bob.config.path, (1, 1))
    succeed(cluster.operator("alice", f"{CONFIG}work: {{jobs: {{ingest: sleep 9}}}}").start_cluster())
    succeed(bob.reconcile_cluster())
    assert work(cluster) == {"ingest"}


def test_edits_in_an_outdated_file_are_merged(cluster, alice, bob):
    for operator, name in ((alice, "one"), (bob, "two")):
        serve = {"applications": [{"name": name, "import_path": "a:b"}]}
        operator.config.path.with_name("serve.yaml").write_text(json.dumps(serve))
        edit(operator, "work.serve", "serve.yaml")
        edit(operator, f"worker.env.{name}", "x")
        succeed(operator.restart_cluster())
    assert work(cluster) == set(setting(cluster, "env")) == {"one", "two"}


def test_a_worker_that_is_deleted_from_a_file_leaves_for_everybody(cluster, alice, bob):
    edit(bob, "workers_ssh_hosts", "a")
    succeed(bob.reconcile_cluster())
    succeed(alice.start_cluster())
    assert cluster.running() == {"head", "a"}
    succeed(alice.scale_cluster("add", "b"))
    assert bob.status_cluster().active_workers == ["a", "b"]


@pytest.mark.slow
def test_a_current_file_can_revert_a_change_but_a_half_updated_one_does_not(cluster, alice, bob):
    for operator, value, expected in ((alice, 2, 2), (alice, 3, 3), (bob, 2, 3), (alice, 1, 1)):
        edit(operator, "worker.num_cpus", value)
        succeed(operator.restart_cluster())
        assert setting(cluster, "num_cpus") == expected


def test_config_set_and_unset_override_a_colleagues_change(cluster, alice, bob):
    edit(alice, "worker.num_cpus", 2)
    edit(alice, "work.jobs.ingest", "sleep 9")
    succeed(alice.restart_cluster())
    for command in ("start", "config set worker.num_cpus 1", "config unset work.jobs.ingest", "restart"):
        assert call("--config", bob.config.path, *command.split()).exit_code == 0
    assert (setting(cluster, "num_cpus"), work(cluster)) == (1, set())


def test_config_set_removes_values_in_an_unused_copy_and_prints_none(cluster, alice):
    edit(alice, "worker.env", {"OLD": "hunter1"})
    succeed(alice.restart_cluster())
    bob = cluster.operator("bob", alice.config.path.read_text())
    assert "hunter" not in call("--config", bob.config.path, "config", "set", "worker.env", "{NEW: hunter2}").output
    succeed(bob.restart_cluster())
    assert setting(cluster, "env") == {"NEW": "hunter2"}


def test_from_file_undoes_changes_and_its_dry_run_does_not(cluster, alice, bob):
    succeed(alice.scale_cluster("add", "c"))
    assert bob.reconcile_cluster(dry_run=True, from_file=True).nodes[-1].details["steps"] == ["drain it"]
    succeed(bob.reconcile_cluster())
    assert "c" in cluster.running()
    assert succeed(bob.reconcile_cluster(from_file=True)).warnings == []
    assert [worker.name for worker in alice.status_cluster().workers] == ["a", "b"]


def test_a_new_file_defines_a_stopped_cluster(cluster, alice):
    succeed(alice.stop_cluster())
    carol = cluster.operator("carol", CONFIG)
    edit(carol, "workers_ssh_hosts", "c")
    succeed(carol.start_cluster())
    assert cluster.running() == {"head", "c"}


def test_settings_that_never_ran_and_refused_work_are_not_recorded(cluster, alice, bob):
    edit(alice, "work.jobs.ingest", "sleep 9")
    succeed(alice.reconcile_cluster())
    edit(alice, "worker.num_cpus", 2)
    edit(alice, "work.jobs.bad", "refused")
    assert "Ray refused" in alice.reconcile_cluster().message
    succeed(bob.restart_cluster())
    assert (setting(cluster, "num_cpus"), work(cluster)) == (1, {"ingest"})


def test_a_conflict_blocks_a_restart_but_no_stop(cluster, alice, bob):
    edit(alice, "work.jobs.ingest", "sleep 9")
    succeed(alice.scale_cluster("add", "c"))
    succeed(alice.reconcile_cluster())
    edit(bob, "head.dashboard", False)
    with pytest.raises(ConfigError, match=r"conflicts .*head\.dashboard"):
        bob.restart_cluster()
    assert len(cluster.running()) == 4
    succeed(bob.stop_cluster())
    assert cluster.running() == set()


def test_a_removed_worker_keeps_no_variable_until_it_is_added_again(cluster, alice, bob, tmp_path):
    def list_holders():
        homes = cluster.directory / "homes"
        files = [path for path in homes.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]
        return {path.relative_to(homes).parts[0] for path in files}

    edit(alice, "worker.env.KEY", "hunter2")
    edit(alice, "deploy.project", str(make_wheel(tmp_path / "wheel", {"shop.py": b""}, name="shop")))
    succeed(alice.deploy_cluster())
    succeed(alice.restart_cluster())
    assert list((cluster.directory / "homes/a").rglob("releases/*/config.yaml"))
    assert list_holders() == {"head", "a", "b"}
    succeed(alice.scale_cluster("remove", "a"))
    succeed(bob.start_cluster())
    assert list_holders() == {"head", "b"}
    succeed(alice.scale_cluster("remove", "b"))
    succeed(alice.scale_cluster("add", "a"))
    succeed(alice.start_cluster())
    assert list_holders() == {"head", "a"}


def test_secrets_are_only_in_private_files(cluster, alice, bob):
    edit(alice, "worker.env.KEY", "hunter2")
    shown = [succeed(alice.restart_cluster()), bob.status_cluster(), succeed(bob.restart_cluster())]
    shown += [[spec, unpack_entries(spec["entries"]) if "entries" in spec else ""] for spec in cluster.command_lines]
    assert "hunter2" not in str(shown)
    files = [path for name in ("bob", "homes") for path in (cluster.directory / name).rglob("*") if path.is_file()]
    holding = {(path.name, path.stat().st_mode & 0o777) for path in files if "hunter2" in path.read_text()}
    assert holding == {("definition.json", 0o600), ("definition.secret", 0o600)}
    assert (cluster.directory / "bob/.config.yaml.private/.gitignore").read_text() == "*\n"


def test_a_forged_record_reaches_neither_the_controller_nor_another_machine(cluster, alice, bob):
    forged = {("recovery", "on_event"): "id", ("member", "x"): {"host": "x", "port": 22, "key_path": "/key"}}
    with alice.operations.exclusive("forge"):
        alice.operations.coordination.update_shared_config(forged)
    assert "x: only the cluster's record names this worker" in bob.start_cluster().message
    config = bob.operations.coordination.config.load()
    assert (config.recovery.on_event, config.workers[-1].key_path, "x" in cluster.running()) == (None, None, False)
    edit(bob, "deploy.project", str(make_wheel(cluster.directory, {"w.py": b""}, name="w")))
    succeed(bob.scale_cluster("add", "x"))


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("seed", range(3))
def test_random_changes_from_both_sides_add_up(cluster, alice, bob, seed):
    rng, members = random.Random(seed), {"a", "b"}
    for _ in range(15):
        name = rng.choice("abcd")
        succeed(rng.choice([alice, bob]).scale_cluster("remove" if name in members else "add", name))
        members ^= {name}
        succeed(getattr(rng.choice([alice, bob]), rng.choice(["restart_cluster", "reconcile_cluster"]))())
        assert cluster.running() == {"head", *members}


@pytest.mark.parametrize(
    "command", ["restart", "head restart", "head move new", "worker restart a", "restart --rolling"]
)
def test_a_worker_that_could_not_start_again_blocks_until_overridden(cluster, alice, command):
    def ids():
        return [node.node_id for node in alice.status_cluster().nodes]

    cluster.broken, before = {"a"}, ids()
    refused = call("--config", alice.config.path, *command.split())
    assert (refused.exit_code, "another release" in refused.output, ids()) == (1, True, before)
    call("--config", alice.config.path, *command.split(), "--no-check")
    assert ids() != before


def test_only_a_worker_that_runs_blocks_a_restart(cluster, alice):
    cluster.away["a"] = ConnectionRefusedByHostError
    assert alice.restart_cluster().message.endswith("nothing was stopped")
    cluster.unplug("a")
    cluster.crash("b")
    cluster.broken = {"b"}
    assert [node.name for node in alice.restart_cluster().nodes if node.success] == ["head"]


def test_an_unchecked_rolling_restart_starts_a_named_worker_that_is_down(cluster, alice):
    cluster.crash("a")
    cluster.crash("b")
    succeed(alice.workers.restart_workers(names=["a"], rolling=True, check=False))
    assert cluster.running() == {"head", "a"}


def test_a_removed_worker_can_return_under_another_name(cluster, alice, bob):
    succeed(alice.scale_cluster("remove", "a"))
    succeed(bob.scale_cluster("add", "other=a"))
    assert set(bob.workers.list_workers()) == {"b", "other"}


def test_status_names_the_command_that_follows_a_moved_head(alice, bob):
    succeed(alice.move_head("a"))
    assert "sage-cluster head move a" in " ".join(bob.status_cluster().warnings)
