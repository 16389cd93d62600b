"""A keyword that tests the managers' own way to simulate a failure."""

from __future__ import annotations

from robot.api.deco import keyword

from sage_harness.vocabulary.node_name import NodeName
from SageLibrary.component import Component
from SageLibrary.tags import make_fault_tags


class SimulationKeywords(Component):
    """Simulated failures."""

    @keyword(tags=make_fault_tags("raylet killed"))
    def simulate_failure(self, worker: NodeName) -> None:
        """Kills the worker's raylet with SIGKILL, through the cluster manager. Fails if no raylet runs there.

        This tests the managers' ``simulate_failure``. To test a cluster, use `Inject Fault` with ``raylet killed``.

        | Simulate Failure | worker-2 |
        """
        self.context.cluster.workers.simulate_failure(worker)
