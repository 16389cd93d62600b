"""The entry point on a node: calls a function, and reports why a fault cannot be applied."""

from __future__ import annotations

import time
from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING, Any

from sage_lab.faults.on_node import lease
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import EffectRequest


def run(function: Callable[[Any], object], request: object) -> object:
    """Return ``function(request)``, or ``{"problem": message}`` if that raises CannotApplyFaultError."""
    try:
        return function(request)
    except CannotApplyFaultError as error:
        return {"problem": str(error)}


def prepare(request: EffectRequest) -> dict[str, dict[str, Any]]:
    """Collect the data that is needed to inject and heal the requested fault.

    Returns the data, merged with the fault's options, under the key ``plan``.
    """
    return {"plan": {**request["plan"], **_create_effect(request).prepare()}}


def inject(request: EffectRequest) -> dict[str, float]:
    """Start the timer that will heal the requested fault, then apply the fault.

    Returns the time of injection on this node's monotonic clock, under the key ``injected_at``.
    """
    effect = _create_effect(request)
    lease.start_heal_timer(effect, request["lease"])
    injected_at = time.monotonic()
    effect.apply()
    return {"injected_at": injected_at}


def heal(request: EffectRequest) -> dict[str, str]:
    """Stop the timer and background process of the requested fault, then undo the fault."""
    lease.cancel_heal_timer(request["fault"])
    _create_effect(request).heal()
    return {}


def check_effect(request: EffectRequest) -> dict[str, str]:
    """Check whether the requested fault is in effect.

    The result's ``seen`` entry says why the fault is not in effect, or is an empty string if it is.
    """
    return {"seen": _create_effect(request).why_not_effective()}


def check_recovery(request: EffectRequest) -> dict[str, str]:
    """Check whether the node has recovered from the requested fault.

    The result's ``seen`` entry says why the node has not recovered, or is an empty string if it has.
    """
    return {"seen": _create_effect(request).why_not_recovered()}


def _create_effect(request: EffectRequest) -> Effect:
    """Create the `Effect` object that implements the requested fault."""
    module_name, class_name = request["effect"]
    effect_class: type[Effect] = getattr(import_module(module_name), class_name)
    return effect_class(request["fault"], request["plan"])
