"""State that all keywords share during a test run, such as the lab, the cluster manager and the last result."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

from packaging.version import Version
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn, RobotNotRunningError

from sage_cluster import ClusterManager, ClusterStatus, ConfigManager, DeploymentManager, OperationResult
from sage_cluster.operations.operations import OperationRunner
from sage_cluster.supervisor_process import SupervisorProcess
from sage_harness.cleanups import CleanupStack
from sage_harness.gaps import MANAGERS_GAP, SUPERVISOR_GAP, GapError
from sage_harness.labs.lab_choice import make_lab_environment
from sage_harness.labs.lab_recovery import ConfigBackup
from sage_harness.labs.wheels import start_host_namespace_thread
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.managers.choice import create_cluster_manager, get_selected_manager
from sage_harness.membership import ClusterMachines, ClusterMembership
from sage_harness.not_checked import Omissions
from sage_harness.observers.host_stall import StallMonitor
from sage_harness.observers.process_table import RayStateByNode, snapshot_nodes
from sage_harness.observers.ray_watch import QUERY_TIMEOUT_SECONDS, RayNodeMonitor, query_lab_nodes
from sage_harness.observers.residue_check import ResidueCheck
from sage_harness.observers.row_recorder import RowRecorder
from sage_harness.observers.starvation import StarvationMeter
from sage_harness.observers.timeline import Timeline
from sage_harness.settings.odd_configuration import NO_RANDOMIZATION_SEED, randomize_config
from sage_harness.vocabulary.target import Target
from sage_harness.waiting import scale_seconds, set_slowdown
from sage_lab import Lab, own_variables
from sage_lab.faults import Fault

TOKEN_MODE_ASSIGNMENT = "RAY_AUTH_MODE=token"  # noqa: S105 - Ray's switch, not a token
TOKEN_FILE_NAME = "ray-token"  # noqa: S105 - a file's name


class FaultHook(Protocol):
    """Servers outside the cluster that faults can hit, such as an application's database."""

    def get_fault_options(self, fault: str, target: Target) -> dict[str, object]:
        """Return the options that aim a fault at the targeted server. Raises ValueError for an unknown server."""

    def restore_after_healing(self) -> None:
        """Restart the servers that a healed fault has killed."""


