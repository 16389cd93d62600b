"""Spread requests over Serve's proxies, as the load balancer in front of a real cluster does."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Self

from sage_harness.waiting import scale_seconds

Endpoint = tuple[str, int]
HEALTH_PATH = "/-/healthz"
"""A proxy answers with 503 here while it drains, and until it knows the routes."""
HEALTH_INTERVAL_SECONDS, HEALTH_TIMEOUT_SECONDS, CONNECT_TIMEOUT_SECONDS = 0.25, 1.0, 1.0


class Balancer:
    """Connects to the healthy proxies in turn. The health checks run inside a ``with`` block.

    A failed connection goes to the next proxy. A request that has been sent is never repeated, so its client sees
    whatever happens to that proxy.
    """

    def __init__(self, endpoints: Mapping[str, Endpoint]) -> None:
        """``endpoints`` has the address of each node that has a proxy or may get one."""
        self.endpoints = dict(endpoints)
        self.used_nodes: set[str] = set()
        """The nodes whose proxies have accepted a connection for a request."""
        self._is_healthy = dict.fromkeys(endpoints, False)
        self._turns: dict[object, int] = {}
        self._lock, self._closed = threading.Lock(), threading.Event()
        self._watchers = [threading.Thread(target=self._watch, args=(node,), daemon=True) for node in endpoints]

    def __enter__(self) -> Self:
        with ThreadPoolExecutor(len(self.endpoints)) as pool:
            list(pool.map(self._check_health, self.endpoints))
        for watcher in self._watchers:
            watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._closed.set()
        for watcher in self._watchers:
            watcher.join()

    def list_nodes_in_service(self) -> list[str]:
        """Return the nodes with a healthy proxy. If there is none, all are tried."""
        return [node for node, is_healthy in self._is_healthy.items() if is_healthy] or list(self.endpoints)

    def connect(self, request_kind: object, timeout_seconds: float) -> HTTPConnection:
        """Return an open connection to the next proxy. Raises OSError if none accepts it.

        Each kind of request has its own turn. Otherwise, two alternating kinds would each keep one of two proxies.
        """
        nodes = self.list_nodes_in_service()
        with self._lock:
            turn = self._turns[request_kind] = self._turns.get(request_kind, len(self._turns) - 1) + 1
        *others, last = nodes[turn % len(nodes) :] + nodes[: turn % len(nodes)]
        for node in others:
            try:
                return self._connect_to(node, scale_seconds(CONNECT_TIMEOUT_SECONDS), timeout_seconds)
            except OSError:
                self._is_healthy[node] = False
        return self._connect_to(last, timeout_seconds, timeout_seconds)

    def _connect_to(self, node: str, connect_seconds: float, timeout_seconds: float) -> HTTPConnection:
        connection = HTTPConnection(*self.endpoints[node], timeout=connect_seconds)
        connection.connect()
        connection.sock.settimeout(timeout_seconds)
        self.used_nodes.add(node)
        return connection

    def _watch(self, node: str) -> None:
        while not self._closed.wait(scale_seconds(HEALTH_INTERVAL_SECONDS)):
            self._check_health(node)

    def _check_health(self, node: str) -> None:
        connection = HTTPConnection(*self.endpoints[node], timeout=scale_seconds(HEALTH_TIMEOUT_SECONDS))
        try:
            with closing(connection):
                connection.request("GET", HEALTH_PATH)
                with connection.getresponse() as response:
                    response.read()
                    self._is_healthy[node] = response.status == HTTPStatus.OK
        except (OSError, HTTPException):
            self._is_healthy[node] = False
