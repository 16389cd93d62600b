"""Every command that stops a node names the work that ends with it, and nothing else."""

from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.cli import call, questions
from sage_cluster.cli.call import CliInvocation
from sage_cluster.cli.main import main
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.steps.losses import find_final_losses
from tests.support.played_nodes import play_nodes

CONFIG = """head: {host: head}
ssh: {workers: [{host: a, labels: {tier: gold}, env: {PASSWORD: made-up}}, {host: b}]}
recovery: {enabled: false}
"""
HARMLESS = [("replica", "shop/Front", "a"), ("replica", "shop/Front", "head"), ("ray", "proxy", "a")]
LOST = [("job", "train-1", "a"), ("replica", "shop/Cart", "a"), *[("actor", "Counter", "a")] * 2]
NAMES = "the job train-1, the last replica of shop/Cart, 2 actors Counter without restarts"
WORKER_COMMANDS = {
    "worker stop": lambda cluster: cluster.workers.stop_workers(names=["a"]),
    "worker stop --drain": lambda cluster: cluster.workers.stop_workers(names=["a"], drain=True),
    "worker restart": lambda cluster: cluster.workers.restart_workers(names=["a"]),
    "restart --rolling": lambda cluster: cluster.restart_cluster(rolling=True),
    "restart --rolling --dry-run": lambda cluster: cluster.restart_cluster(rolling=True, dry_run=True),
    "scale remove": lambda cluster: cluster.scale_cluster("remove", "a"),
    "scale remove --dry-run": lambda cluster: cluster.scale_cluster("remove", "a", dry_run=True),
}
CLUSTER_COMMANDS = {
    "stop": lambda cluster: cluster.stop_cluster(),
    "stop --dry-run": lambda cluster: cluster.stop_cluster(dry_run=True),
    "restart": lambda cluster: cluster.restart_cluster(),
    "restart --dry-run": lambda cluster: cluster.restart_cluster(dry_run=True),
    "head stop": lambda cluster: cluster.head.stop(),
    "head restart": lambda cluster: cluster.head.restart(),
}


@pytest.fixture
def nodes(monkeypatch):
    nodes = play_nodes(monkeypatch)
    nodes.running = {"head", "a", "b"}
    monkeypatch.setattr(RayNodes, "drain", lambda *_, **__: None)
    monkeypatch.setattr(RayNodes, "wait_for_raylet_exit", lambda _, node, timeout: node.name == "b")
    return nodes


@pytest.fixture
def cluster(tmp_path, nodes):
    (path := tmp_path / "config.yaml").write_text(CONFIG)
    return ClusterManager(ConfigManager(path))


def host(nodes, work):
    nodes.work = [dict(zip(("kind", "name", "node"), each, strict=True)) for each in work]


@pytest.mark.parametrize("command", [*WORKER_COMMANDS, *CLUSTER_COMMANDS])
def test_the_work_that_ends_is_named_once(cluster, nodes, command):
    host(nodes, [*LOST, ("restartable", "Cache", "a")])
    result = (WORKER_COMMANDS | CLUSTER_COMMANDS)[command](cluster)
    assert result.success
    assert [NAMES in warning for warning in result.warnings if "its stop ends" in warning] == [True]
    assert "Cache" not in str(result.warnings)


@pytest.mark.parametrize("command", WORKER_COMMANDS)
def test_nothing_is_said_when_nothing_is_lost(cluster, nodes, monkeypatch, command):
    host(nodes, HARMLESS)
    monkeypatch.setattr(RayNodes, "drain", lambda *_, **__: host(nodes, HARMLESS[1:]))
    assert [each for each in WORKER_COMMANDS[command](cluster).warnings if "its removal" not in each] == []


@pytest.mark.parametrize("command", ["worker stop --drain", "restart --rolling", "scale remove"])
def test_a_replica_that_outlasts_the_drain_is_named(cluster, nodes, command):
    host(nodes, HARMLESS)
    assert "the requests that its replicas of shop/Front are serving" in str(WORKER_COMMANDS[command](cluster).warnings)


