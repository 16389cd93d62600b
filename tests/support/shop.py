"""A simulated cluster with a project of one file. A version of the code is that file's text; "" means no code."""

from pathlib import Path

from sage_cluster.context import ClusterContext
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.repair import Repairer
from tests.support.projects import HERE, lay_out
from tests.support.simulated_cluster import SimulatedCluster
from tests.support.wheels import make_wheel

MODULE = "price.py"


class Shop(SimulatedCluster):
    """Alice has the project's source, and Bob has not. An empty ``ray_version`` means the nodes' own Ray."""

    def __init__(self, directory, monkeypatch, *, head="head", workers="ab", ray_version="", num_cpus=1):
        super().__init__(directory, monkeypatch)
        self.project = directory / "shop"
        text = f"head: {{host: {head}}}\nworkers_ssh_hosts: {','.join(workers)}\nworker: {{num_cpus: {num_cpus}}}\n"
        text += "recovery: {enabled: false}\n"
        if ray_version:
            text += f"cluster: {{python_version: 3.10, ray_version: {ray_version}}}\n"
        self.alice = self.operator("alice", f"{text}deploy: {{project: {self.project}}}\n")
        self.bob = self.operator("bob", text)

    def add_dependency_per_processor(self, monkeypatch):
        """Make the packages of one release, and so their names, differ between processors."""
        lay_out(self.project, {"requirements.txt": "fast\n"})
        wheels = {
            machine: [make_wheel(self.directory / machine, {"fast.py": machine.encode()}, name="fast")]
            for machine in ("x86_64", "aarch64")
        }
        monkeypatch.setattr(WheelCache, "fetch_dependencies", lambda _, __, platform, *___: wheels[platform.machine])

    def edit(self, code):
        lay_out(self.project, {MODULE: code})

    def deploy(self, code, names=None):
        self.edit(code)
        return self.alice.deployment.deploy(names=names)

    def deploy_with_earlier_release(self, code):
        """Deploy as release 0.4.0 does, which only moves the nodes' links. All processors get the same package."""
        project = lay_out(self.directory / "colleague/shop", {MODULE: code})
        package = self.bob.deployment.create_deployment_package(project, HERE)
        for deployer, node in self._iter_reachable():
            session = deployer.open_session(node, releases_to_keep=3, timeout=60)
            deployer.deploy(session, package, timeout=60, report=lambda _: None)

    def roll_back_with_earlier_release(self):
        for deployer, node in self._iter_reachable():
            deployer.rollback(node, timeout=60, operation_id="")

    def _iter_reachable(self):
        context = ClusterContext.of(self.bob.config)
        context.coordinator.fetch_shared_config()
        config = context.config.load()
        for node in (get_head_node(config), *get_worker_nodes(config)):
            if node.name not in self.away:
                yield NodeDeployer(context.pool), node

    def running_code(self):
        """The version that a task would import on each running node."""
        return {name: read_code(ray["pythonpath"]) for name, ray in self.raylets().items()}

    def stored_code(self, name, environment):
        return set(map(read_code, self.sage_home(name, environment).glob("deploy/releases/*/site")))


def read_code(site):
    return Path(site, MODULE).read_text() if site else ""


def repair(operator, *names):
    """Repair nodes as the operator's supervisor does. Returns the errors by node."""
    outcome = Repairer(ClusterContext.of(operator.config)).repair(dict.fromkeys(names, RepairAction.START))
    assert not outcome.is_deferred
    return {name: message for name, message in outcome.message_by_node.items() if message != "started"}
