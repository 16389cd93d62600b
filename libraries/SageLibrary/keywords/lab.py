"""Keywords that create and remove the lab, and change the software on its nodes."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from robot.api import logger
from robot.api.deco import keyword
from robot.libraries.BuiltIn import BuiltIn

from sage_apps import warm_lab
from sage_apps.session import ApplicationSession
from sage_apps.staging.keeping import keep_cluster, leave_warm_lab
from sage_apps.staging.leftovers import list_own_files
from sage_cluster import SageError
from sage_harness.labs import keep_lab, lab_choice
from sage_harness.settings import lean_ray
from sage_harness.settings.odd_configuration import NO_RANDOMIZATION_SEED
from sage_harness.steps.handover import can_take_over_cluster
from sage_harness.steps.ray_size import configure_ray, may_reduce_ray
from sage_harness.vocabulary.node_name import NodeName
from sage_harness.waiting import scale_seconds
from sage_lab import Capability
from sage_lab.model import list_topology_nodes
from SageLibrary.component import ApplicationComponent

DEFAULT_WORKER_COUNT = 2
TEARDOWN_LOCK_TIMEOUT = timedelta(minutes=1)
"""How long the teardown waits for a running operation."""

_FOR_EACH_EXECUTABLE_PREFIX = (
    "set -e; for file in /usr/bin/python3 /usr/local/bin/python3 /usr/local/bin/ray; do [ -f $file ] || continue"
)
DISABLE_PYTHON_SCRIPT = f"{_FOR_EACH_EXECUTABLE_PREFIX}; chgrp sage $file; chmod g= $file; done"
"""A shell script that stops the cluster's user from running Python and Ray.

