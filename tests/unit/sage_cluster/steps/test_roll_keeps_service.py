"""A rolling restart keeps a simulated Serve application up, and on one release."""

from contextlib import suppress

import pytest

from sage_cluster import ClusterManager
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.on_node.errors import CannotError
from sage_cluster.provisioning.prepare import Preparation
from sage_cluster.provisioning.release_record import Pin
from sage_cluster.steps.application_pin import ApplicationPinner
from sage_cluster.steps.declared_work import DeclaredWork
from sage_cluster.steps.roll_guard import RollGuard
from sage_cluster.supervision.repair import Repairer
from tests.support import simulated_cluster
from tests.support.shop import repair
from tests.support.simulated_serve import ServingShop

OLD, NEW = ("old", "old"), ("new", "new")
SINGLE_REPLICA = {
    "target_num_replicas": 1,
    "replicas": [{"replica_id": "only", "node_id": "head", "state": "RUNNING"}],
}


def start(tmp_path, monkeypatch, **options):
    shop = ServingShop(tmp_path / "cluster", monkeypatch, **options)
    assert shop.deploy("old").success
    assert shop.alice.start_cluster().success
    assert shop.watch() == {OLD}
    return shop


@pytest.fixture
def shop(tmp_path, monkeypatch):
    return start(tmp_path, monkeypatch)


def roll(shop, code=None, **options):
    assert code is None or shop.deploy(code).success
    return shop.alice.restart_cluster(rolling=True, **options)


def repair_head(shop):
    assert repair(shop.bob, "head") == {}
    context = ClusterContext.of(shop.bob.config)
    with Repairer(context).hold_cluster_lock("work"):
        DeclaredWork(context).restore_workloads()
    assert shop._session == shop.raylets()["head"]["session"]


def get_node_ids(shop):
    return {name: ray["node_id"] for name, ray in shop.raylets().items()}


def test_the_next_worker_waits_for_the_replica(shop):
    assert roll(shop).message == ""
    assert (shop.fewest, len(shop._running())) == (1, 2)


def test_every_answer_is_of_one_release(shop):
    result = roll(shop, "new")
    assert [(each.name, each.success) for each in result.nodes] == [
        ("a", True),
        ("b", True),
        ("application shop", True),
    ]
    assert (shop.fewest, shop.answers, shop.watch()) == (1, {OLD, NEW}, {NEW})
    assert shop.running_code() == {"head": "old", "a": "new", "b": "new"}


@pytest.mark.parametrize("later", ["reconcile", "crash", "reinstall", "deploy", "scale add"])
def test_the_application_keeps_the_rolled_release(shop, later):
    assert roll(shop, "new").success
    replicas = [each.id for each in shop._running()]
    if later == "deploy":
        assert all(shop.deploy(f"later {number}").success for number in range(5))
    if later in {"crash", "reinstall", "deploy"}:
        (shop.reinstall if later == "reinstall" else shop.crash)("head")
        repair_head(shop)
    else:
        assert later == "reconcile" or shop.bob.scale_cluster("add", "c").success
        assert shop.bob.reconcile_cluster().success
    assert shop.watch() == {NEW}
    assert (replicas == [each.id for each in shop._running()]) is (later in {"reconcile", "scale add"})


def test_a_full_restart_ends_the_pin(shop):
    assert roll(shop, "new").success
    assert shop.deploy("third").success
    assert shop.alice.restart_cluster().success
    assert (shop.watch(), shop._pin) == ({("third", "third")}, [])


def test_a_rollback_is_rolled_out_too(shop):
    assert roll(shop, "new").success
    assert shop.alice.deployment.rollback().success
    assert roll(shop).success
    assert (shop.fewest, shop.answers, shop.watch()) == (1, {OLD, NEW}, {OLD})


@pytest.mark.parametrize("is_one_down", [False, True])
def test_a_broken_release_is_put_back(shop, is_one_down):
    before = get_node_ids(shop)
    if is_one_down:
        shop.crash("b")
    result = roll(shop, "broken")
    assert not result.success
    assert "FileNotFoundError: model.bin" in result.message
    assert "was put back" in result.message
    assert (shop.fewest, shop.watch(), shop.fewest) == (1, {OLD}, 2)
    assert set(shop.running_code().values()) == {"old"}
    assert get_node_ids(shop)["a"] == before["a"]


def test_settings_without_room_for_a_replica_are_put_back_and_stay_pending(shop):
    shop.alice.config.set("worker.num_cpus", 0)
    for _ in range(2):
        result = roll(shop, "new")
        assert "replicas of Model (1 of 2)" in result.message
        assert (shop.fewest, shop.watch(), shop.fewest) == (1, {OLD}, 2)
        assert set(shop.running_code().values()) == {"old"}
        shop.crash("a")
        assert repair(shop.bob, "a") == {}
        assert [shop.raylets()[name]["num_cpus"] for name in "ab"] == [1, 1]
        shop.watch()


