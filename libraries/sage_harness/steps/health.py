"""Query node states from the cluster manager and the supervisor, and wait for nodes to reach a given state."""

from __future__ import annotations

import json
from datetime import timedelta

from robot.api import logger

from sage_cli.waiting import Deadline, poll
from sage_cluster import ClusterStatus, NodeState
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_harness.blame import has_timed_out
from sage_harness.context import Context
from sage_harness.gaps import GapError
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.not_checked import record_not_checked
from sage_harness.waiting import (
    POLL_SECONDS,
    choose_error_type,
    format_for_message,
    scale_seconds,
    wait_for_value,
    wait_until,
)
from sage_results.recording.verdict import DeadlineError

HEALTHY_CLUSTER_TIMEOUT = timedelta(seconds=120)


def query_status(context: Context) -> ClusterStatus:
    """Query the cluster status, and record each node's state in the timeline.

    Raises AssertionError if a configured node also appears in the status's ``unknown_nodes``, the list of Ray nodes
    that are not in the configuration.
    """
    context.last_status = status = context.cluster.status_cluster()
    for node in status.nodes:
        context.timeline.record_node_state(node.name, node.state.value)
    if nodes_listed_as_unknown := {node.name for node in status.nodes} & {*status.unknown_nodes}:
        raise AssertionError(
            f"the unknown nodes were {format_for_message(sorted(nodes_listed_as_unknown))}, "
            "should be none that is configured"
        )
    logger.debug(json.dumps(status.to_dict(), indent=2))
    return status


def confirm_with_own_status(context: Context) -> None:
    """Have managers that are commands confirm the states that a check has just seen, since we only observe for them."""
    if isinstance(context.cluster, CommandBasedManager):
        try:
            context.cluster.check_own_status()
        except GapError:
            record_not_checked("the managers' own status, which they could not be asked for")


def query_node_state(context: Context, node: str) -> str:
    """Query the cluster status, and return the state of one node."""
    return query_status(context).node(node).state.value


def await_node_state(context: Context, node: str, state: NodeState, timeout: timedelta) -> None:
    """Wait until the node is in this state. Raises AssertionError on timeout."""
    # A node that is being added is not in the status yet.
    wait_for_value(
        f"the state of {node}", lambda: query_node_state(context, node), state.value, timeout, retry_on=(KeyError,)
    )
    confirm_with_own_status(context)


def await_all_nodes_in_state(context: Context, state: NodeState, timeout: timedelta) -> None:
    """Wait until the head and every configured worker are in this state. Raises AssertionError on timeout."""
    wait_until(
        "the state of every node",
        lambda: {node.name: node.state.value for node in query_status(context).nodes},
        lambda states: set(states.values()) == {state.value},
        timeout,
        state.value,
    )
    confirm_with_own_status(context)


def read_states_from_supervisor(context: Context) -> dict[str, str]:
    """Return each node's state according to the supervisor."""
    return {name: node_health["state"] for name, node_health in context.supervision.states().items()}


def await_all_reported_running(context: Context, timeout: timedelta = HEALTHY_CLUSTER_TIMEOUT) -> None:
    """Wait until the supervisor reports all nodes as running. Raises AssertionError on timeout.

    If there is no supervisor, the cluster status is polled instead.
    """
    if not context.is_supervised:
        await_all_nodes_in_state(context, NodeState.RUNNING, timeout)
        return
    config = context.cluster.config.load()
    names = {node.name for node in (get_head_node(config), *get_worker_nodes(config))}
    wait_until(
        "the supervisor's view",
        lambda: read_states_from_supervisor(context),
        lambda states: set(states) == names and set(states.values()) == {"running"},
        timeout,
        "running everywhere",
    )


def await_healthy(context: Context, timeout: timedelta = HEALTHY_CLUSTER_TIMEOUT) -> None:
    """Wait until all nodes are reported as running, and then check that the cluster status is healthy.

    Raises AssertionError on timeout or if the status is unhealthy.
    """
    await_all_reported_running(context, timeout)
    status = context.cluster.status_cluster()
    if not status.healthy:
        states = {node.name: node.state.value for node in status.nodes}
        error_type = DeadlineError if has_timed_out(status) else AssertionError
        raise error_type(f"the states were {format_for_message(states)}, should be running")


def get_detection_seconds(context: Context) -> float:
    """Return the time that the supervisor needs to detect a dead node."""
    return sum(float(context.cluster.config.get(f"recovery.{key}")) for key in ("heartbeat_interval", "suspect_after"))


def await_lasting_recovery(context: Context, description: str, timeout: timedelta) -> dict[str, str]:
    """Wait until all nodes run and keep running, since a fault's damage can show late. Return their states.

    Raises AssertionError unless that period begins within ``timeout``.
    """

    def list_states() -> dict[str, str]:
        # The supervisor may not have noticed a short fault yet, so the nodes themselves are asked too.
        states = {node.name: node.state.value for node in query_status(context).nodes}
        supervised = read_states_from_supervisor(context) if context.is_supervised else {}
        return states | {name: state for name, state in supervised.items() if state != "running"}

    def are_running(states: dict[str, str]) -> bool:
        return set(states.values()) == {"running"}

    def has_damage(states: dict[str, str]) -> bool:
        return not are_running(states)

    deadline = Deadline(scale_seconds(timeout))
    wait_until(description, list_states, are_running, timeout, "running everywhere")
    while True:
        states = poll(list_states, Deadline(get_detection_seconds(context)), has_damage, interval_seconds=POLL_SECONDS)
        if are_running(states):
            return states
        logger.info(f"{description}: {format_for_message(states)}")
        if deadline.has_expired() or has_damage(
            poll(list_states, deadline, are_running, interval_seconds=POLL_SECONDS)
        ):
            raise choose_error_type(timeout)(
                f"{description} was '{format_for_message(states)}' after all had run, "
                f"should be 'running everywhere' within {scale_seconds(timeout):g} s"
            )


def require_supervisor_pid(context: Context) -> int:
    """Return the PID of the supervisor. Raises AssertionError if the supervisor is not running."""
    if not context.supervision.is_running():
        raise AssertionError("the supervisor was gone, should run")
    return context.supervision.pid()
