"""Compares the causes that the supervisor names with the fault that the lab injected."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from sage_cluster.operations.journal import JournalEvent
from sage_harness.not_checked import record_not_checked
from sage_harness.vocabulary.target import AND
from sage_harness.waiting import format_for_message
from sage_lab.faults import FaultKind, Kills, kind_of
from sage_lab.faults.catalogue import is_built_in

RAYS_OWN_CAUSES = ("ray error", "agent died")
"""The causes of a raylet that ends by itself, which almost any fault can bring about."""
CAUSES_BY_FAULT = {
    **dict.fromkeys(("raylet killed", "raylet crash loop", "gcs killed"), ()),
    **dict.fromkeys(("power cut", "lost for good", "head lost", "reset", "kernel panic"), ("reboot",)),
    **dict.fromkeys(("reboot", "evicted"), ("reboot", "terminated")),
    # Every process gets SIGTERM, and an agent can end before the raylet has handled its own.
    "orderly reboot": ("reboot", "terminated", "agent died"),
    "raylet terminated": ("terminated",),
    "worker process killed": RAYS_OWN_CAUSES,
    "temp dir emptied": ("files deleted", *RAYS_OWN_CAUSES),
    "memory hog": ("out of memory", *RAYS_OWN_CAUSES),
    "disk full": ("disk full", *RAYS_OWN_CAUSES),
    "disk failed": ("files deleted", *RAYS_OWN_CAUSES),
    "interface down": ("address changed", *RAYS_OWN_CAUSES),
}
"""The true causes of an incident on a fault's target. "unknown" is never wrong."""
CAUSES_BY_VICTIM = {Kills.NODE: ("reboot", "terminated"), Kills.WORK: ("terminated", *RAYS_OWN_CAUSES)}
"""The causes of a fault that has no entry of its own, by what it kills."""


def assert_causes_fit_faults(
    faults: Sequence[tuple[FaultKind, Collection[str]]], diagnoses: Iterable[JournalEvent]
) -> None:
    """Raise AssertionError if the last of a node's ``diagnoses`` names a cause that none of its faults can have.

    ``faults`` has each fault with its targets.
    """
    for kind, _ in faults:
        if not is_built_in(kind) and kind_of(kind).traits.kills is not Kills.NODE:
            record_not_checked(
                f"the incident's cause, because the true causes of '{kind}', a plugin's fault, are unknown"
            )
            return
    for node, cause in {event["node"]: event["cause"] for event in diagnoses}.items():
        own_causes = [_list_causes(kind) for kind, targets in faults if node in targets] or [RAYS_OWN_CAUSES]
        allowed_causes = [*dict.fromkeys(cause for causes in own_causes for cause in causes), "unknown"]
        if cause not in allowed_causes:
            raise AssertionError(
                f"the cause of {node}'s incident after '{AND.join(kind.value for kind, _ in faults)}' was '{cause}', "
                f"should be one of {format_for_message(allowed_causes)}"
            )


def _list_causes(kind: FaultKind) -> tuple[str, ...]:
    return CAUSES_BY_FAULT.get(kind.value, CAUSES_BY_VICTIM.get(kind_of(kind).traits.kills, RAYS_OWN_CAUSES))
