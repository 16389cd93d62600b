"""Injects faults into the nodes of the cluster under test."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta

from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.gaps import DASHBOARD_GAP, GapError, advise_provider
from sage_harness.vocabulary.faults import (
    NO_FAULT,
    PSEUDO_FAULT_NAMES,
    ROLLING_RESTART,
    Faults,
    get_traits,
    group_options_by_fault,
)
from sage_harness.vocabulary.target import Target
from sage_harness.waiting import scale_seconds
from sage_lab import Capability
from sage_lab.faults import LEASE, Family, Fault, FaultKind, Place, heal_all, inject, kind_of
from sage_lab.faults.agent import call_on_node
from sage_lab.faults.on_node.actor_faults import find_victims
from sage_results.recording import recording

FaultOptions = Mapping[str, object]
CLUSTER_LOCK_TIMEOUT_SECONDS = 60.0
"""How long an operation waits for the cluster lock, which the supervisor holds during a repair."""
LASTING_FAULT_LEASE = timedelta(hours=1)
"""The time until a node that is lost for good is powered on again, should the test run die."""
EVICTION_NOTE = "this assumes that your platform has Ray drain the node at the notice; if it does not, see 'power cut'"


def skip_unless_fault_supported(context: Context, kind: FaultKind) -> None:
    """Raise GapError if this kind of fault cannot be injected in the current lab."""
    if reason := kind_of(kind).unsupported_reason(context.lab):
        names, needs = [kind.value], kind_of(kind).needs
        if needs and context.lab.unsupported_reason(needs):
            names, fix = [*names, needs.value], advise_provider(needs)
        elif needs is Capability.CLUSTER_LINK:
            fix = "use a lab whose kernel can, as with SAGE_LAB_PROVIDER=vagrant"
        else:
            fix = "choose a lab from 'sage-lab faults matrix'"
        raise GapError(f"this lab cannot do '{kind.value}': {reason}", *names, fix=fix)
    if kind is FaultKind.DASHBOARD_KILLED and context.cluster.config.get("head.dashboard") is False:
        raise GapError(f"this cluster cannot have '{kind.value}': head.dashboard is false", kind.value, DASHBOARD_GAP)


def skip_if_any_fault_unsupported(context: Context, faults: Faults) -> None:
    """Raise GapError unless the lab supports all these faults."""
    for name in faults.names:
        if name not in PSEUDO_FAULT_NAMES:
            skip_unless_fault_supported(context, FaultKind(name))


def inject_faults(
    context: Context,
    faults: Faults,
    target: Target,
    duration: timedelta,
    options: FaultOptions,
    *,
    is_under_work: bool = False,
) -> list[Fault]:
    """Inject faults in the order written, and return them. If one fails, the others are healed.

    Under work, faults on different nodes come at once, and a node that is lost for good stays off until
    `restore_lost_nodes`. Raises GapError before any injection if the lab does not support one of the faults, and
    ValueError if one cannot hit its target.
    """
    skip_if_any_fault_unsupported(context, faults)
    options_by_fault = group_options_by_fault(faults.names, faults.add_actor_option(target, options))
    # All nodes are chosen first: a fault may remove what a description such as "the node of actor" looks for.
    pairs = [(name, own) for name, own in faults.pair_with_targets(target) if name not in PSEUDO_FAULT_NAMES]
    plan = [(FaultKind(name), own, own.nodes(context.machines)) for name, own in pairs]
    for kind, _, nodes in plan:
        if is_under_work and get_traits(kind).place is Place.WORKER and not set(nodes) <= _list_worker_names(context):
            raise ValueError(f"only a worker can be '{kind.value}'; target one, or use 'power cut'")
        context.notify_fault_observers(nodes)
    injected: list[Fault] = []

    def inject_one(kind: FaultKind, own_target: Target, nodes: list[str]) -> None:
        stays_down = is_under_work and get_traits(kind).stays_down
        values = _get_hook_options(context, kind, own_target) | options_by_fault[kind.value]
        injected.append(
            fault := inject_on_nodes(context, kind, nodes, duration + stays_down * LASTING_FAULT_LEASE, values)
        )
        if stays_down:
            context.lasting_faults.append(fault)
        if kind_of(kind).family is Family.SSH:
            context.ssh_faults.append(fault)

    all_nodes = [node for _, _, nodes in plan for node in nodes]
    try:
        # Faults on the same node come in turn, because each must verify its own effect.
        if is_under_work and len(plan) > 1 and len(all_nodes) == len(set(all_nodes)):
            with ThreadPoolExecutor() as pool:
                list(pool.map(lambda step: inject_one(*step), plan))
        else:
            for step in plan:
                inject_one(*step)
    except BaseException:
        _heal_together(context, injected)
        raise
    if any(kind_of(kind).family is Family.SSH for kind, _, _ in plan):
        context.log_out_if_ssh_is_faulty()
    return injected


@contextmanager
def keep_injected(
    context: Context,
    faults: Faults,
    target: Target,
    duration: timedelta,
    options: FaultOptions,
    *,
    is_under_work: bool = False,
) -> Iterator[list[Fault]]:
    """Inject faults as `inject_faults` does, and heal them after the block. A failure takes evidence first."""
    injected = inject_faults(context, faults, target, duration, options, is_under_work=is_under_work)
    try:
        yield injected
    except Exception:
        context.take_evidence()
        raise
    finally:
        _heal_together(context, injected)


def _heal_together(context: Context, faults: Sequence[Fault]) -> None:
    faults = [fault for fault in faults if fault not in context.lasting_faults]
    if len(faults) > 1:
        heal_all(context.lab, only=[fault.id for fault in faults])
    elif faults:
        faults[0].heal()


def _list_worker_names(context: Context) -> set[str]:
    return {machine.name for machine in context.machines if machine.role == "worker"}


def has_actor_to_hit(context: Context, faults: Faults, node: str, actor: str) -> bool:
    """Return whether a node has the actor, or any if ``actor`` is empty, with child processes if a fault needs them."""
    plan = {"actor": actor, "children": faults.kills_children}
    return bool(call_on_node(context.lab, node, find_victims, plan)["processes"])


def sleep_until_elapsed(start_time: float, duration: timedelta) -> None:
    """Sleep until ``duration`` has passed since the monotonic time ``start_time``."""
    time.sleep(max(0.0, start_time + duration.total_seconds() - time.monotonic()))


def sleep_for_fault_duration(faults: Sequence[Fault], duration: timedelta) -> None:
    """Sleep until all faults have been in full effect for ``duration``, on all their targets."""
    sleep_until_elapsed(max(max(fault.effective_at.values()) for fault in faults), duration)


def inject_and_heal(
    context: Context,
    faults: Faults,
    target: Target,
    duration: timedelta,
    options: FaultOptions,
    run_during_fault: Callable[[], object] = lambda: None,
) -> list[recording.Fault]:
    """Inject faults in parallel, keep them active for ``duration``, heal them, and return their records.

    ``run_during_fault`` is called while the faults are active. The faults are not healed until that call returns.
    ``faults`` may also include a rolling restart, which ignores ``duration`` and runs to completion. A node that is
    lost for good stays off until `restore_lost_nodes`.

    Raises GapError if a fault is not supported, ValueError if it cannot hit its target, and AssertionError if a
    rolling restart fails.
    """
    if faults == NO_FAULT:
        start_time = time.monotonic()
        run_during_fault()
        sleep_until_elapsed(start_time, duration)
        return []
    skip_if_any_fault_unsupported(context, faults)
    if FaultKind.EVICTED in faults.names and context.rows.draft.fault and EVICTION_NOTE not in context.rows.draft.notes:
        context.rows.add_notes(EVICTION_NOTE)
    rolls = [own.nodes(context.machines) for name, own in faults.pair_with_targets(target) if name == ROLLING_RESTART]
    for nodes in rolls:
        context.notify_fault_observers(nodes)
    with ThreadPoolExecutor() as pool:
        rolling_restart_futures = [pool.submit(_run_rolling_restart, context, nodes) for nodes in rolls]
        with keep_injected(context, faults, target, duration, options, is_under_work=True) as injected_faults:
            run_during_fault()
            if injected_faults:
                sleep_for_fault_duration(injected_faults, duration)
        restore_after_healing(context)
        healed_at = time.monotonic()
        fault_records = [
            recording.Fault(
                fault.id,
                fault.kind.value,
                fault.targets,
                injected=min(fault.injected_at.values()),
                effective=max(fault.effective_at.values()),
                healed=None if fault in context.lasting_faults else healed_at,
            )
            for fault in injected_faults
        ]
        return [*fault_records, *(restart_future.result() for restart_future in rolling_restart_futures)]


def restore_lost_nodes(context: Context) -> None:
    """Power on the nodes that the current row has lost for good."""
    for fault in list(context.lasting_faults):
        context.lasting_faults.remove(fault)
        fault.heal()


def inject_on_nodes(
    context: Context, kind: FaultKind, nodes: Sequence[str], duration: timedelta, options: FaultOptions
) -> Fault:
    """Inject a fault into the given nodes immediately.

    If the fault has an option for the GCS port or Ray's temp directory, that option defaults to the value in the
    cluster's configuration.
    """
    defaults_from_config = {
        "gcs port": context.cluster.config.get("head.head_port"),
        "temp dir": context.ray_directory(nodes[0]),
    }
    option_values = {
        option.name: defaults_from_config[option.of_cluster] for option in kind_of(kind).options if option.of_cluster
    }
    option_values |= group_options_by_fault([kind.value], options)[kind.value]
    return inject(
        context.lab,
        kind,
        *nodes,
        duration=duration.total_seconds() or None,
        lease=scale_seconds(LEASE),
        **option_values,
    )


def restore_after_healing(context: Context) -> None:
    """Restart the servers outside the cluster that healed faults have killed."""
    for hook in context.fault_hooks:
        hook.restore_after_healing()


def _get_hook_options(context: Context, fault: str, target: Target) -> dict[str, object]:
    return {
        name: value for hook in context.fault_hooks for name, value in hook.get_fault_options(fault, target).items()
    }


def _run_rolling_restart(context: Context, nodes: list[str]) -> recording.Fault:
    workers = [node for node in nodes if context.lab.node(node).role != "head"]
    if not workers:
        raise ValueError(f"a {ROLLING_RESTART} restarts only workers; target 'all workers', or one of them")
    start_time = time.monotonic()
    result = context.cluster.workers.restart_workers(
        names=workers, rolling=True, wait=scale_seconds(CLUSTER_LOCK_TIMEOUT_SECONDS)
    )
    if not result.success:
        raise make_operation_error(f"'{result.operation}' failed:\n{result.message}", result)
    return recording.Fault("", ROLLING_RESTART, tuple(workers), start_time, healed=time.monotonic())
