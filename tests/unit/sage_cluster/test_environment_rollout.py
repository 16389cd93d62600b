"""Upgrades of a managed environment on simulated nodes."""

import pytest

from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import ConfigError
from tests.support import simulated_cluster
from tests.support.wheels import make_wheel

OWN = "head: {host: head}\nworkers_ssh_hosts: a, b\n"
FILE = OWN + "cluster: {python_version: 3.10, ray_version: 2.55}\n"


class Nodes(simulated_cluster.SimulatedCluster):
    def projects(self):
        """The name of the project that each running node has in its environment."""
        return {node: ray["release"].partition("-")[0] for node, ray in self.state()["ray"].items()}

    def release(self):
        """The release of Ray in the one environment that runs."""
        (name,) = {ray["environment"] for ray in self.raylets().values()}
        return simulated_cluster.get_ray_version(name)


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    dill = make_wheel(tmp_path, {"dill.py": b""}, name="dill")
    monkeypatch.setattr(WheelCache, "fetch_dependencies", lambda *_, **__: [dill])
    return Nodes(tmp_path / "nodes", monkeypatch)


@pytest.fixture
def cluster(nodes):
    """It runs Ray 2.55, and its file asks for 2.61."""
    cluster = nodes.operator("me", FILE)
    assert cluster.start_cluster().success
    cluster.config.set("cluster.ray_version", "2.61")
    return cluster


def test_a_colleague_with_an_old_file_adds_a_worker_with_the_same_files(nodes, cluster):
    colleague = nodes.operator("colleague", FILE)
    assert cluster.restart_cluster().success
    nodes.facts["c"] = {"machine": "aarch64"}
    assert colleague.scale_cluster("add", "c").success
    assert colleague.restart_cluster().success
    assert (nodes.release(), len(nodes.installed("c"))) == ("2.61", 1)


@pytest.mark.parametrize("action", ["start", "restart"])
def test_the_head_alone_does_not_start_outside_of_a_configured_image(nodes, action):
    head = nodes.operator("me", OWN + "cluster: {image: ray}").head
    assert "sage-cluster start" in getattr(head, action)().error
    assert not nodes.running()


def test_only_a_new_session_of_the_whole_cluster_switches(nodes, cluster):
    nodes.crash("a")
    assert "the cluster uses Python 3.10" in str(cluster.start_cluster().nodes[0].details["warnings"])
    assert cluster.restart_cluster(rolling=True).success
    assert "install Python 3.10" in cluster.restart_cluster(dry_run=True).nodes[1].details["steps"][0]
    assert (nodes.release(), len(nodes.installed("a"))) == ("2.55", 1)
    assert cluster.stop_cluster().success
    assert cluster.start_cluster().success
    assert nodes.release() == "2.61"


@pytest.mark.parametrize("node", ["head", "b"])
def test_a_failed_upgrade_is_undone_and_not_passed_on(nodes, cluster, node):
    nodes.failing = {(node, "2.61")}
    result = cluster.restart_cluster()
    assert (result.success, f"{node}: Ray crashed" in result.error, "runs again" in result.error) == (False, True, True)
    assert (nodes.release(), len(nodes.running())) == ("2.55", 3)
    assert nodes.operator("colleague", FILE).restart_cluster().success


