"""However a node is started, it runs the same code as the rest of the cluster."""

import pytest

from tests.support.shop import Shop, repair

WAYS_TO_ADD = {
    "scale add": lambda cluster: cluster.scale_cluster("add", "c").message,
    "add_worker()": lambda cluster: cluster.workers.add_worker("c").message,
    "head move": lambda cluster: cluster.move_head("c").message,
}
WAYS_TO_START = {
    "start": lambda cluster: cluster.start_cluster().message,
    "reconcile": lambda cluster: cluster.reconcile_cluster().message,
    "worker start": lambda cluster: cluster.workers.start_workers().message,
}
WAYS_TO_RESTART = {
    "restart": lambda cluster: cluster.restart_cluster().message,
    "restart --rolling": lambda cluster: cluster.restart_cluster(rolling=True).message,
    "worker restart": lambda cluster: cluster.workers.restart_workers().message,
}
WAYS = {**WAYS_TO_ADD, **WAYS_TO_START, **WAYS_TO_RESTART, "repair": lambda cluster: repair(cluster, "b")}


def without_source(shop):
    return shop.bob, "first"


def edited(shop):
    shop.edit("unfinished")
    return shop.alice, "first"


def rolled_back(shop):
    assert shop.deploy("bad").success
    assert shop.alice.restart_cluster().success
    assert shop.alice.deployment.rollback().success
    assert shop.alice.restart_cluster().success
    return shop.alice, "first"


def listed(shop):
    shop.alice.config.add_worker_ssh_host("c", 22)
    return edited(shop)


def missed(shop):
    shop.unplug("b")
    shop.deploy("second")
    shop.alice.restart_cluster()
    del shop.away["b"]
    return shop.bob, "second"


def wiped(shop):
    shop.reinstall("b")
    return shop.bob, "first"


def restart_pending(shop):
    assert shop.deploy("second").success
    shop.crash("b")
    return shop.alice, "first"


WAYS_BY_SITUATION = {
    without_source: [*WAYS_TO_ADD],
    edited: [*WAYS_TO_ADD],
    rolled_back: [*WAYS_TO_ADD],
    listed: [*WAYS_TO_START, *WAYS_TO_RESTART],
    missed: [*WAYS_TO_START, *WAYS_TO_RESTART, "repair"],
    wiped: [*WAYS_TO_START, *WAYS_TO_RESTART, "repair"],
    restart_pending: [*WAYS_TO_ADD, *WAYS_TO_START, "repair"],
}


@pytest.mark.parametrize("ray_version", ["", pytest.param("2.55", marks=pytest.mark.slow)], ids=["own Ray", "managed"])
@pytest.mark.parametrize(("situation", "way"), [(key, way) for key, ways in WAYS_BY_SITUATION.items() for way in ways])
def test_a_started_node_runs_the_code_of_the_cluster(tmp_path, monkeypatch, ray_version, situation, way):
    shop = Shop(tmp_path / "nodes", monkeypatch, ray_version=ray_version)
    assert shop.deploy("first").success
    assert shop.alice.start_cluster().success
    operator, code = situation(shop)
    assert not WAYS[way](operator)
    assert ("c" if way in WAYS_TO_ADD or situation is listed else "b") in shop.running()
    assert shop.running_code() == dict.fromkeys(shop.running(), code)


def test_no_rollback_brings_back_a_release_that_was_rolled_back(tmp_path, monkeypatch):
    shop = Shop(tmp_path / "cluster", monkeypatch, workers="a")
    assert all(shop.deploy(code).success for code in ("old", "good"))
    shop.alice.config.add_worker_ssh_host("late", 22)
    assert shop.deploy("bad").success
    assert shop.alice.deployment.rollback().success
    assert shop.deploy("canary", ["a"]).success
    assert "sage-cluster deploy --rollback a" in shop.alice.deployment.rollback().message
    assert shop.alice.deployment.rollback(names=["a"]).success
    assert shop.alice.start_cluster().success
    assert set(shop.running_code().values()) == {"good"}


@pytest.fixture
def rolled(tmp_path, monkeypatch):
    """A cluster whose head still runs "first", after a roll to "second"."""
    shop = Shop(tmp_path / "rolled", monkeypatch)
    assert shop.deploy("first").success
    assert shop.alice.start_cluster().success
    assert shop.deploy("second").success
    assert shop.alice.restart_cluster(rolling=True).success
    return shop


def test_a_former_head_joins_with_the_code_of_the_others(rolled):
    assert rolled.alice.move_head("c").success
    assert rolled.alice.scale_cluster("add", "head").success
    assert set(rolled.running_code().values()) == {"second"}


def test_workers_keep_the_release_that_only_the_head_runs_until_it_restarts(rolled):
    for code in ("third", "fourth"):
        assert rolled.deploy(code).success
    assert "first" in rolled.stored_code("a", "")
    assert rolled.alice.restart_cluster().success
    assert rolled.deploy("fifth").success
    assert "first" not in rolled.stored_code("a", "")