@pytest.mark.parametrize("code", ["new", "broken"])
@pytest.mark.parametrize("questions", [2, 5, 11, 14])
def test_a_repeated_roll_still_protects_the_application(shop, code, questions):
    counter = iter(range(questions))

    def interrupt():
        if next(counter, None) is None:
            shop.on_question = lambda: None
            raise KeyboardInterrupt

    shop.on_question = interrupt
    with suppress(KeyboardInterrupt):  # a broken release may have been put back by then
        roll(shop, code)
    shop.on_question = lambda: None
    assert shop.bob.restart_cluster(rolling=True).success is (code == "new")
    assert shop.answers <= {OLD, NEW}
    assert (shop.fewest, shop.watch(), shop.fewest) == (1, {NEW if code == "new" else OLD}, 2)


def test_a_head_that_dies_under_an_unproven_release_comes_back_with_the_old_one(shop):
    def interrupt():
        if shop._pin:
            raise KeyboardInterrupt

    shop.on_question = interrupt
    with pytest.raises(KeyboardInterrupt):
        roll(shop, "broken")
    shop.crash("head")
    repair_head(shop)
    assert shop.watch() == {OLD}


@pytest.mark.parametrize("rolling", [False, True])
@pytest.mark.parametrize(("names", "answer"), [(["a"], OLD), (None, NEW)])
def test_a_restart_of_workers_mixes_no_releases(shop, rolling, names, answer):
    assert shop.deploy("new").success
    assert shop.alice.workers.restart_workers(names=names, rolling=rolling).success
    assert shop.answers <= {OLD, NEW}
    assert shop.watch() == {answer}


RESTARTS = {
    "roll": roll,
    "unchecked roll": lambda shop: roll(shop, check=False),
    "dry run": lambda shop: roll(shop, dry_run=True),
    "worker restart": lambda shop: shop.alice.workers.restart_workers(),
}


@pytest.mark.parametrize("command", RESTARTS)
@pytest.mark.parametrize("layout", ["composed", "undeclared", "two applications"])
def test_releases_mix_within_a_request_only_if_the_file_allows_it(tmp_path, monkeypatch, layout, command):
    shop = start(tmp_path, monkeypatch, is_declared=layout != "undeclared")
    shop.other_deployments = {"Prices": SINGLE_REPLICA} if layout == "composed" else {}
    shop.other_applications = ["prices"] if layout == "two applications" else []
    assert RESTARTS[command](shop).success
    assert shop.watch() == {OLD}
    assert shop.deploy("new").success
    before = get_node_ids(shop)
    result = RESTARTS[command](shop)
    assert not result.success
    assert all(text in result.message for text in ("application shop", "'sage-cluster restart'", "work.mix_releases"))
    assert (get_node_ids(shop), shop._pin, shop.watch()) == (before, [], {OLD})
    shop.alice.config.set("work.mix_releases", True)
    assert RESTARTS[command](shop).success
    assert shop.running_code()["b"] == ("old" if command == "dry run" else "new")


@pytest.mark.parametrize("may_mix", [False, True])
def test_an_application_starts_unpinned_on_two_releases_only_if_the_file_allows_it(shop, monkeypatch, may_mix):
    def fail(_self, node, _release):
        raise NodeError("no space left", where=node.name, fix="make room")

    assert shop.deploy("new").success
    assert shop.alice.workers.restart_workers(names=["a"]).success
    shop.alice.config.set("work.mix_releases", may_mix)
    context = ClusterContext.of(shop.alice.config)
    with monkeypatch.context() as full_disk:
        full_disk.setattr(Preparation, "supply_pinned_release", fail)
        with Repairer(context).hold_cluster_lock("work"):
            ApplicationPinner(context).save(Pin())
            result = DeclaredWork(context).start_workloads(remove_if_empty=False)
    assert (result.success, "no space left" in result.message) == (may_mix, not may_mix)
    assert shop.alice.reconcile_cluster().success
    assert all(built == imported for built, imported in shop.watch())


def test_workers_change_their_release_past_a_silent_serve_only_unchecked(shop):
    shop.problem = "the dashboard did not answer"
    assert shop.alice.workers.restart_workers().success
    assert shop.deploy("new").success
    assert "Serve did not list its applications" in shop.alice.workers.restart_workers().message
    assert shop.running_code()["a"] == "old"
    assert shop.alice.workers.restart_workers(check=False).success


def test_a_composed_application_that_keeps_its_release_forbids_no_roll(shop):
    shop.other_deployments = {"Prices": SINGLE_REPLICA}
    assert shop.deploy("new").success
    assert shop.alice.workers.restart_workers(names=["a"], rolling=True).success
    assert shop.answers == {OLD}


def test_an_undeclared_application_is_waited_for(tmp_path, monkeypatch):
    shop = start(tmp_path, monkeypatch, is_declared=False)
    shop.alice.config.set("work.mix_releases", True)
    assert "FileNotFoundError: model.bin" in roll(shop, "broken").message
    assert (shop.fewest, shop.watch(), shop.fewest) == (1, {OLD}, 2)


