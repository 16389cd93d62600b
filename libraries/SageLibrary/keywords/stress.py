"""Keywords for stress: many workers, operations at random, callers at once."""

from __future__ import annotations

import random
import time
from functools import partial

from robot.api import logger
from robot.api.deco import keyword

from sage_cluster.deployment.own_package import own_package
from sage_lab import Capability
from sage_results.report.log import Row, table
from SageLibrary.arguments.spare import SPARE, need_nodes
from SageLibrary.keywords.component import Component
from SageLibrary.observers.ray_watch import alive_nodes
from SageLibrary.stress.callers import Round, run_round
from SageLibrary.stress.capacity import workers_that_fit
from SageLibrary.stress.controller import Controller
from SageLibrary.stress.machine import operate
from SageLibrary.stress.model import Action, ClusterModel, Operation
from SageLibrary.stress.observed import INTERVAL
from SageLibrary.stress.performer import Outcome, RealCluster
from SageLibrary.stress.seed import the_seed
from SageLibrary.stress.team import CONTROLLERS, LEASE_SECONDS, WORKERS, TeamRun
from SageLibrary.tags import breaks
from SageLibrary.waiting import patient
from SageLibrary.wheels import outside

ANSWER_SECONDS = 10.0
"""How long Ray may take to name its nodes: it has much to do here."""


class StressKeywords(Component):
    """Stress."""

    @keyword
    def workers_that_fit_in_memory(self, wanted: int = 0) -> int:
        """How many workers this machine's free memory has room for, unless a number is wanted.

        It fails when there is no room for ten.
        """
        number = wanted or workers_that_fit()
        why = "as was wanted" if wanted else "as the free memory has room for them"
        logger.info(f"{number} workers, {why}", also_console=True)
        return number

    @keyword
    def operations_at_random_should_agree_with_the_model(self, number: int, seed: str = "") -> None:
        """So many operations that follow from the seed; after each the cluster is what the model says.

        Without a seed a new one is drawn; the log and the console name it, for the same again.

        It begins with a cluster of which nothing runs. It is compared with the managers, Ray and the process
        table of every node. The first difference ends it.
        """
        rows: list[Row] = []

        def report(step: int, operation: Operation, outcome: Outcome, seconds: float, wrong: list[str]) -> None:
            ended = "done" if outcome.success else "refused"
            rows.append((step, str(operation), ended, f"{seconds:.1f} s", "; ".join(wrong) or "as the model says"))
            logger.console(f"  {step:3} {operation}: {ended}, {seconds:.1f} s")

        try:
            operate(self._real_cluster(), self._model_of_nothing(), number, the_seed(seed), report)
        finally:
            logger.info(table(("", "operation", "ended", "with the look", "the cluster is"), rows), html=True)

    @keyword
    def callers_at_once_should_agree_with_the_model(self, callers: int, rounds: int, seed: str = "") -> None:
        """In each round so many callers, half of them threads and half processes, operate at the same moment.

        In every second round none waits: each succeeds or fails because the cluster is busy, and names by whom. In the
        others all wait for the lock and succeed. After each round the cluster is what the model says.
        It begins with a cluster of which everything runs.
        """
        model = self._model_of_nothing()
        model.apply(Operation(Action.START_ALL), time.monotonic())
        system = self._real_cluster()
        chance = random.Random(the_seed(seed))  # noqa: S311 - to be repeated, not to be secret
        rows: list[Row] = []
        try:
            for number in range(1, rounds + 1):
                wait = 0.0 if number % 2 else 600.0
                this = Round.of(callers, model, chance, wait)
                ends = run_round(self.context.cluster, self.context.lab.config_path, this)
                rows += [(number, f"{wait:g} s", end.caller, str(end.operation), end.ended) for end in ends]
                wrong = this.settle(model, ends, self.context.operations) + system.differences(model)
                if wrong:
                    raise AssertionError(f"after round {number}:\n" + "\n".join(wrong))
        finally:
            logger.info(table(("round", "waits", "caller", "operation", "ended"), rows), html=True)

    @keyword(tags=breaks("faults at random"))
    def two_controllers_should_agree_with_the_model(self, number: int, seed: str = "") -> None:
        """Runs this many random steps in which two controllers operate one cluster and are killed or cut off.

        Fails when a stop is undone, or two heads stay up. It needs five workers, two of which play the controllers,
        and begins with nothing running.

        | Two Controllers Should Agree With The Model | 20 |
        """
        lab, config = self.context.lab, self.context.cluster.config.load_config()
        self.need(Capability.UNPLUG)
        self.need(Capability.POWER)
        need_nodes(lab, CONTROLLERS, CONTROLLERS)
        config["ssh"] |= {"workers": list(WORKERS), "connect_timeout": patient(3)}
        config["cluster"] = {
            **config.get("cluster", {}),
            "lease_timeout": patient(LEASE_SECONDS),
            "start_timeout": patient(60),
        }
        config["recovery"] = {**config.get("recovery", {}), "enabled": True}
        controllers = [Controller(lab, node, config) for node in CONTROLLERS]
        run, rows = TeamRun(lab, controllers, random.Random(the_seed(seed))), []  # noqa: S311 - to be repeated
        platform = next(iter(self.context.deployment.platforms()))
        package = outside(partial(own_package, platform, self.context.cluster.config.load().deploy))
        try:
            for controller in controllers:
                controller.install(package)
            for step in range(1, number + 1):
                rows.append((step, run.step()))
                logger.console(f"  {step:3} {rows[-1][1]}")
            run.finish()
        finally:
            logger.info(table(("", "what happened"), rows), html=True)
            for controller in controllers:
                logger.info(f"the journal of {controller.node}:\n{controller.journal()}")
                controller.remove()

    def _real_cluster(self) -> RealCluster:
        lab, cluster = self.context.lab, self.context.cluster
        return RealCluster(lab, cluster, lambda: alive_nodes(lab, cluster.config, patient(ANSWER_SECONDS)))

    def _model_of_nothing(self) -> ClusterModel:
        config = self.context.cluster.config
        names = [host for host, _ in config.get_workers_ssh_hosts()]
        return ClusterModel((*names, SPARE), names, int(config.get(INTERVAL)))
