"""Functions that inject, find and heal faults.

Active faults are recorded on disk, so a process can also find and heal faults that another process injected.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from sage_lab.errors import LabError
from sage_lab.faults import record
from sage_lab.faults.catalogue import kind_of
from sage_lab.faults.errors import FaultNotHealedError, FaultOptionError, FaultUnsupportedError, UnknownFaultError
from sage_lab.faults.fault import Fault
from sage_lab.faults.options import resolve_options
from sage_lab.lab import Lab
from sage_lab.machine.signals import defer_termination

LEASE = 300.0
"""The default number of seconds after which a fault heals automatically. A longer ``duration`` overrides it."""


def inject(
    lab: Lab, kind: str, *targets: str, duration: float | None = None, lease: float = LEASE, **options: object
) -> Fault:
    """Inject a fault into all targets in parallel, and return it once its effect is verified.

    The fault heals automatically after ``lease`` seconds, even if this process is killed. ``duration`` is how many
    seconds the caller plans to keep the fault. It does not end the fault, and only replaces ``lease`` if it is longer.

    Raises FaultNotEffectiveError if the fault has no effect, which makes a test inconclusive. FaultUnsupportedError,
    FaultOptionError, UnknownFaultError and UnknownNodeError are raised before anything is changed.
    """
    definition = kind_of(kind)
    target_names = tuple(dict.fromkeys(lab.node(target).name for target in targets))
    if not target_names:
        raise FaultOptionError("no target is named", where=definition.name, fix=f"name nodes: {lab.nodes[0].name}, ...")
    option_values = resolve_options(definition, options)
    if reason := definition.unsupported_reason(lab):
        raise FaultUnsupportedError(f"'{definition.name}' is not possible here: {reason}", where=f"lab {lab.name}")
    fault = Fault.set_up(lab, definition, target_names, option_values, lease=max(duration or 0.0, lease))
    fault.inject()
    return fault


def active(lab: Lab) -> list[Fault]:
    """Return the lab's active faults, oldest first. Faults that other processes injected are included."""
    return [Fault(lab, fault_record) for fault_record in record.read_all(lab.directory)]


def find(lab: Lab, fault: str) -> Fault:
    """Return the active fault whose id is ``fault``. Raises UnknownFaultError if there is none."""
    faults = active(lab)
    for candidate in faults:
        if candidate.id == fault:
            return candidate
    active_ids = ", ".join(candidate.id for candidate in faults) or "none"
    raise UnknownFaultError(f"no fault {fault!r} is active", where=f"lab {lab.name}", fix=f"active: {active_ids}")


def heal_all(lab: Lab, timeout: float = 30.0, *, only: Collection[str] = ()) -> list[Fault]:
    """Heal all active faults, newest first, and return them.

    If ``only`` is not empty, only the faults with those ids are healed. If some faults cannot be healed, the others are
    still healed, and then one FaultNotHealedError that lists all failures is raised.
    """
    healed_faults: list[Fault] = []
    errors: list[LabError] = []
    with defer_termination():
        faults = [candidate for candidate in active(lab)[::-1] if not only or candidate.id in only]
        if len(faults) > 1:  # undo all first: one fault can fail the recovery check of another on the same node
            for fault in faults:
                with suppress(LabError, OSError):  # heal() below retries and reports the error
                    fault.undo()
        for fault in faults:
            try:
                fault.heal(timeout)
                healed_faults.append(fault)
            except LabError as error:
                errors.append(error)
        if errors:
            raise FaultNotHealedError("\n".join(str(error) for error in errors), where=f"lab {lab.name}")
    return healed_faults
