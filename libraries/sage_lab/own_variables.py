"""Keeps the variables that the user has set for their own cluster and network from applying to a lab."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from sage_lab.model import LOOPBACK_ADDRESS, LabNode

_RAY_CLIENT_VARIABLE_PATTERN = re.compile(r"RAY_(ADDRESS|API_SERVER_ADDRESS|JOB_HEADERS|AUTH_\w+|USE_TLS|TLS_\w+)")
"""Matches the variables that tell a Ray client which cluster to use, and how to log in there."""


def make_proxy_exceptions(nodes: Sequence[LabNode]) -> dict[str, str]:
    """Return the variables that make programs reach the nodes without the user's proxy."""
    earlier = os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")
    if earlier == "*":  # which counts only alone
        return {}
    hosts = [*earlier.split(","), LOOPBACK_ADDRESS, *(host for node in nodes for host in node.hosts)]
    return dict.fromkeys(("no_proxy", "NO_PROXY"), ",".join(filter(None, dict.fromkeys(hosts))))


@contextmanager
def set_aside(nodes: Sequence[LabNode]) -> Iterator[None]:
    """Remove Ray's client variables from this process, and exempt the nodes from proxies, for a ``with`` block."""
    exceptions = make_proxy_exceptions(nodes)
    names = [name for name in os.environ if name in exceptions or _RAY_CLIENT_VARIABLE_PATTERN.fullmatch(name)]
    removed = {name: os.environ.pop(name) for name in names}
    os.environ.update(exceptions)
    try:
        yield
    finally:
        for name in exceptions:
            os.environ.pop(name, None)
        os.environ.update(removed)