def test_an_upgrade_that_was_interrupted_after_its_switch_is_still_undone(nodes, cluster, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr("sage_cluster.environment_rollout.start_cluster", interrupt)
        with pytest.raises(KeyboardInterrupt):
            cluster.restart_cluster()
    nodes.failing = {("head", "2.61")}
    assert "runs again" in nodes.operator("colleague", FILE).restart_cluster().error
    assert nodes.release() == "2.55"


@pytest.mark.parametrize("facts", [{"machine": "armv7l"}, {"libc": "musl libc"}, {"libc": "glibc 2.12"}])
def test_an_unsupported_worker_is_named_and_can_be_left_behind(nodes, cluster, facts):
    nodes.facts["b"] = facts
    assert next(iter(facts.values())) in cluster.restart_cluster().error
    assert (nodes.release(), len(nodes.installed("b"))) == ("2.55", 1)
    assert [node.name for node in cluster.restart_cluster(check=False).failed] == ["b"]
    assert nodes.release() == "2.61"


@pytest.fixture(params=[FILE, OWN], ids=["managed", "own Ray"])
def shop(request, nodes, tmp_path):
    """A cluster whose file names only requirements, and which got its project by `deploy --project`."""
    cluster = nodes.operator("me", request.param + "deploy: {requirements: [dill]}\n")
    assert cluster.start_cluster().success
    assert cluster.deployment.deploy(project=make_wheel(tmp_path, name="shop")).success
    assert cluster.restart_cluster().success
    cluster.config.save_config(
        {**cluster.config.load_config(), "cluster": {"python_version": "3.10", "ray_version": "2.61"}}
    )
    return cluster


CHANGES = {
    "upgrade": lambda cluster: cluster.restart_cluster(),
    "new worker": lambda cluster: cluster.scale_cluster("add", "c"),
    "new head": lambda cluster: cluster.move_head("c"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_deployed_code_reaches_each_new_environment_and_node(nodes, shop, change):
    assert CHANGES[change](shop).message == ""
    assert set(nodes.projects().values()) == {"shop"}
    assert ("c" in nodes.running()) == (change != "upgrade")


@pytest.mark.parametrize("change", CHANGES)
def test_deployed_code_is_copied_if_its_source_is_gone(nodes, shop, change, tmp_path):
    next(tmp_path.glob("shop-*.whl")).unlink()
    assert CHANGES[change](shop).message == ""
    assert set(nodes.projects().values()) == {"shop"}


@pytest.mark.parametrize("change", CHANGES)
def test_nothing_is_stopped_or_added_if_the_code_can_be_neither_built_nor_copied(nodes, shop, change, tmp_path):
    next(tmp_path.glob("shop-*.whl")).unlink()
    for blob in nodes.directory.glob("homes/**/blobs/*"):
        blob.unlink()
        blob.write_text("damaged")
    before = nodes.raylets()
    assert "cannot get the release shop" in CHANGES[change](shop).message
    assert nodes.raylets() == before


def test_a_project_that_was_configured_since_replaces_the_deployed_one(nodes, shop, tmp_path):
    shop.config.set("deploy.project", str(make_wheel(tmp_path, name="market")))
    assert shop.restart_cluster().success
    assert set(nodes.projects().values()) == {"market"}


def test_jobs_are_on_probation_only_during_an_upgrade(cluster, monkeypatch):
    probations, apply = [], simulated_cluster._Node.apply_work
    monkeypatch.setattr(
        simulated_cluster._Node,
        "apply_work",
        lambda node, spec: probations.append(spec["probation"]) or apply(node, spec),
    )
    cluster.config.set("work.jobs.etl", "run")
    assert [cluster.restart_cluster().message for _ in range(2)] == ["", ""]
    assert probations == [20, 0]


def test_a_cluster_moves_from_its_own_ray_and_back(nodes):
    assert nodes.operator("me", OWN).start_cluster().success
    nodes.failing = {("a", "2.55")}
    assert "runs again with the nodes' own" in nodes.operator("me", FILE).restart_cluster().error
    nodes.failing = set()
    for text, expected in ((FILE, "2.55"), (OWN, "")):
        assert nodes.operator("me", text).restart_cluster().success
        assert nodes.release() == expected


def test_the_head_moves_to_a_bare_machine_without_an_upgrade(nodes, cluster):
    assert cluster.move_head("c").success
    assert (nodes.release(), nodes.running()) == ("2.55", {"a", "b", "c"})


def test_one_version_alone_is_refused(nodes):
    with pytest.raises(ConfigError, match="needs both"):
        nodes.operator("me", OWN + "cluster: {ray_version: 2.55}").start_cluster()
