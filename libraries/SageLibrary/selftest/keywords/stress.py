"""Keywords for stress tests: many workers, random operations and parallel callers."""

from __future__ import annotations

import random
import secrets
import time

from robot.api import logger
from robot.api.deco import keyword

from sage_cluster.deployment.own_package import build_sage_cluster_package
from sage_harness.managers.choice import require_own_managers
from sage_harness.observers.ray_watch import query_alive_nodes
from sage_harness.seed import choose_seed
from sage_harness.vocabulary.spare import need_nodes
from sage_harness.waiting import scale_seconds
from sage_lab import Capability
from sage_lab.model import SPARE
from sage_results.report.log import Row, render_table
from SageLibrary.component import Component
from SageLibrary.selftest.stress.callers import ConcurrentRound, run_concurrent_round
from SageLibrary.selftest.stress.capacity import estimate_max_workers
from SageLibrary.selftest.stress.controller import ControllerNode
from SageLibrary.selftest.stress.machine import run_random_operations
from SageLibrary.selftest.stress.model import Action, ClusterModel, Operation
from SageLibrary.selftest.stress.observed import REFRESH_INTERVAL_KEY
from SageLibrary.selftest.stress.performer import OperationOutcome, RealCluster
from SageLibrary.selftest.stress.team import CONTROLLER_NODES, LEASE_DURATION_SECONDS, WORKER_NODES, MultiControllerTest
from SageLibrary.tags import CHECK_TAG, make_fault_tags

LIST_NODES_TIMEOUT_SECONDS = 10.0
"""The timeout for asking Ray to list its nodes. It is generous because Ray is under load."""