@pytest.mark.parametrize("command", ["restart --rolling", "worker restart --rolling a"])
@pytest.mark.parametrize(
    ("work", "is_terminal", "options", "asks"),
    [
        (LOST, True, [], True),
        (LOST, True, ["--yes"], False),
        (LOST, False, ["--yes"], False),
        (HARMLESS, True, [], False),
    ],
)
def test_a_roll_asks_at_a_terminal_before_it_ends_work(
    cluster, nodes, monkeypatch, command, work, is_terminal, options, asks
):
    host(nodes, work)
    for module in (call, questions):
        monkeypatch.setattr(
            module, "sys", SimpleNamespace(**vars(module.sys) | {"stdin": SimpleNamespace(isatty=lambda: is_terminal)})
        )
    result = CliRunner().invoke(main, ["--config", str(cluster.config.path), *command.split(), *options], input="n\n")
    assert ("[y/N]" in result.output, "stop a" in nodes.did) == (asks, not asks), result.output
    assert not asks or NAMES in result.output.partition("[y/N]")[0]


@pytest.mark.parametrize("command", ["restart --rolling", "worker restart --rolling a", "scale remove a"])
@pytest.mark.parametrize(
    ("work", "is_refused"),
    [(LOST, True), ([*HARMLESS, ("restartable", "Cache", "a"), ("job", "other", "head")], False)],
)
def test_without_a_terminal_only_work_that_would_end_for_good_is_refused(cluster, nodes, command, work, is_refused):
    host(nodes, work)
    result = CliRunner().invoke(main, ["--config", str(cluster.config.path), *command.split()])
    assert (result.exit_code, "stop a" in nodes.did) == (int(is_refused), not is_refused), result.output
    assert ("the job train-1, 2 actors Counter" in result.output) == is_refused


@pytest.mark.parametrize("is_running", [True, False])
def test_unknown_work_refuses_only_the_removal_of_a_running_worker(cluster, nodes, monkeypatch, is_running):
    nodes.running -= set() if is_running else {"a"}
    monkeypatch.setattr(RayNodes, "call", lambda *_: {"work": [], "problem": "timed out"})
    assert find_final_losses(cluster._context, ["a"]) == ({"a": "unknown work (timed out)"} if is_running else {})


@pytest.mark.parametrize("finishes", [False, True])
def test_a_drain_names_a_script_that_it_ends_and_none_that_finished(cluster, nodes, monkeypatch, finishes):
    host(nodes, [("job", "01000000", "a")])
    has_exited = iter([False, False, True] if finishes else [False, True])

    def wait(*_):
        host(nodes, [])  # Ray lists the job as finished in both cases
        return next(has_exited)

    monkeypatch.setattr(RayNodes, "wait_for_raylet_exit", wait)
    assert ("01000000" in str(cluster.workers.stop_workers(names=["a"], drain=True).warnings)) != finishes


def test_a_drain_names_the_actors_that_ray_restarts(cluster, nodes):
    host(nodes, [("restartable", "Phoenix", "a")])
    assert "restarts its actors (Phoenix)" in str(cluster.workers.stop_workers(names=["a"], drain=True).warnings)


def test_a_replica_that_the_drain_has_moved_is_not_lost(cluster, nodes, monkeypatch):
    host(nodes, [("replica", "shop/Cart", "a")])
    monkeypatch.setattr(RayNodes, "drain", lambda *_, **__: host(nodes, [("replica", "shop/Cart", "b")]))
    assert cluster.workers.stop_workers(names=["a"], drain=True).warnings == []
    assert (nodes.running, cluster.workers.list_workers()) == ({"head", "b"}, ["a", "b"])


@pytest.mark.parametrize("dry_run", [False, True])
def test_a_removal_prints_the_dropped_settings_but_no_secret(cluster, dry_run):
    warnings = str(cluster.scale_cluster("remove", "a", dry_run=dry_run).warnings)
    assert ('{"tier": "gold"}' in warnings, "PASSWORD" in warnings, "made-up" in warnings) == (True, True, False)


@pytest.mark.parametrize(
    ("scope", "names"), [("cluster", ()), ("head", ()), ("workers", ["a"]), ("addresses", ["a:22"])]
)
def test_the_question_follows_the_names(cluster, nodes, monkeypatch, capsys, scope, names):
    host(nodes, LOST)
    shown = []
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr(questions, "confirm", lambda *_: shown.append(capsys.readouterr().err))
    questions.confirm_stop(CliInvocation(cluster.config.path, 0), "Stop?", False, scope, names)
    assert NAMES in shown[0]
