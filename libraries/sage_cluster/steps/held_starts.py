"""Prepares workers while the head is starting, by logging in to them and importing Ray in advance."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextlib import suppress

from sage_cluster.context import ClusterContext
from sage_cluster.errors import SageError
from sage_cluster.nodes.calls import NodeCall
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.protocol import StartResponse
from sage_cluster.provisioning.environments.image import find_image
from sage_cluster.ssh.pool import map_in_parallel


class PreparedWorkerStarts:
    """Waiting processes on the workers, which have imported Ray and will start it once the head is ready.

    Close this object to discard the unused ones.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._threads: dict[str, threading.Thread] = {}
        self._prepared_starts: dict[str, tuple[RayNode, NodeCall[StartResponse]]] = {}
        self._is_closed = False
        self._unused_container_nodes: dict[str, RayNode] = {}

    def prepare_in_background(self, workers: Sequence[RayNode]) -> None:
        """Log in to each worker and import Ray there, in the background.

        If this fails for a worker, that worker is later started in the normal way.
        """
        for node in workers:
            if node.name not in self._threads:
                if node.runs_in_container:
                    self._unused_container_nodes[node.name] = node
                self._threads[node.name] = threading.Thread(target=self._prepare_start, args=(node,), daemon=True)
                self._threads[node.name].start()

    def pop_prepared_start(self, node: RayNode) -> NodeCall[StartResponse] | None:
        """Remove and return the node's prepared start command.

        Returns None if the command is not ready, or if it was prepared with different settings.
        """
        self._unused_container_nodes.pop(node.name, None)
        prepared_node, prepared_call = self._prepared_starts.pop(node.name, (None, None))
        if prepared_call and prepared_node != node:
            prepared_call.close()
            return None
        return prepared_call

    def release_unused_containers(self) -> None:
        """Remove the containers of the workers that were prepared but not started. Failures are left to a stop."""

        def release(node: RayNode) -> None:
            self._threads[node.name].join(node.spec["answer_timeout"])
            self._discard(node.name)
            self._context.nodes.release_container(node)

        if not self._is_closed and (nodes := list(self._unused_container_nodes.values())):
            map_in_parallel(nodes, release, len(nodes))

    def close(self) -> None:
        self._is_closed = True
        for name in list(self._prepared_starts):
            self._discard(name)

    def _discard(self, name: str) -> None:
        if prepared := self._prepared_starts.pop(name, None):
            prepared[1].close()

    def _prepare_start(self, node: RayNode) -> None:
        with suppress(SageError):
            timeout = self._context.config.load().cluster.start_timeout
            self._prepared_starts[node.name] = node, self._context.nodes.prepare_worker_start(node, timeout)
            if node.runs_in_container:  # or the worker's preparation would ask while the head waits for it
                find_image(self._context, node, may_pull=False)
        if self._is_closed:
            self._discard(node.name)
