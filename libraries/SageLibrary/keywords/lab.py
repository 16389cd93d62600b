"""Keywords for the machines: bring them up, cut their cables and their power, take them down."""

from __future__ import annotations

from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword
from robot.libraries.BuiltIn import BuiltIn

from sage_cluster import SageError
from sage_lab import Capability
from sage_lab.model import nodes_of
from SageLibrary import keep_lab, lab_choice
from SageLibrary.arguments.node_name import NodeName
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.odd_configuration import DOCUMENTED
from SageLibrary.tags import breaks
from SageLibrary.waiting import stretched

WORKERS = 2
BUSY = timedelta(minutes=1)
"""How long another operation may go on before the lab goes."""


class LabKeywords(Component):
    """The lab."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._users = 0

    @keyword
    def bring_the_lab_up(self, workers: int | None = None) -> None:
        """Bring up a head, so many workers and the spare ``new-worker``, unless they are up already.

        A lab that somebody else brought up, with ``vagrant up`` in this directory or with ``sage-lab up``, is used as
        it is and stays up. A test that needs a node that it lacks is skipped, with the command that adds the node.

        Without a number there are as many workers as the variable ``${WORKER COUNT}`` says: two, or what
        ``robot --variable WORKER_COUNT:3`` says.
        The environment variable SAGE_LAB_TOPOLOGY names a file that says how many nodes there are instead;
        SAGE_LAB_PROVIDER names another kind of machine than containers (who is not root has full machines), and
        SAGE_LAB_INVENTORY, for ``static``, the file of machines that exist; where there is no spare among them, tests
        that need it are skipped.
        SAGE_LAB_RAY is the release of Ray on the nodes, such as 2.49.2, when it is to be another than here.

        The cluster's configuration has unusual ports, directories and sizes. They are drawn from a
        number, which the console shows; ``--variable CONFIGURATION:number`` has the same again, and
        ``CONFIGURATION:documented`` those of Ray's documents.

        ``--variable RAY_ENVIRONMENT:NAME=value`` puts a variable into the environment of Ray on all nodes.

        Suites may nest: the lab goes when the outermost one calls `Leave The Lab`.
        """
        keep_lab.when()  # errors show now, not when the lab goes
        self._users += 1
        self.context.cleanups.open()
        self.context.timeline.clear()
        if not self.context.has_lab:
            workers = workers or int(BuiltIn().get_variable_value("${WORKER COUNT}", WORKERS))
            nodes = lab_choice.wanted_nodes(workers)
            lab, self.context.owns_lab = lab_choice.obtain(nodes)
            self.context.expected_nodes = [node.name for node in nodes_of(nodes)]
            is_static = lab.provider == "static"
            usual = DOCUMENTED if is_static else ""  # machines that exist have the ports that they have
            self.context.use(
                lab,
                str(BuiltIn().get_variable_value("${CONFIGURATION}", usual)),
                str(BuiltIn().get_variable_value("${RAY ENVIRONMENT}", "")),
                None if is_static else nodes.workers,
            )
        self.context.reset_configuration()
        lab = self.context.lab
        logger.info(f"lab {lab.name}: {', '.join(node.name for node in lab.nodes)}; files in {lab.directory}")

    @keyword
    def leave_the_lab(self) -> None:
        """Stop the cluster and, when no outer suite uses it, take the lab down, unless somebody else brought it up.

        With KEEP_LAB=1 in the environment the lab stays. With KEEP_LAB=on-fail it stays when a test failed, and its
        cluster runs on as the last test left it, without a supervisor; commands to look into it are shown.
        """
        self._users -= 1
        if self._users <= 0 and self.context.has_lab and self.context.failures and keep_lab.when() == keep_lab.ON_FAIL:
            self._leave_as_it_is()
            return
        try:
            self.context.cleanups.close()
            self._stop_cluster()
        finally:
            if self._users <= 0 and self.context.has_lab:
                lab = self.context.lab
                self.context.leave()
                if not self.context.owns_lab:
                    logger.info(f"lab {lab.name} stays up: this run did not build it")
                elif keep_lab.when() == keep_lab.ALWAYS:
                    end = keep_lab.how_to_end(lab.name)
                    logger.warn(f"KEEP_LAB is set: lab {lab.name} stays up; take it down with: {end}")
                else:
                    lab.down()

    @keyword
    def show_the_timeline(self) -> None:
        """Draw the states of all nodes since the suite began into the log."""
        picture = self.context.timeline.picture()
        logger.info(picture or "no node was seen in any state", html=bool(picture))

    @keyword(tags=breaks("unplugged", left_broken=True))
    def unplug(self, node: NodeName) -> None:
        """Pull a node's cluster cable. The lab's own control link stays."""
        self.need(Capability.UNPLUG)
        self.context.lab.node(node).unplug()

    @keyword
    def plug_in(self, node: NodeName) -> None:
        """Plug a node's cluster cable in again."""
        self.need(Capability.UNPLUG)
        self.context.lab.node(node).plug()

    @keyword
    def install_ray(self, ray: str, *nodes: NodeName) -> None:
        """Let these nodes have this release of Ray, such as 2.55.1, in ``/opt/ray``, in the place of the one there.

        What runs goes on as it is. The release is fetched once; the cluster's configuration has to name ``/opt/ray``.
        """
        self.need(Capability.OTHER_RAY)
        directory = self.context.lab.offer_ray(ray)
        for node in nodes:
            self.shell_on(node, f"ln --symbolic --force --no-dereference {directory} /opt/ray")

    @keyword(tags=breaks("power cut", left_broken=True))
    def cut_the_power(self, node: NodeName) -> None:
        """Cut a node's power: everything on it ends at once, its disk stays."""
        self.need(Capability.POWER)
        self.context.lab.node(node).power_off()

    @keyword
    def restore_the_power(self, node: NodeName) -> None:
        """Switch a node on again."""
        self.need(Capability.POWER)
        self.context.lab.node(node).power_on()

    def _leave_as_it_is(self) -> None:
        lab = self.context.lab
        states = self.context.timeline.states()
        nodes = keep_lab.worth_a_look(self.context.failures, [node.name for node in lab.nodes], states)
        try:
            self.context.end_supervision()
        finally:
            self.context.leave(cluster_runs=True)
            logger.warn(
                f"a test failed, so lab {lab.name} stays up. Look into it, then take it down:\n"
                f"{keep_lab.how_to_look(lab.name, nodes)}"
            )

    def _stop_cluster(self) -> None:
        if not self.context.has_lab:
            return
        try:
            result = self.context.cluster.stop_cluster(wait=stretched(BUSY).total_seconds())
        except SageError as error:
            logger.warn(f"the cluster could not be stopped: {error}")
            return
        if not result.success:
            logger.warn(f"the cluster could not be stopped everywhere:\n{result.message}")
