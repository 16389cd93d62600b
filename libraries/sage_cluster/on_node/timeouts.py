"""Scales the timeouts of commands that inspect a node's Python environment.

These timeouts grow in proportion when ``cluster.answer_timeout`` is set above its default.

Activating an environment or importing Ray can take minutes on an emulated machine or a network file system.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from subprocess import TimeoutExpired

    from sage_cluster.on_node.protocol import NodeSpec

DEFAULT_ANSWER_TIMEOUT_SECONDS = 15.0


def get_timeout_factor(spec: NodeSpec) -> float:
    """Return the ratio of the configured ``answer_timeout`` to its default, but at least 1."""
    return max(1.0, spec["answer_timeout"] / DEFAULT_ANSWER_TIMEOUT_SECONDS)


def describe_query_error(error: OSError | TimeoutExpired) -> str:
    """Return the reason why a query command failed. For a timeout, the text names the setting to increase."""
    if isinstance(error, OSError):
        return str(error)
    return (
        f"timed out after {error.timeout:.0f} s; check the node's load, or raise cluster.answer_timeout, which scales "
        "this limit"
    )
