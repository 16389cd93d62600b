"""Runs random operations and faults on simulated nodes, and compares the nodes with a model after each step.

`python -m tests.support.random_operations --minutes 20` tries new seeds, and `--seed` repeats one.
"""

import argparse
import random
import re
import tempfile
import time
from itertools import count
from pathlib import Path

import pytest

from sage_cluster.errors import ConnectTimeoutError, OtherClusterError
from tests.support.cluster_model import ClusterModel, Raylet
from tests.support.shop import Shop, read_code, repair
from tests.support.simulated_cluster import SHARED_DISK, get_ray_version

MACHINES = ("h", "n1", "n2", "n3", "n4", "n5", "n6")
RAY_VERSIONS = ("", "2.55", "2.61")
STEPS = 40
WEIGHTS = {}


def step(weight):
    """Register a method of Scenario as a random step. It does nothing where it does not apply."""

    def register(method):
        WEIGHTS[method] = weight
        return method

    return register


class Scenario:
    """Faults spare the last reachable copy of a version in use, so only an absent node may fail an operation."""

    def __init__(self, directory, monkeypatch, seed):
        self.rng = rng = random.Random(seed)
        self.model = model = ClusterModel("h", list(MACHINES[1 : rng.choice((3, 4, 5))]), rng.choice(RAY_VERSIONS[:2]))
        self.shop = Shop(directory, monkeypatch, head="h", workers=model.workers, ray_version=model.ray_version)
        self.shop.facts[arm := rng.choice(MACHINES)] = {"machine": "aarch64"}
        self.shop.add_dependency_per_processor(monkeypatch)
        self.alice, self.bob, self.away = self.shop.alice, self.shop.bob, self.shop.away
        self.operator = self.alice
        self.alices_cpus, self.alices_ray_version = model.num_cpus, model.ray_version
        self.versions = (f"v{number}" for number in count(1))
        self.checkout = self.environment = ""
        self.supervised = set()
        self.is_unrecorded = False  # only the nodes' links show the last deployment
        self.log = [f"seed {seed}: workers {model.workers}, Ray {model.ray_version or 'of the nodes'}, ARM on {arm}"]

    def run(self, steps):
        self.edit_checkout()
        if self.rng.random() < 0.6:
            self.deploy()
        elif self.model.ray_version:  # the first start builds the project
            self.model.deploy(self.checkout, is_from_checkout=True)
        self.start()
        self.bob.status_cluster()  # an unused file would replace the definition of a stopped cluster
        self.check()
        # Leaving out some kinds of step makes long chains of the others more likely.
        weights = [weight * self.rng.choice((0.1, 1, 1, 3)) for weight in WEIGHTS.values()]
        while (length := len(self.log)) < steps:
            self.operator = self.rng.choice((self.alice, self.bob))
            self.rng.choices(list(WEIGHTS), weights)[0](self)
            if len(self.log) > length:
                if self.is_unrecorded and not self.model.raylets:  # nothing shows whether a restart followed
                    self.model.apply_deployment()
                self.check()
        self.operator = self.alice
        self.plug_in()
        if not self.model.deployed.code:
            self.deploy()
        self.restart()
        self.check()

    def check(self):
        if self.model.head not in self.shop.running():
            for name in self.shop.running():  # a raylet exits when it has lost its head
                self.shop.crash(name)
        assert read_raylets(self.shop) == self.model.raylets, f"the nodes run {read_raylets(self.shop)}"
        assert len({ray["gcs_address"] for ray in self.shop.raylets().values()}) <= 1, "the nodes disagree on the port"
        if environments := {ray["environment"] for ray in self.shop.raylets().values()}:
            (self.environment,) = environments
        for name, ray in self.shop.raylets().items():
            if ray["temp_dir"].startswith(SHARED_DISK):
                assert self.shop.claims().get(ray["temp_dir"]) == name, f"the claims are {self.shop.claims()}"
        assert self._can_spare(), "a version in use was deleted"
        self._check_status(self.operator)

    def _check_status(self, operator):
        model, status, rays = self.model, operator.status_cluster(), self.shop.state()["ray"]
        assert all(ray["joined"] for ray in rays.values())
        assert {node.name for node in status.nodes} == set(model.nodes)

        def named_with(word):
            return set(re.findall(r"\w+", " ".join(line for line in status.warnings if word in line))) & set(rays)

        cpus = self.alices_cpus if operator is self.alice else model.num_cpus
        outdated = {name for name, ray in model.raylets.items() if ray.num_cpus not in (None, cpus)}
        assert named_with("running one in num_cpus") == outdated, status.warnings
        for node in status.nodes:
            assert node.release == rays.get(node.name, {}).get("release", ""), node
        pending = {name for name, ray in model.raylets.items() if ray.code != model.deployed.get(name)}
        assert status.restart_pending == bool(pending), status.warnings
        different = {name for name, ray in model.raylets.items() if ray.code != model.running.code}
        if len({ray.code for ray in model.raylets.values()}) > 1:
            assert different <= named_with("release"), status.warnings
        unlinked = {name for name in rays if self._read_linked_code(name) != model.deployed.get(name)}
        named = {*pending, *unlinked, *(model.deployed.exceptions.keys() & rays)}
        if len(rays) < 6:  # a warning names up to five nodes
            assert named <= named_with("release"), status.warnings
        assert named_with("release") <= named | different, status.warnings

    def _note(self, text):
        self.log.append(f"{self.operator.config.path.parent.name}: {text}")

    def _expect(self, result, names):
        """Check that an operation on these nodes has failed for the absent ones alone."""
        absent = self.away.keys() & names
        assert ({node.name for node in result.failed}, result.success) == (absent, not absent), result.message

    def _reachable(self, names):
        return [name for name in names if name not in self.away]

    def _stored_code(self, *excluded):
        names = set(self._reachable(self.model.nodes)).difference(excluded)
        return {""}.union(*(self.shop.stored_code(name, self.environment) for name in names))

    def _can_spare(self, *names):
        choices = self.model.deployed, self.model.running
        needed = {code for choice in choices for code in (choice.code, *choice.exceptions.values())}
        return needed <= self._stored_code(*names)

    def _pick(self, names):
        return self.rng.sample(names, self.rng.choice((1, 1, self.rng.randint(1, len(names)))))

    @property
    def _is_up(self):
        return self.model.head in self.model.raylets

    @property
    def _changes_environment(self):
        return self.operator is self.alice and self.alices_ray_version != self.model.ray_version

    def _model_start(self, names, *, is_repair=False, is_move=False):
        model = self.model
        self.is_unrecorded = False
        stopped = [name for name in self._reachable(names) if name not in model.raylets]
        if not (is_repair or is_move):
            self.supervised.update(names)
            if model.head in stopped:
                model.apply_deployment()
            model.running.assign({name: code for name, code in model.deployed.exceptions.items() if name in stopped})
        cpus = self.alices_cpus if self.operator is self.alice else model.num_cpus
        for name in stopped:
            model.start(name, cpus)
        if not is_repair and any(model.raylets[name].num_cpus == cpus for name in self._reachable(names)):
            model.num_cpus = cpus

    def _model_record(self):
        self.is_unrecorded = False
        if not self.supervised:  # a stopped cluster needs no restart
            self.model.apply_deployment()

    def _model_cluster_start(self):
        if self._changes_environment and not self._is_up:
            self.model.change_environment(self.alices_ray_version, self.checkout)
        elif self._changes_environment and not self.model.deployed.get(
            self.model.head
        ):  # the first build is not put off
            self.model.deploy(self.checkout, is_from_checkout=True)
        self._model_start(self.model.nodes)

    @step(2)
    def edit_checkout(self):
        self.checkout = next(self.versions)
        self.log.append(f"the checkout is {self.checkout}")
        self.shop.edit(self.checkout)

    @step(1)
    def edit_setting(self):
        self.alices_cpus = self.rng.randint(1, 4)
        self.log.append(f"alice sets num_cpus to {self.alices_cpus}")
        self.alice.config.set("worker.num_cpus", self.alices_cpus)

    @step(1)
    def edit_place(self):
        number = self.rng.randint(1, 3)
        values = {
            "head.head_port": 6379 + number,
            "head.dashboard_port": 8265 + number,
            "worker.labels": {"a": f"{number}"},
        }
        values |= {f"worker.{name}": f"/disk{number}/{name}" for name in ("temp_dir", "log_dir")}
        key, value = self.rng.choice(list(values.items()))
        self.log.append(f"alice sets {key} to {value}")
        self.alice.config.set(key, value)

    @step(1)
    def share_a_disk(self):
        """One directory for all workers serves the first that starts there. The second keeps running where it is."""
        running = [name for name in self.model.workers if name in self.model.raylets]
        if len(running) < 2 or self._changes_environment:
            return
        self.operator, (first, second) = self.alice, self.rng.sample(running, 2)
        self._note(f"sets worker.temp_dir to {(temp_dir := f'{SHARED_DISK}/ray{len(self.log)}')}")
        self.alice.config.set("worker.temp_dir", temp_dir)
        self._restart_workers([first])
        self._note(f"worker restart {second}, which is refused")
        before = self.shop.raylets()
        assert "their disk is shared" in self.alice.workers.restart_workers(names=[second]).message
        assert self.shop.raylets() == before
        self.alice.config.set("worker.temp_dir", f"{SHARED_DISK}/{{name}}")
        self._restart_workers([second])

    @step(1)
    def use_a_second_file(self):
        if self._is_up:
            before, command = self.shop.state(), self.rng.choice(("start", "stop", "restart"))
            self.log.append(f"a second file with another port: {command}")
            second = self.shop.operator(
                f"second-{len(self.log)}", f"head: {{host: {self.model.head}, head_port: 7000}}\n"
            )
            with pytest.raises(OtherClusterError):
                getattr(second, f"{command}_cluster")()
            assert self.shop.state() == before

    @step(1)
    def edit_environment(self):
        self.alices_ray_version = version = self.rng.choice(RAY_VERSIONS)
        self.log.append(f"alice sets ray_version to {version!r}")
        section = {"python_version": "3.10", "ray_version": version} if version else {}
        self.alice.config.save_config({**self.alice.config.load_config(), "cluster": section})

    @step(4)
    def deploy(self):
        if self.rng.random() < 0.8:
            self.checkout = next(self.versions)
        self.log.append(f"alice: deploy {self.checkout}")
        self._expect(self.shop.deploy(self.checkout), self.model.nodes)
        self.model.deploy(self.checkout, is_from_checkout=True)
        self._model_record()

    @step(1)
    def deploy_with_failures(self):
        self.checkout, names = next(self.versions), self._pick(self.model.nodes)
        self.log.append(f"alice: deploy {self.checkout}, which fails on {names}")
        self.shop.failing_imports = set(names)
        failed = {node.name for node in self.shop.deploy(self.checkout).failed}
        self.shop.failing_imports, self.is_unrecorded = set(), False
        assert failed == {*names, *self.away}
        if failed != set(self.model.nodes):
            self.model.deploy(self.checkout, is_from_checkout=True)
            self._model_record()

    @step(1)
    def deploy_to_some(self):
        names = self._pick(self.model.nodes)[: len(self.model.workers)]
        self.log.append(f"alice: deploy {self.checkout} to {names}")
        self._expect(self.shop.deploy(self.checkout, names), names)
        self.model.change_single_nodes(dict.fromkeys(self._reachable(names), self.checkout), is_rollback=False)
        self._model_record()

    @step(3)
    def roll_back(self):
        model = self.model
        if model.deployed.exceptions:
            self._roll_back_singly(None)
        elif len(model.history) > 1 and model.history[-2] in self._stored_code():
            self._note(f"deploy --rollback, to {model.history[-2]}")
            self._expect(self.operator.deployment.rollback(), model.nodes)
            model.roll_back_to(model.history[-2])
            self._model_record()

    @step(1)
    def roll_back_one(self):
        self._roll_back_singly([self.rng.choice(self.model.nodes)])

    def _read_linked_code(self, name):
        site = self.shop.sage_home(name, self.environment) / "deploy/current/site"
        return read_code(site) if site.exists() else ""

    def _read_previous_code(self, name):
        store = self.shop.sage_home(name, self.environment) / "deploy"
        before = store / "current/before"
        site = before.exists() and store / "releases" / before.read_text() / "site"
        return read_code(site) if site and site.exists() else ""

    def _roll_back_singly(self, names):
        codes = {name: self._read_previous_code(name) for name in self._reachable(names or self.model.nodes)}
        if all(codes.values()):
            self._note(f"deploy --rollback {names or ''}, to {codes}")
            if any(map(self.model.is_withdrawn, codes.values())):
                assert "was rolled back; nothing was changed" in self.operator.deployment.rollback(names=names).message
                self._model_record()
                return
            self._expect(self.operator.deployment.rollback(names=names), names or self.model.nodes)
            self.model.change_single_nodes(codes, is_rollback=True)
            self._model_record()

    @step(1)
    def deploy_with_earlier_release(self):
        model = self.model
        if set(model.raylets) != set(self._reachable(model.nodes)):
            return
        code, restarts = next(self.versions), self.rng.random() < 0.5
        self.log.append(f"release 0.4.0: deploy {code}{', restart' * restarts}")
        self.shop.deploy_with_earlier_release(code)
        self.is_unrecorded = True
        model.deploy(code, is_from_checkout=False)
        if restarts or not self._can_spare():
            self.shop.restart_from_links()
            model.apply_deployment()
            model.raylets = {name: ray._replace(code=code) for name, ray in model.raylets.items()}

    @step(1)
    def roll_back_with_earlier_release(self):
        model, names = self.model, self._reachable(self.model.nodes)
        if len(model.history) < 2 or model.deployed.exceptions:
            return
        if all([self._read_previous_code(name), self._read_linked_code(name)] == model.history[-2:] for name in names):
            self.log.append(f"release 0.4.0: deploy --rollback, to {model.history[-2]}")
            self.shop.roll_back_with_earlier_release()
            self.is_unrecorded = True
            model.roll_back_to(model.history[-2])

    @step(3)
    def start(self):
        command = self.rng.choice(("start", "reconcile"))
        self._note(command)
        self._expect(getattr(self.operator, f"{command}_cluster")(), self.model.nodes)
        self._model_cluster_start()

    @step(3)
    def restart(self):
        self._note("restart")
        check = not (self.away and self._changes_environment)
        self._expect(self.operator.restart_cluster(check=check), self.model.nodes)
        self.model.stop(self.model.head)
        self._model_cluster_start()

    @step(2)
    def fail_an_upgrade(self):
        if self._is_up and self._changes_environment and self.model.deployed.code and not self.away:
            self.shop.failing = {(self.rng.choice(self.model.nodes), self.alices_ray_version)}
            self._note(f"restart, which crashes {self.shop.failing}")
            assert "runs again" in (message := self.alice.restart_cluster().message), message
            self.shop.failing = set()
            self.model.histories.pop(self.alices_ray_version, None)
            self.model.stop(self.model.head)
            self._model_start(self.model.nodes)

    @step(1)
    def dry_run(self):
        command, before = self.rng.choice(("start", "restart", "reconcile")), self.shop.state()
        self._note(f"{command} --dry-run")
        self._expect(getattr(self.operator, f"{command}_cluster")(dry_run=True), self.model.nodes)
        assert self.shop.state() == before

    @step(0.5)
    def stop(self):
        if not self.model.deployed.code:  # the first deployment to a stopped cluster would also select its environment
            return
        self._note("stop")
        self._expect(self.operator.stop_cluster(), self.model.nodes)
        self.model.stop(self.model.head)
        self.supervised.clear()

    @step(1)
    def start_head(self):
        command = "restart" if self._is_up else "start"
        self._note(f"head {command}")
        self._expect(getattr(self.operator.head, command)(), ())
        for name in self.shop.running() - {self.model.head}:
            self.shop.crash(name)
        self.model.stop(self.model.head)
        self._model_start([self.model.head])

    @step(2)
    def start_workers(self):
        if self._is_up:
            self._note(f"worker start {(names := self._pick(self.model.workers))}")
            self._expect(self.operator.workers.start_workers(names=names), names)
            self._model_start(names)

    @step(1)
    def stop_worker(self):
        self._note(f"worker stop {(name := self.rng.choice(self.model.workers))}")
        self._expect(self.operator.workers.stop_workers(names=[name]), [name])
        self.model.stop(name)
        self.supervised.discard(name)

    @step(2)
    def restart_workers(self):
        if not self._is_up:
            return
        if self.away or self.rng.random() < 0.6:
            self._restart_workers(self._pick(self.model.workers))
        else:
            self._note("restart --rolling")
            self._expect(self.operator.restart_cluster(rolling=True), self.model.workers)
            self._model_restart(self.model.workers)

    def _restart_workers(self, names):
        self._note(f"worker restart {names}")
        self._expect(self.operator.workers.restart_workers(names=names), names)
        self._model_restart(names)

    def _model_restart(self, names):
        self.is_unrecorded = False
        if names := self._reachable(names):
            for name in names:
                self.model.stop(name)
            self.model.apply_deployment_to(names)
            self._model_start(names)

    @step(3)
    def add_worker(self):
        if not self._is_up or len(self.model.workers) == 5:
            return
        name = self.rng.choice([name for name in MACHINES if name not in self.model.nodes])
        way = self.rng.choice(("scale add", "add_worker()", "add to the file"))
        self._note(f"{way} {name}")
        self.model.workers.append(name)
        builds = self.operator is self.alice and not self.model.deployed.code
        if way == "add to the file" and self.operator.config.add_worker_ssh_host(name, 22):
            self.rng.choice((self.start, self.restart))()
            builds = False
        elif way == "add_worker()":
            self._expect(self.operator.workers.add_worker(name), ())
        else:
            self._expect(self.operator.scale_cluster("add", name), ())
        if builds:
            self.model.deployed.assign({name: self.checkout})
        self._model_start([name])
        for operator in (self.alice, self.bob):  # a wiped worker is trusted only if the operator's file names it
            operator.config.add_worker_ssh_host(name, 22)
            operator.status_cluster()

    @step(1.5)
    def remove_worker(self):
        name = self.rng.choice(self.model.workers)
        if self._is_up and len(self.model.workers) > 2 and name not in self.away and self._can_spare(name):
            self._note(f"scale remove {name}")
            self._expect(self.operator.scale_cluster("remove", name), ())
            self.model.remove(name)
            self.supervised.discard(name)

    @step(1)
    def move_head(self):
        model, name = self.model, self.rng.choice(self._reachable(MACHINES))
        if name == model.head or len({*model.workers} - {name}) < 2 or not self._can_spare(model.head):
            return
        old_head, is_lost = model.head, self._is_up and not self.away and self.rng.random() < 0.4
        self._note(f"head move {name}{', as the old one is unplugged' * is_lost}")
        if is_lost:
            self.shop.unplug(old_head)
        model.stop(model.head)
        model.remove(model.head)
        model.head, model.workers = name, [worker for worker in model.workers if worker != name]
        self._expect(self.operator.move_head(name), model.nodes)
        self.supervised = set(model.nodes)
        self._model_start(model.nodes, is_move=True)
        follower = self.bob if self.operator is self.alice else self.alice
        assert {node.name for node in follower.move_head(name).failed} <= self.away.keys()
        if is_lost:
            self._expect(self.operator.scale_cluster("remove", old_head), ())
            del self.away[old_head]

    @step(5)
    def repair(self):
        if lost := sorted(self.supervised - self.model.raylets.keys()):
            names = self._pick(lost) if self._is_up else lost
            self._note(f"repair {names}")
            errors = repair(self.operator, *names)
            assert errors.keys() == self.away.keys() & names, errors
            self._model_start(names, is_repair=True)

    @step(2)
    def crash(self):
        if (name := self.rng.choice(self.model.nodes)) in self.model.raylets:
            self.log.append(f"{name} crashes")
            self.shop.crash(name)
            self.model.stop(name)

    @step(2)
    def wipe(self):
        # A second fault could destroy the majority of the record's three copies.
        name = self.rng.choice(self.model.nodes)
        is_intact = all((self.shop.directory / "homes" / node).exists() for node in self.model.nodes)
        if is_intact and self._can_spare(name):
            self.log.append(f"{name} is wiped")
            self.shop.reinstall(name)
            self.model.stop(name)

    @step(2)
    def unplug(self):
        if not self.away and self._can_spare(name := self.rng.choice(self.model.workers)):
            self.log.append(f"{name} is unplugged")
            if name in self.model.raylets:
                self.shop.crash(name)
            self.away[name] = ConnectTimeoutError
            self.model.stop(name)

    @step(4)
    def plug_in(self):
        if self.away:
            self.log.append(f"{self.away.popitem()[0]} is back")