class Context:
    """The state that all keywords share during a test run. It is empty until a lab is attached."""

    def __init__(self) -> None:
        self.timeline = Timeline()
        self.rows = RowRecorder(self.timeline)
        self.last_result: OperationResult | None = None
        self.unread_failures: list[OperationResult] = []
        """The failed operations of the running keyword. `AccountListener` takes them when the keyword ends."""
        self.background_failures: list[Callable[[], OperationResult | None]] = []
        """A callback per background operation, which returns its result if it has failed and no step has read that."""
        self.omissions = Omissions()
        self.last_status: ClusterStatus | None = None
        self.failures: list[str] = []
        """The messages of the tests that failed in this run."""
        self.owns_lab = True
        """True if this test run created the lab and is therefore responsible for removing it."""
        self.lab_description = ""
        """A line of text with the lab's name, provider, acceleration, kernel, Ray version and nodes."""
        self.lab_environment: dict[str, str] = {}
        """The environment variables that select this kind of lab."""
        self.expected_nodes: list[str] = []
        """The names of the nodes that this test run requested. A lab that already existed may lack some of them."""
        self.cleanups = CleanupStack()
        self.before_detach: list[Callable[[], None]] = []
        """Callbacks that run whenever the lab is about to be detached, while its nodes can still be reached."""
        self.residue = ResidueCheck()
        self.fault_observers: list[Callable[[Sequence[str]], None]] = []
        """Callbacks that are called with the names of the target nodes just before a fault is injected."""
        self.fault_hooks: list[FaultHook] = []
        self.take_evidence: Callable[[], None] = lambda: None
        """Saves the nodes' state. A keyword that is about to fail calls this before it heals its faults."""
        self.lasting_faults: list[Fault] = []
        """The faults that keep their nodes off until the work of the current row has ended."""
        self.ssh_faults: list[Fault] = []
        """The faults of SSH that keywords have injected. Some may have been healed since."""
        self.minimal_ray: dict[str, tuple[object, object]] = {}
        """The suite's own value and the current one of each key that is changed for a minimal Ray."""
        self._lab: Lab | None = None
        self._cluster: ClusterManager | None = None
        self._membership: ClusterMembership | None = None
        self._stall_monitor: StallMonitor | None = None
        self._attachments = ExitStack()
        """Ends whatever lasts only while a lab is attached."""
        self._saved_config = self._initial_config = b""
        self._config_backup: ConfigBackup | None = None

    @property
    def lab(self) -> Lab:
        """Return the lab in use. Raises AssertionError if no suite has brought a lab up."""
        if self._lab is None:
            raise AssertionError("there is no lab yet; the suite needs 'Suite Setup    Bring The Lab Up'")
        return self._lab

    @property
    def has_lab(self) -> bool:
        return self._lab is not None

    @property
    def cluster(self) -> ClusterManager:
        """Return the cluster manager under test. Raises AssertionError if no suite has brought a lab up."""
        if self._cluster is None:
            raise AssertionError("there is no cluster yet; the suite needs 'Suite Setup    Bring The Lab Up'")
        return self._cluster

    @property
    def machines(self) -> ClusterMachines:
        """Return the machines that targets choose from. Raises AssertionError if no suite has brought a lab up."""
        if self._membership is None:
            raise AssertionError("there is no cluster yet; the suite needs 'Suite Setup    Bring The Lab Up'")
        return self._membership.assign_roles(self.lab.nodes)

    @property
    def deployment(self) -> DeploymentManager:
        """Return the deployment manager. Skip the test if the cluster manager does not support deployment."""
        self._skip_unless_manager_has("deployment")
        return self.cluster.deployment

    @property
    def operations(self) -> OperationRunner:
        """Return the `OperationRunner` object, which runs cluster operations and keeps their journal.

        Skip the test if the cluster manager under test has no `OperationRunner`.
        """
        self._skip_unless_manager_has("operations")
        return self.cluster.operations

    @property
    def supervision(self) -> SupervisorProcess:
        """Return a handle to the supervisor process. Skip the test if the cluster manager has no supervisor."""
        self._skip_unless_manager_has("supervision")
        return self.cluster.supervision

    @property
    def is_supervised(self) -> bool:
        """Return whether the cluster manager has a supervisor and the configuration enables it."""
        return hasattr(self.cluster, "supervision") and self.cluster.config.get("recovery.enabled") is not False

    def skip_unless_supervised(self) -> None:
        """Skip the test if the cluster has no supervisor, or if the configuration disables it."""
        if not self.is_supervised:
            raise GapError("there is no supervisor to report it", SUPERVISOR_GAP)

    @property
    def uses_external_commands(self) -> bool:
        """Return whether the cluster is managed through external shell commands, such as ``ray up``.

        These commands report neither their progress nor what they did on each node.
        """
        return isinstance(self.cluster, CommandBasedManager)

    def is_config_key_ignored(self, key: str) -> bool:
        """Return whether the cluster manager under test ignores this configuration key.

        Only managers that run external shell commands, such as ``ray up``, ignore any keys.
        """
        return isinstance(self.cluster, CommandBasedManager) and self.cluster.ignores_config_key(key)

    def attach_lab(
        self,
        lab: Lab,
        config_seed: str = NO_RANDOMIZATION_SEED,
        ray_env_assignment: str = "",
        max_workers: int | None = None,
        *,
        is_warm: bool = False,
    ) -> None:
        """Start using a lab: enter its network namespace, and create the cluster manager.

        ``config_seed`` is the seed for randomizing the cluster's settings. ``ray_env_assignment`` sets one environment
        variable for Ray on all nodes, in the form ``NAME=value``. Workers beyond ``max_workers`` are removed from the
        cluster's configuration. ``is_warm`` says that a later run may take the cluster over.
        """
        start_host_namespace_thread()
        lab.enter()
        self._lab = lab
        if lab.provider != "static":
            self._attachments.enter_context(own_variables.set_aside(lab.nodes))
        set_slowdown(lab.slowdown)
        self.lab_description = f"{lab.name} ({lab.summary()}): {', '.join(node.name for node in lab.nodes)}"
        self.lab_environment = make_lab_environment(lab)
        logger.info(f"lab {self.lab_description}", also_console=True)
        self._config_backup = ConfigBackup(lab.config_path)
        self._cluster = create_cluster_manager(lab.config_path, self.timeline.record_node_state)
        randomize_config(self._cluster.config, config_seed, is_warm=is_warm)
        surplus_workers = [] if max_workers is None else self._cluster.config.get_workers_ssh_hosts()[max_workers:]
        for host, port in surplus_workers:
            self._cluster.config.remove_worker_ssh_host(host, port)
        self._membership = ClusterMembership(self._cluster.config, [host for host, _ in surplus_workers])
        if self.uses_external_commands:  # the commands decide on Ray's token, and the checks cannot get one from them
            self._cluster.config.set("cluster.auth", False)
        if ray_env_assignment == TOKEN_MODE_ASSIGNMENT and not self.uses_external_commands:
            # The managers set this variable themselves. The file is not among the results, which are uploaded.
            self._cluster.config.set("cluster.auth_token_path", str(lab.directory / TOKEN_FILE_NAME))
        elif ray_env_assignment:
            name, _, value = ray_env_assignment.partition("=")
            for section in ("head", "worker"):
                env_config_key = f"{section}.env"
                self._cluster.config.set(env_config_key, {**self._cluster.config.get(env_config_key), name: value})
        self._initial_config = self._saved_config = lab.config_path.read_bytes()
        node_names_by_address = {
            address: node.name for node in lab.nodes for address in (node.cluster_address, node.name)
        }
        ray_node_monitor = RayNodeMonitor(
            partial(query_lab_nodes, lab, self._cluster.config, scale_seconds(QUERY_TIMEOUT_SECONDS)),
            node_names_by_address,
            self.timeline.ray.append,
        )
        starvation = self._attachments.enter_context(closing(StarvationMeter(lab)))
        self._stall_monitor = StallMonitor(starvation.count_seconds)
        for monitor in (ray_node_monitor, self._stall_monitor):
            monitor.start()
            self._attachments.callback(monitor.stop)

    def allow_disk_growth(self) -> None:
        """Make the leak check ignore growing disk usage on the nodes until the current test or suite ends."""
        self.cleanups.add(partial(setattr, self.residue, "allows_files", self.residue.allows_files))
        self.residue.allows_files = True

    def notify_fault_observers(self, nodes: Sequence[str]) -> None:
        """Notify the callbacks in ``fault_observers`` that a fault is about to be injected on these nodes."""
        for observer in self.fault_observers:
            observer(nodes)

    def log_out_if_ssh_is_faulty(self) -> None:
        """Close the managers' connections during a fault of SSH, so that they log in as a new command would."""
        self.ssh_faults = [fault for fault in self.ssh_faults if fault.active]
        if self.ssh_faults:
            self.cluster.close()

    def snapshot_ray_processes(self) -> RayStateByNode:
        """Read Ray's current processes from the process table of each node."""
        return snapshot_nodes(self.lab, {node.name: self.ray_directory(node.name) for node in self.lab.nodes})

    def ray_directory(self, node: str) -> str:
        """Return Ray's configured temp directory on a node. Before Ray 2.55, every node uses the head's path."""
        if self.lab.ray_version and Version(self.lab.ray_version) < Version("2.55"):
            node = str(self.cluster.config.get("head.host"))
        # Check the configuration too, because the head can move to another node.
        is_head = node == self.cluster.config.get("head.host") or self.lab.node(node).role == "head"
        section = "head" if is_head else "worker"
        template = str(self.cluster.config.get(f"{section}.temp_dir"))
        return template.replace("{name}", node).replace("{user}", str(self.cluster.config.get("ssh.user")))

    @property
    def stall_monitor(self) -> StallMonitor:
        """Return the monitor that detects stalls of the local machine. Raises AssertionError if no lab is in use."""
        if self._stall_monitor is None:
            raise AssertionError("there is no lab yet, so nothing is watched")
        return self._stall_monitor

    def save_configuration(self) -> None:
        """Save the current configuration for `restore_configuration`."""
        self._saved_config = self.lab.config_path.read_bytes()

    def configure_for_suite(self, settings: Mapping[str, object]) -> None:
        """Change cluster settings for the rest of the test suite. A value of None removes a setting.

        The saved copy of the configuration is changed too, so that `restore_configuration` does not undo the changes.
        """
        with TemporaryDirectory() as directory:
            saved_config_path = Path(directory, "config.yaml")
            saved_config_path.write_bytes(self._saved_config)
            for config in (self.cluster.config, ConfigManager(saved_config_path)):
                for key, value in settings.items():
                    if value is None:
                        config.unset(key)
                    else:
                        config.set(key, value)
            self._saved_config = saved_config_path.read_bytes()

    def restore_configuration(self) -> None:
        """Reset the configuration file to the last saved content."""
        self.lab.config_path.write_bytes(self._saved_config)

    def restore_initial_configuration(self) -> None:
        """Undo all changes made to the configuration file since `attach_lab`.

        The copy saved by `save_configuration` is reset too.
        """
        self._saved_config, self.minimal_ray = self._initial_config, {}
        self.restore_configuration()

    def stop_supervisor(self) -> None:
        """Stop the supervisor, if there is one, so that no more nodes are repaired."""
        if hasattr(self.cluster, "supervision"):
            self.supervision.end()

    def detach_lab(self, *, keep_cluster_running: bool = False) -> None:
        """Detach from the lab and close all connections to it.

        The lab's original configuration file is restored, unless ``keep_cluster_running`` is true.
        """
        for callback in self.before_detach:
            callback()
        backup, self._config_backup = self._config_backup, None
        if backup and keep_cluster_running:
            backup.leave_to_next_run()
        elif backup:
            backup.restore()
        if self._cluster:
            self._cluster.close()
        self._attachments.close()
        if self._lab:
            self._lab.disconnect()
        self._lab = self._cluster = self._membership = self._stall_monitor = None
        set_slowdown(1.0)

    def _skip_unless_manager_has(self, attribute_name: str) -> None:
        if not hasattr(self.cluster, attribute_name):
            raise GapError(f"the managers {get_selected_manager()} have no '{attribute_name}'", MANAGERS_GAP)

    @staticmethod
    def get_results_directory() -> Path:
        """Return the output directory of this test run."""
        try:
            return Path(BuiltIn().get_variable_value("${OUTPUT DIR}"))
        except RobotNotRunningError:
            return Path(os.environ.get("SAGE_RESULTS", "results"))
