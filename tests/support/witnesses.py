"""Witnesses for clusters whose nodes are played: the nodes' own code for the record runs in this process."""

from __future__ import annotations

import json
import threading
from functools import wraps
from uuid import uuid4

from sage_cluster.config.schema import is_loopback
from sage_cluster.errors import ConnectTimeoutError, NodeError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import parse_answer
from sage_cluster.on_node import main
from sage_cluster.on_node.cluster_record import record


def await_late_requests():
    """Wait for the requests that an operation has left behind, because it does not wait for every witness."""
    for thread in threading.enumerate():
        if thread.name.startswith("witness-") and thread.is_alive():  # one that is starting cannot be joined
            thread.join(timeout=5)


class Witnesses:
    """Each has a directory of its own. Those that are ``away`` do not answer.

    ``head_auth_environ`` is a played head's answer about a token that the file does not name; None if it is stopped.
    """

    def __init__(self, monkeypatch):
        self.away = set()
        self.head_auth_environ = None
        self._cluster = uuid4().hex
        real = RayNodes.sync_shared_state

        def sync_shared_state(nodes, node, *arguments):
            is_served = is_loopback(node.target.host)  # by an SSH server of the test
            return real(nodes, node, *arguments) if is_served else self.sync_shared_state(node, *arguments)

        monkeypatch.setattr(RayNodes, "sync_shared_state", sync_shared_state)
        real_fetch = RayNodes.fetch_client_auth_environ

        @wraps(real_fetch)
        def fetch_client_auth_environ(nodes, head):
            if is_loopback(head.target.host) or not head.follows_head_token:
                return real_fetch(nodes, head)
            if self.head_auth_environ is None:
                raise NodeError("the head was stopped", where=head.name)
            return self.head_auth_environ

        monkeypatch.setattr(RayNodes, "fetch_client_auth_environ", fetch_client_auth_environ)

    def spec(self, node):
        return {**node.spec, "temp_dir": f"/tmp/{self._cluster}/{node.name}"}

    def sync_shared_state(self, node, entries, lease, _timeout, tag="", definition=""):
        if node.name in self.away:
            raise ConnectTimeoutError("it does not answer", where=node.name)
        spec = json.loads(json.dumps({**self.spec(node), "entries": entries, "lease": lease}))
        spec |= {"definition_tag": tag, "env": {record.CLUSTER_DEFINITION_KEY: definition} if definition else {}}
        return parse_answer(record.exchange, json.dumps(main.handle_request(record.exchange, spec)), node.name)
