"""A stress test in which two controllers run random operations on the same cluster.

A controller is a lab node that runs `sage-cluster`. While operations run, the test kills controllers and Ray processes,
and disconnects nodes from the network.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import timedelta

from sage_harness.waiting import assert_value_stays, scale_seconds, wait_until
from sage_lab import Lab
from SageLibrary.selftest.stress.controller import ControllerNode

HEAD_CANDIDATE_NODES = ("head", "worker-3")
WORKER_NODES = ("worker-1", "worker-2")
CONTROLLER_NODES = ("worker-4", "worker-5")
SLEEP_JOB_COMMAND_PREFIX = "sleep 86400."
LEASE_DURATION_SECONDS = 6.0
MAX_FAULT_DELAY_SECONDS = 8.0
OPERATION_TIMEOUT = timedelta(minutes=5)
SETTLE_TIMEOUT = timedelta(minutes=2)
OPERATION_STARTED_PATTERN = re.compile(r": (starting|stopping)")
"""Matches progress messages that an operation prints only once it holds the lease."""


@dataclass
class SharedClusterModel:
    """The expected state of a cluster that is managed from two machines, called controllers.

    ``stopped_nodes`` holds the nodes that were stopped and must stay stopped. Starting any `sage-cluster` command other
    than a stop clears this set, because that command may start them again. Each controller may configure one job;
    ``job_command_by_controller`` holds the commands of these jobs.
    """

    stopped_nodes: set[str] = field(default_factory=set)
    head: str = HEAD_CANDIDATE_NODES[0]
    workers: set[str] = field(default_factory=lambda: set(WORKER_NODES))
    job_command_by_controller: dict[str, str] = field(default_factory=dict)

    def record_command_start(self, command: str) -> None:
        if "stop" not in command:
            self.stopped_nodes.clear()

    def record_command_success(self, command: str, nodes: Sequence[str]) -> None:
        """Update the expected state after ``command`` has succeeded on the given nodes."""
        if "stop" in command:
            self.stopped_nodes |= set(nodes)


class MultiControllerTest:
    """Runs random failure scenarios on a cluster that two controllers share.

    After each scenario, all faults are healed and the cluster is compared with its expected state.
    """

    def __init__(self, lab: Lab, controllers: Sequence[ControllerNode], rng: random.Random) -> None:
        self._lab = lab
        self._controllers = controllers
        self._rng = rng
        self._model = SharedClusterModel()

    def run_random_scenario(self) -> str:
        """Run one random scenario, and return a description of what happened.

        Raises AssertionError if a stopped node restarts, a configuration change is reverted, or two heads keep running.
        """
        controller, other_controller = self._rng.sample(list(self._controllers), 2)
        if not self._find_nodes_with_process("gcs_server"):
            self._run_operation(controller, "start")
        scenarios: list[Callable[[ControllerNode, ControllerNode], str]] = [self._take_over_from_failed_controller] * 3
        scenarios += [self._stop_during_repair] * 2 + [self._stop_during_partition, self._replace_unreachable_head]
        scenarios += [self._add_or_remove_worker, self._edit_job_config] * 2
        return f"{self._rng.choice(scenarios)(controller, other_controller)}; {self._reconnect_and_verify_nodes()}"

    def check_final_start_and_stop(self) -> None:
        """Check that a single ``start`` brings the whole cluster up, and that a single ``stop`` shuts it down.

        Raises AssertionError otherwise.
        """
        for command, expected_workers in (("start", self._model.workers), ("stop", set())):
            operation_summary = self._run_operation(self._controllers[0], command)
            if (
                not self._controllers[0].read_last_result().get("success")
                or self._find_nodes_with_process("raylet") - {*HEAD_CANDIDATE_NODES} != expected_workers
            ):
                raise AssertionError(
                    f"the last {operation_summary}, should succeed: {self._controllers[0].read_last_result()}"
                )

    def _add_or_remove_worker(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        """Use one controller to add or remove a worker, and then run an operation on the other controller.

        The other controller's configuration file is then outdated, and its operation must not undo the change.
        """
        self._run_operation(controller, "start")
        worker = self._rng.choice(WORKER_NODES)
        summary = self._run_expecting_success(
            controller, f"scale {'remove' if worker in self._model.workers else 'add'} {worker}"
        )
        self._model.workers ^= {worker}
        if worker in self._model.workers:
            self._lab.run(worker, ["sh", "-c", "kill -KILL $(ps -C raylet -o pid=)"])
            self._await_expected_workers_and_jobs()
        return f"{summary}; {self._run_with_stale_config(other_controller)}"

    def _edit_job_config(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        """Use one controller to add, change or remove a job, and then run an operation on the other controller.

        The other controller's configuration file is then outdated, and its operation must not undo the change.
        """
        if self._model.job_command_by_controller.pop(controller.node_name, "") and self._rng.choice([True, False]):
            controller.run_config_command("unset", f"work.jobs.{controller.node_name}")
        else:
            self._model.job_command_by_controller[controller.node_name] = (
                f"{SLEEP_JOB_COMMAND_PREFIX}{self._rng.randrange(10**4)}"
            )
            controller.run_config_command(
                "set", f"work.jobs.{controller.node_name}", self._model.job_command_by_controller[controller.node_name]
            )
        summary = self._run_expecting_success(controller, "reconcile")
        return (
            f"jobs of {', '.join(self._model.job_command_by_controller) or 'nobody'}; "
            f"{summary}; {self._run_with_stale_config(other_controller)}"
        )

    def _run_with_stale_config(self, controller: ControllerNode) -> str:
        self._run_operation(controller, "start")  # catch up with any earlier move of the head
        summary = self._run_expecting_success(
            controller, self._rng.choice(["restart", "reconcile", f"head move {self._get_other_head_candidate()}"])
        )
        self._await_expected_workers_and_jobs()
        return summary

    def _await_expected_workers_and_jobs(self) -> None:
        def read_workers_and_jobs() -> tuple[list[str], list[str]]:
            sleep_commands = self._lab.run(self._model.head, ["ps", "-C", "sleep", "-o", "args="]).stdout.splitlines()
            return sorted(self._find_nodes_with_process("raylet") - {*HEAD_CANDIDATE_NODES}), sorted(
                line for line in sleep_commands if line.startswith(SLEEP_JOB_COMMAND_PREFIX)
            )

        expected_workers_and_jobs = sorted(self._model.workers), sorted(self._model.job_command_by_controller.values())
        wait_until(
            "the workers and jobs",
            read_workers_and_jobs,
            lambda actual: actual == expected_workers_and_jobs,
            SETTLE_TIMEOUT,
            str(expected_workers_and_jobs),
        )

    def _run_expecting_success(self, controller: ControllerNode, command: str) -> str:
        operation_summary = self._run_operation(controller, command)
        if not controller.read_last_result().get("success"):
            raise AssertionError(f"{operation_summary}, should succeed: {controller.read_last_result()}")
        return operation_summary

    def _take_over_from_failed_controller(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        """Make one controller fail in the middle of an operation, and then run an operation from the other one."""
        command = self._rng.choice(
            ["restart", "worker restart", "stop", f"head move {self._get_other_head_candidate()}"]
        )
        self._start_operation(controller, command)
        wait_until(
            f"{controller.node_name} at work",
            lambda: (
                bool(OPERATION_STARTED_PATTERN.search(controller.read_progress_output()))
                or not controller.is_operation_running()
            ),
            bool,
            OPERATION_TIMEOUT,
            "True",
        )
        delay_seconds = self._rng.uniform(0, scale_seconds(MAX_FAULT_DELAY_SECONDS))
        time.sleep(delay_seconds)  # randomises the time of the fault; there is no condition to wait for
        injector_by_fault_name = {
            "killed": controller.kill_operation,
            "cut off": controller.machine.unplug,
            "without power": controller.power_cycle,
        }
        fault_name = self._rng.choice(sorted(injector_by_fault_name))
        injector_by_fault_name[fault_name]()
        takeover_summary = self._run_operation(other_controller, self._rng.choice(["stop", "stop", "start"]))
        return f"{controller.node_name}: {command}, {fault_name} after {delay_seconds:.1f} s; {takeover_summary}"

    def _stop_during_repair(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        self._run_operation(controller, "start")
        target_node = self._rng.choice([self._model.head, *WORKER_NODES])
        self._lab.run(target_node, ["sh", "-c", "kill -KILL $(ps -C raylet,gcs_server -o pid=)"])
        delay_seconds = self._rng.uniform(0, scale_seconds(MAX_FAULT_DELAY_SECONDS))
        time.sleep(delay_seconds)  # randomises how far the repair gets
        if should_disconnect := self._rng.choice([True, False]):
            controller.machine.unplug()
        disconnect_note = f", {controller.node_name} cut off" if should_disconnect else ""
        return (
            f"Ray killed on {target_node}; after {delay_seconds:.1f} s{disconnect_note}; "
            f"{self._run_operation(other_controller, 'stop')}"
        )

    def _stop_during_partition(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        """Disconnect one controller and one node from the network, and stop the cluster from the other controller."""
        self._run_operation(controller, "start")
        node = self._rng.choice([self._model.head, *WORKER_NODES])
        controller.machine.unplug()
        self._lab.node(node).unplug()
        return f"{controller.node_name} and {node} cut off; {self._run_operation(other_controller, 'stop')}"

    def _replace_unreachable_head(self, controller: ControllerNode, other_controller: ControllerNode) -> str:
        self._run_operation(controller, "start")
        self._lab.node(old_head := self._model.head).unplug()
        operation_summary = self._run_operation(other_controller, f"head move {self._get_other_head_candidate()}")
        return f"{old_head} cut off; {operation_summary}"

    def _get_other_head_candidate(self) -> str:
        return next(head for head in HEAD_CANDIDATE_NODES if head != self._model.head)

    def _start_operation(self, controller: ControllerNode, command: str) -> None:
        self._model.record_command_start(command)
        controller.start_command(command, scale_seconds(OPERATION_TIMEOUT) / 2)

    def _run_operation(self, controller: ControllerNode, command: str) -> str:
        """Run a `sage-cluster` command on a controller, wait for it, and return a summary.

        If the command fails because the head has moved, run the `head move` command that the error suggests. Then retry
        the original command, as an operator would.
        """
        for _ in range(len(HEAD_CANDIDATE_NODES) + 1):
            self._start_operation(controller, command)
            self._wait_until_idle(controller)
            if not (match := re.search(r"head move (\S+)$", controller.read_last_result().get("fix", ""))):
                break
            controller.start_command(f"head move {match[1]}", scale_seconds(OPERATION_TIMEOUT) / 2)
            self._wait_until_idle(controller)
        result = controller.read_last_result()
        if not result.get("nodes"):
            raise AssertionError(f"'{command}' on {controller.node_name} reached no node, should reach some: {result}")
        self._model.record_command_success(
            command, [node["name"] for node in result.get("nodes", ()) if node["success"]]
        )
        self._model.head = controller.configured_head_host
        return f"{controller.node_name}: {command} {'succeeded' if result.get('success') else 'failed'}"

    def _wait_until_idle(self, controller: ControllerNode) -> None:
        wait_until(
            f"{controller.node_name} busy",
            controller.is_operation_running,
            lambda is_still_busy: not is_still_busy,
            OPERATION_TIMEOUT,
            "False",
        )

    def _reconnect_and_verify_nodes(self) -> str:
        for name in (*HEAD_CANDIDATE_NODES, *WORKER_NODES, *CONTROLLER_NODES):
            self._lab.node(name).plug()

        def find_restarted_nodes() -> list[str]:
            return sorted(self._model.stopped_nodes & self._find_nodes_with_process("raylet,gcs_server"))

        def are_controllers_idle() -> bool:
            assert_value_stays("the stopped nodes that run Ray", find_restarted_nodes, [], timedelta(0))
            return not any(controller.is_operation_running() for controller in self._controllers)

        wait_until("all operations ended", are_controllers_idle, bool, OPERATION_TIMEOUT, "True")
        if self._model.stopped_nodes:  # watch long enough for any lease to expire and a repair to begin
            assert_value_stays(
                "the stopped nodes that run Ray",
                find_restarted_nodes,
                [],
                timedelta(seconds=scale_seconds(2.5 * LEASE_DURATION_SECONDS)),
            )
        heads = wait_until(
            "the heads",
            lambda: sorted(self._find_nodes_with_process("gcs_server")),
            lambda running_heads: len(running_heads) <= 1,
            SETTLE_TIMEOUT,
            "one at most",
        )
        return f"heads up: {', '.join(heads) or 'none'}"

    def _find_nodes_with_process(self, programs: str) -> set[str]:
        """Return the cluster nodes that are running any of the comma-separated ``programs``."""
        process_states_by_node = {
            name: self._lab.run(name, ["ps", "-C", programs, "-o", "state="]).stdout
            for name in (*HEAD_CANDIDATE_NODES, *WORKER_NODES)
        }
        return {name for name, output in process_states_by_node.items() if set(output.split()) - {"Z"}}