@pytest.mark.parametrize("text", ["the only replica of shop/Prices before", "has scaled Rare to zero"])
def test_the_limits_of_a_move_are_named_before_it_begins(shop, text):
    shop.other_deployments = {"Rare": {"target_num_replicas": 0, "replicas": []}, "Prices": SINGLE_REPLICA}
    shop.alice.config.set("work.mix_releases", True)
    assert roll(shop).warnings == []
    assert shop.deploy("new").success
    assert text in str(shop.alice.restart_cluster(rolling=True, dry_run=True).warnings)
    phases = []
    cluster = ClusterManager(shop.alice.config, report=lambda _, phase: phases.append(phase))
    assert text in str(cluster.restart_cluster(rolling=True).warnings)
    assert text in " ".join(phases).partition("moving to the release")[0]


@pytest.mark.parametrize("is_single", [False, True])
def test_only_the_move_of_a_single_replica_is_an_outage(shop, is_single):
    shop.other_deployments = {"Prices": SINGLE_REPLICA} if is_single else {}
    assert RollGuard(ClusterContext.of(shop.alice.config)).find_outages("ab") == {}
    assert shop.deploy("new").success
    assert list(RollGuard(ClusterContext.of(shop.alice.config)).find_outages("ab")) == ["application shop"] * is_single


def reject_variable(monkeypatch, name, moment):
    """Make one raylet fail with the variable BAD: at its start, before it joins, or at Serve's next poll."""
    start_node, list_applications = simulated_cluster._Node.start, simulated_cluster._Node.list_applications

    def crash(node):
        if "BAD" in node._rays.get(name, {}).get("env", {}):
            del node._rays[name]

    def start_or_fail(node, spec):
        if (spec["name"], moment) == (name, "start") and "BAD" in spec["env"]:
            raise CannotError("Ray crashed")
        answer = start_node(node, spec)
        if moment == "join":
            crash(node)
        return answer

    def poll(node, spec):
        crash(node)
        return list_applications(node, spec)

    monkeypatch.setattr(simulated_cluster._Node, "start", start_or_fail)
    monkeypatch.setattr(simulated_cluster._Node, "list_applications", poll)


@pytest.mark.parametrize("code", [None, "new"])
@pytest.mark.parametrize("moment", ["start", "join", "later"])
@pytest.mark.parametrize("name", "ab")
def test_a_worker_that_fails_to_start_is_put_back(shop, monkeypatch, name, moment, code):
    reject_variable(monkeypatch, name, moment)
    shop.alice.config.set("worker.env", {"BAD": "95"})
    for _ in range(2):  # the edit stays pending
        result = roll(shop, code)
        assert not result.success
        assert "was put back" in result.message
        assert ("Ray crashed" in result.message) is (moment == "start")
        assert (shop.fewest, shop.watch(), shop.fewest) == (1, {OLD}, 2)
        assert shop.running_code() == dict.fromkeys(["head", "a", "b"], "old")
        shop.crash(name)
        assert repair(shop.bob, name) == {}
        assert not any("BAD" in ray["env"] for ray in shop.raylets().values())
        shop.watch()


def test_settings_with_which_the_workers_start_stay(shop, monkeypatch):
    reject_variable(monkeypatch, "a", "start")
    shop.alice.config.set("worker.env", {"GOOD": "1"})
    assert roll(shop).success
    assert all("GOOD" in shop.raylets()[name]["env"] for name in "ab")


def test_no_other_worker_goes_while_one_cannot_be_put_back(shop):
    shop.failing.add(("b", ""))
    result = roll(shop, "new")
    assert "b could not be put back" in result.message
    assert (shop.fewest, shop.running()) == (1, {"head", "a"})


def test_an_application_that_was_down_is_named_and_does_not_block(shop):
    assert shop.deploy("broken").success
    assert shop.alice.restart_cluster().success
    assert shop.watch() == set()
    result = roll(shop)
    assert result.success
    assert "the application shop is UNHEALTHY already" in result.warnings[0]


def test_nothing_stops_while_serve_does_not_answer(shop):
    shop.problem, before = "the dashboard did not answer", get_node_ids(shop)
    assert "Serve did not list its applications" in roll(shop).message
    assert get_node_ids(shop) == before
    result = roll(shop, check=False)
    assert result.success
    assert "neither waited for" in result.warnings[0]


@pytest.mark.parametrize("check", [True, False])
def test_a_restart_that_cannot_pin_the_release_stops_no_worker_unless_unchecked(shop, monkeypatch, check):
    def fail(*_):
        raise NodeError("the disk is full", where="worker-1")

    assert shop.deploy("new").success
    before = get_node_ids(shop)
    monkeypatch.setattr("sage_cluster.steps.application_pin.ApplicationPinner.supply", fail)
    result = shop.alice.workers.restart_workers(check=check)
    assert (result.success, "the disk is full" in result.message) == (not check, check)
    assert (get_node_ids(shop) == before) == check