class StressKeywords(Component):
    """Stress."""

    @keyword
    def get_max_worker_count(self, wanted: int = 0) -> int:
        """Returns the number of workers that fit in half of this machine's free memory, up to 60.

        Fails with an infrastructure error if fewer than ten fit. To skip the memory check, pass a worker count other
        than 0 as ``wanted``. That count is returned unchanged.

        | ${count}= | Get Max Worker Count |
        """
        worker_count = wanted or estimate_max_workers()
        reason = "as was wanted" if wanted else "as the free memory has room for them"
        logger.info(f"{worker_count} workers, {reason}", also_console=True)
        return worker_count

    @keyword(tags=[CHECK_TAG])
    def random_operations_should_keep_the_cluster_consistent(self, number: int, seed: str = "") -> None:
        """Runs the given number of random cluster operations, beginning with a stopped cluster.

        Fails as soon as the cluster status, Ray or a node's processes differ from a model of the expected state.

        | Random Operations Should Keep The Cluster Consistent | 50 | seed=4711 |
        """
        table_rows: list[Row] = []

        def report_step(
            step: int, operation: Operation, outcome: OperationOutcome, seconds: float, problems: list[str]
        ) -> None:
            status = "done" if outcome.success else "refused"
            table_rows.append(
                (step, str(operation), status, f"{seconds:.1f} s", "; ".join(problems) or "as the model says")
            )
            logger.console(f"  {step:3} {operation}: {status}, {seconds:.1f} s")

        try:
            run_random_operations(
                self._create_cluster_adapter(),
                self._build_stopped_cluster_model(),
                number,
                choose_seed(seed),
                report_step,
            )
        finally:
            logger.info(
                render_table(("", "operation", "ended", "including the check", "the cluster is"), table_rows), html=True
            )

    @keyword(tags=[CHECK_TAG])
    def concurrent_operations_should_keep_the_cluster_consistent(
        self, callers: int, rounds: int, seed: str = ""
    ) -> None:
        """Runs random operations on a running cluster from several threads and processes at once.

        ``callers`` is the total number of threads and processes, and each of them runs one operation in each of the
        ``rounds``. In odd-numbered rounds, callers do not wait for the cluster's lock: each must succeed or get an
        error that names the lock's holder. In even-numbered rounds, all callers wait for the lock and must succeed.
        Also fails if the cluster is not in the expected state after a round.

        | Concurrent Operations Should Keep The Cluster Consistent | 8 | 4 | seed=4711 |
        """
        require_own_managers("command line")
        model = self._build_stopped_cluster_model()
        model.apply(Operation(Action.START_ALL), time.monotonic())
        cluster_adapter = self._create_cluster_adapter()
        rng = random.Random(choose_seed(seed))  # noqa: S311 - must be reproducible, not secret
        table_rows: list[Row] = []
        try:
            for round_number in range(1, rounds + 1):
                lock_wait_seconds = 0.0 if round_number % 2 else 600.0
                current_round = ConcurrentRound.choose_random(callers, model, rng, lock_wait_seconds)
                call_results = run_concurrent_round(self.context.cluster, self.context.lab.config_path, current_round)
                table_rows += [
                    (
                        round_number,
                        f"{lock_wait_seconds:g} s",
                        call_result.caller_kind,
                        str(call_result.operation),
                        call_result.outcome_text,
                    )
                    for call_result in call_results
                ]
                problems = current_round.apply_results_to_model(
                    model, call_results, self.context.operations
                ) + cluster_adapter.find_differences_after_settling(model)
                if problems:
                    raise AssertionError(f"after round {round_number}:\n" + "\n".join(problems))
        finally:
            logger.info(render_table(("round", "waits", "caller", "operation", "ended"), table_rows), html=True)

    @keyword(tags=make_fault_tags("faults at random"))
    def cluster_should_stay_consistent_when_two_operators_manage_it(self, number: int, seed: str = "") -> None:
        """Manages one cluster from two machines, called controllers, for the given number of random steps.

        A step may run an operation, add or remove a worker or job, or kill or disconnect a controller. Fails if a
        controller's stop, addition or removal of a node is later reverted, or if two head nodes keep running at the
        same time. Needs a stopped cluster and five workers, two of which act as the controllers.

        | Cluster Should Stay Consistent When Two Operators Manage It | 20 |
        """
        require_own_managers("command line")
        lab, config = self.context.lab, self.context.cluster.config.load_config()
        self.skip_unless_supported(Capability.UNPLUG)
        self.skip_unless_supported(Capability.POWER)
        need_nodes(lab, CONTROLLER_NODES, CONTROLLER_NODES)
        config["ssh"] |= {"workers": list(WORKER_NODES), "connect_timeout": scale_seconds(3)}
        config["cluster"] = {
            **config.get("cluster", {}),
            "lease_timeout": scale_seconds(LEASE_DURATION_SECONDS),
            "start_timeout": scale_seconds(60),
        }
        config["recovery"] = {**config.get("recovery", {}), "enabled": True}
        temp_dir_setting = {"temp_dir": f"/tmp/ray_{secrets.token_hex(2)}"}  # separate from the suite's cluster
        config |= {role: config.get(role, {}) | temp_dir_setting for role in ("head", "worker")}
        controllers = [ControllerNode(lab, node, config) for node in CONTROLLER_NODES]
        run, table_rows = MultiControllerTest(lab, controllers, random.Random(choose_seed(seed))), []  # noqa: S311 - reproducible
        platform = next(iter(self.context.deployment.platforms()))
        package = build_sage_cluster_package(platform, self.context.cluster.config.load().deploy)
        try:
            for controller in controllers:
                controller.install(package)
            for step in range(1, number + 1):
                table_rows.append((step, run.run_random_scenario()))
                logger.console(f"  {step:3} {table_rows[-1][1]}")
            run.check_final_start_and_stop()
        finally:
            logger.info(render_table(("", "what happened"), table_rows), html=True)
            for controller in controllers:
                logger.info(f"the journal of {controller.node_name}:\n{controller.read_journal()}")
                controller.stop_cluster_and_uninstall()

    def _create_cluster_adapter(self) -> RealCluster:
        lab, cluster = self.context.lab, self.context.cluster
        return RealCluster(
            lab, cluster, lambda: query_alive_nodes(lab, cluster.config, scale_seconds(LIST_NODES_TIMEOUT_SECONDS))
        )

    def _build_stopped_cluster_model(self) -> ClusterModel:
        config = self.context.cluster.config
        worker_names = [host for host, _ in config.get_workers_ssh_hosts()]
        return ClusterModel((*worker_names, SPARE), worker_names, int(config.get(REFRESH_INTERVAL_KEY)))
