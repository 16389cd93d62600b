"""The catalogue of all faults, collected from the modules in ``sage_lab.faults.families``."""

from __future__ import annotations

from enum import EnumType, StrEnum
from typing import TYPE_CHECKING

from sage_lab.faults.errors import UnknownFaultError
from sage_lab.faults.families import (
    clock,
    dependency,
    disk,
    environment,
    link,
    node,
    partition,
    process,
    resource,
    shared_directory,
    ssh,
)
from sage_lab.faults.kinds import Kind

_FAULT_FAMILY_MODULES = (
    process,
    dependency,
    node,
    partition,
    link,
    ssh,
    disk,
    shared_directory,
    resource,
    clock,
    environment,
)
_ALL_FAULT_DEFINITIONS: tuple[Kind, ...] = tuple(kind for family in _FAULT_FAMILY_MODULES for kind in family.KINDS)


class _FaultKindMeta(EnumType):
    if TYPE_CHECKING:  # the members are generated at run time

        def __getattr__(cls, name: str) -> FaultKind: ...


class FaultKind(StrEnum, metaclass=_FaultKindMeta):
    """The names of all faults, such as ``RAYLET_KILLED = "raylet killed"``."""

    _ignore_ = "member kind"
    member = vars()
    for kind in _ALL_FAULT_DEFINITIONS:
        member[kind.name.upper().replace(" ", "_").replace("-", "_")] = kind.name
    STALE_SESSION = "stale session directory"  # an alias: its name in the first release


def catalogue() -> tuple[Kind, ...]:
    """Return the definitions of all kinds of fault, ordered by family."""
    return _ALL_FAULT_DEFINITIONS


def kind_of(name: str) -> Kind:
    """Return the definition of the fault with the given name.

    Case is ignored, and ``_`` and ``-`` are treated as spaces. Raises UnknownFaultError if there is no such fault. The
    error suggests similar names.
    """
    normalised_name = _normalise_name(name)
    for kind in _ALL_FAULT_DEFINITIONS:
        if _normalise_name(kind.name) == normalised_name:
            return kind
    similar_names = [
        kind.name for kind in _ALL_FAULT_DEFINITIONS if set(normalised_name.split()) & set(kind.name.split())
    ]
    raise UnknownFaultError(
        f"unknown fault {str(name)!r}",
        where="faults",
        fix=f"did you mean: {', '.join(similar_names)}" if similar_names else "'sage-lab faults list' shows all",
    )


def _normalise_name(name: str) -> str:
    return " ".join(name.lower().replace("_", " ").replace("-", " ").split())