def read_raylets(shop):
    return {
        name: Raylet(read_code(ray["pythonpath"]), get_ray_version(ray["environment"]), ray["num_cpus"])
        for name, ray in shop.raylets().items()
    }


def describe_nodes(shop):
    """Each node's settings, and its running and deployed code. Patch versions of Python and Ray are left out."""
    return {
        name: {
            **ray,
            "environment": get_ray_version(ray["environment"]),
            "release": shop.running_code()[name],
            "deployed": read_code(shop.sage_home(name, ray["environment"]) / "deploy/current/site"),
        }
        for name, ray in shop.state()["ray"].items()
    }


def set_up_directly(directory, monkeypatch, model):
    settings = {key: getattr(model, key) for key in ("head", "workers", "ray_version", "num_cpus")}
    shop = Shop(directory, monkeypatch, **settings)
    assert shop.deploy(model.deployed.code).success
    for name, code in model.deployed.exceptions.items():
        assert shop.deploy(code, [name]).success
    assert shop.alice.start_cluster().success
    return shop


def check_random_operations(directory, seed, steps=STEPS):
    with pytest.MonkeyPatch.context() as patch:
        scenario = Scenario(directory / "random", patch, seed)
        try:
            scenario.run(steps)
            found = describe_nodes(scenario.shop)
            expected = describe_nodes(set_up_directly(directory / "direct", patch, scenario.model))
            assert found == expected, f"found {found}, but a new cluster has {expected}"
        except Exception as error:
            error.add_note("\n".join([*scenario.log, f"expected: {scenario.model}"]))
            raise


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=0, help="Try further seeds for this long")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="First seed")
    options = parser.parse_args()
    deadline = time.monotonic() + 60 * options.minutes
    for seed in count(options.seed):
        with tempfile.TemporaryDirectory() as directory:
            check_random_operations(Path(directory), seed)
        print(f"seed {seed} passed", flush=True)  # noqa: T201
        if time.monotonic() > deadline:
            break


if __name__ == "__main__":
    main()
