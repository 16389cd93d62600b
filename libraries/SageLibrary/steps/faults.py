"""Faults on the nodes of the cluster under test."""

from __future__ import annotations

import time
from datetime import timedelta

from robot.api import SkipExecution

from sage_lab.faults import Fault, FaultKind, inject, kind_of
from SageLibrary.arguments.target import Target
from SageLibrary.context import Context


def inject_into(context: Context, kind: FaultKind, target: Target, lasting: timedelta) -> Fault:
    """Inject a fault, with the cluster's own port and directory. Raises SkipExecution where it cannot be done."""
    reason = kind_of(kind).supported(context.lab)
    if reason:
        raise SkipExecution(f"this lab cannot do '{kind.value}': {reason}")
    if kind is FaultKind.DASHBOARD_KILLED and context.cluster.config.get("head.dashboard") is False:
        raise SkipExecution(f"this cluster cannot have '{kind.value}': head.dashboard is false")
    lab = context.lab
    nodes = target.nodes(lab.nodes)
    of_cluster = {
        "gcs port": context.cluster.config.get("head.head_port"),
        "temp dir": context.ray_directory(nodes[0]),
    }
    options = {one.name: of_cluster[one.of_cluster] for one in kind_of(kind).options if one.of_cluster}
    return inject(lab, kind, *nodes, duration=lasting.total_seconds() or None, **options)


def hold_fault(began: float, lasting: timedelta) -> None:
    """Return when a fault that began then (seconds, monotonic) has lasted long enough."""
    time.sleep(max(0.0, began + lasting.total_seconds() - time.monotonic()))


def inject_and_heal(context: Context, kind: FaultKind, target: Target, lasting: timedelta) -> None:
    """Inject a fault, let it last, and heal it. Raises SkipExecution where it cannot be done."""
    fault = inject_into(context, kind, target, lasting)
    try:
        hold_fault(min(fault.injected_at.values()), lasting)
    finally:
        fault.heal()