Root keeps its access, because the lab runs Python as root to inject faults.
"""
RESTORE_PYTHON_SCRIPT = (
    f"{_FOR_EACH_EXECUTABLE_PREFIX}; chgrp root $file; chmod g=rx $file; done; rm -rf ~sage/.sage/environments"
)


class LabKeywords(ApplicationComponent):
    """Lab."""

    def __init__(self, session: ApplicationSession) -> None:
        super().__init__(session)
        self._active_suite_count = 0
        self._sharing_suite: tuple[int, int] | None = None
        """The depth of the suite that shares its cluster, and the number of failed tests before that suite."""
        self._is_cluster_left_running = False

    @keyword
    def bring_the_lab_up(self, workers: int | None = None, lean: bool = False, shared: bool = False) -> None:
        """Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.

        Fails if the lab cannot be built. A lab that is already up (``sage-lab up``, ``vagrant up``) is used as it is
        and stays up. If that lab lacks a node that a test needs, the test is skipped. Suites can nest: the outermost
        `Tear Down The Lab` takes the lab down.

        With ``lean=True``, Ray starts faster because it runs without its log and autoscaler monitors, metrics and
        prestarted worker processes, and collects garbage rarely. Do not use it to test an application.

        On a lab with a slowdown of 2 or more, a test with the tag ``minimal-ray`` gets a lean Ray that also lacks the
        dashboard, the client server and the packages of ``ray[default]``. A running cluster is restarted whenever the
        next test needs the other kind, so keep tests of one kind together.

        With ``shared=True``, a nested suite whose tests all pass leaves its cluster running. The next suite stops that
        cluster, unless it is also shared and finds every node running with its own settings.

        These variables (``robot --variable NAME:value``) apply:
        - ``WORKER_COUNT``: the default for ``workers``, normally 2.
        - ``CONFIGURATION``: the seed for the cluster's random ports, directories and sizes, as shown on the console, or
          ``documented`` for Ray's defaults.
        - ``FULL_RAY``: ``true`` runs an ordinary Ray in spite of ``lean=True`` and ``minimal-ray``.
        - ``RAY_ENVIRONMENT``: ``NAME=value``, added to Ray's environment on all nodes. ``RAY_AUTH_MODE=token`` makes
          ``sage-cluster`` start the cluster with a token, which only a lab of existing machines has anyway.

        The environment variables ``SAGE_LAB_TOPOLOGY``, ``SAGE_LAB_PROVIDER``, ``SAGE_LAB_INVENTORY`` and
        ``SAGE_LAB_RAY`` select, in that order, the topology file, the kind of machine, an inventory of existing
        machines and the Ray release. See ``docs/labs.md``.

        | Bring The Lab Up | workers=3 |
        """
        keep_lab.read_keep_lab_mode()  # reports an invalid KEEP_LAB now instead of in the teardown
        self._active_suite_count += 1
        self.context.cleanups.open_scope()
        self.context.timeline.clear()
        if not self.context.has_lab:
            lab_choice.give_pabot_process_its_own_lab()
            workers = workers or int(BuiltIn().get_variable_value("${WORKER COUNT}", DEFAULT_WORKER_COUNT))
            topology = lab_choice.choose_topology(workers)
            lab, self.context.owns_lab, self.session.warm = warm_lab.open_lab(topology)
            self.context.expected_nodes = [node.name for node in list_topology_nodes(topology)]
            uses_existing_machines = lab.provider == "static"
            if uses_existing_machines:
                lab_choice.require_root(lab, owns_lab=self.context.owns_lab)
            # Existing machines may not allow random ports.
            default_config_seed = NO_RANDOMIZATION_SEED if uses_existing_machines else ""
            config_seed = str(BuiltIn().get_variable_value("${CONFIGURATION}", default_config_seed))
            warm = self.session.warm
            self.context.attach_lab(
                lab,
                config_seed or (warm.record.seed if warm else ""),
                str(BuiltIn().get_variable_value("${RAY ENVIRONMENT}", "")),
                None if uses_existing_machines else topology.workers,
                is_warm=warm is not None,
            )
            if warm and not warm.record.own_files:
                warm.record.own_files = list_own_files(self.context)
        self.skip_if_test_would_harm_neighbours()
        previous_config = self.context.lab.config_path.read_bytes() if self._is_cluster_left_running else None
        self.context.restore_initial_configuration()
        is_own_manager = hasattr(self.context.cluster, "operations")  # other managers cannot share a cluster
        if lean and may_reduce_ray(self.context):
            self._make_ray_lean()
        configure_ray(self.context)
        self._sharing_suite = (
            (self._active_suite_count, len(self.context.failures))
            if shared and is_own_manager and not self.session.warm
            else None
        )
        self._is_cluster_left_running = False
        if previous_config and not (shared and can_take_over_cluster(self.context)):
            self.context.lab.config_path.write_bytes(previous_config)  # it says where that cluster runs
            self._stop_cluster()
            self.context.restore_configuration()
        lab = self.context.lab
        logger.info(f"lab {lab.name}: {', '.join(node.name for node in lab.nodes)}; files in {lab.directory}")

    @keyword
    def tear_down_the_lab(self) -> None:
        """Stops the cluster and removes the lab.

        The lab stays up if an outer suite still uses it, if this run did not build it, or if the environment has
        ``KEEP_LAB=1``. ``KEEP_LAB=on-fail`` keeps the lab only if a test failed. In that case the supervisor is stopped
        and the cluster is left running, so that you can inspect the failure. ``KEEP_LAB=warm`` removes only the
        applications, and keeps the packages, Ray and Serve for the next run; see ``docs/try.md``.

        Fails if the lab cannot be removed. If the cluster cannot be stopped, only a warning is logged.

        | Tear Down The Lab |
        """
        is_shared_and_passed = self._sharing_suite == (self._active_suite_count, len(self.context.failures))
        self._sharing_suite = None
        self._active_suite_count -= 1
        self._is_cluster_left_running = is_shared_and_passed and self._active_suite_count > 0
        if (
            self._active_suite_count <= 0
            and self.context.has_lab
            and self.context.failures
            and keep_lab.read_keep_lab_mode() == keep_lab.KEEP_ON_FAILURE
        ):
            self._keep_lab_for_inspection()
            return
        try:
            self.context.cleanups.close_scope()
            if self._is_cluster_left_running:
                self.context.stop_supervisor()
            elif not (self.session.warm and self.context.has_lab and keep_cluster(self.session, self.session.warm)):
                self._stop_cluster()
        finally:
            if self._active_suite_count <= 0 and self.context.has_lab and self.session.warm:
                leave_warm_lab(self.session, self.session.warm)
            elif self._active_suite_count <= 0 and self.context.has_lab:
                lab = self.context.lab
                self.context.detach_lab()
                if not self.context.owns_lab:
                    logger.info(f"lab {lab.name} stays up: this run did not build it")
                elif keep_lab.read_keep_lab_mode() == keep_lab.KEEP_ALWAYS:
                    removal_command = keep_lab.format_lab_removal_command(lab.name)
                    logger.warn(f"KEEP_LAB is set: lab {lab.name} stays up; take it down with: {removal_command}")
                else:
                    lab.down()

    @keyword
    def show_the_timeline(self) -> None:
        """Adds a chart of the node states since the start of the suite to the log. Never fails.

        | Show The Timeline |
        """
        timeline_html = self.context.timeline.render_html_chart()
        logger.info(timeline_html or "no node was seen in any state", html=bool(timeline_html))

    @keyword
    def install_ray(self, ray: str, *nodes: NodeName) -> None:
        """Installs the given Ray release at ``/opt/ray`` on the nodes, replacing any release already there.

        Running processes are not affected. To use the release, point the cluster's configuration to ``/opt/ray``. Fails
        if the download fails. Skips the test if the lab cannot install other releases.

        | Install Ray | 2.55.1 | worker-1 | worker-2 |
        """
        self.skip_unless_supported(Capability.OTHER_RAY)
        ray_release_directory = self.context.lab.offer_ray(ray)
        for node in nodes:
            self.shell_on(node, f"ln --symbolic --force --no-dereference {ray_release_directory} /opt/ray")

    @keyword
    def hide_python_on_all_nodes(self) -> None:
        """Denies the cluster's user access to Python and Ray on every node, until the test or suite ends.

        Stop the cluster first. Before you start it again, set ``cluster.python_version`` and ``cluster.ray_version``,
        so that the cluster manager installs Python and Ray itself. These installations are removed when the test or
        suite ends. Fails if the permissions of a node's Python or Ray cannot be changed. Skips the test on existing
        machines that are not dedicated.

        | Hide Python On All Nodes |
        """
        self.skip_unless_supported(Capability.DEDICATED_MACHINE)
        for key in ("python_path", "ray_command", "conda_env"):
            for section in ("head", "worker", "remote"):
                self.context.cluster.config.unset(f"{section}.{key}")
        self.context.allow_disk_growth()
        for node in self.context.lab.nodes:
            self.context.cleanups.add(partial(self.shell_on, node.name, RESTORE_PYTHON_SCRIPT))
            self.shell_on(node.name, DISABLE_PYTHON_SCRIPT)

    def _make_ray_lean(self) -> None:
        for node in self.context.lab.nodes:
            self.shell_on(node.name, lean_ray.INSTALL_SCRIPT)
            self.context.cleanups.add(partial(self.shell_on, node.name, lean_ray.REMOVE_SCRIPT))
        self.context.configure_for_suite(lean_ray.make_lean_settings(self.context.cluster.config))

    def _keep_lab_for_inspection(self) -> None:
        lab = self.context.lab
        states = self.context.timeline.get_latest_states()
        suspect_nodes = keep_lab.find_suspect_nodes(self.context.failures, [node.name for node in lab.nodes], states)
        try:
            self.context.stop_supervisor()
        finally:
            self.context.detach_lab(keep_cluster_running=True)
            logger.warn(
                f"a test failed, so lab {lab.name} stays up. Look into it, then take it down:\n"
                f"{keep_lab.format_inspection_commands(lab.name, suspect_nodes)}"
            )

    def _stop_cluster(self) -> None:
        if not self.context.has_lab:
            return
        try:
            result = self.context.cluster.stop_cluster(wait=scale_seconds(TEARDOWN_LOCK_TIMEOUT))
        except SageError as error:
            logger.warn(f"the cluster could not be stopped: {error}")
            return
        if not result.success:
            logger.warn(f"the cluster could not be stopped everywhere:\n{result.message}")
