"""Defines `Faults`, the argument type that names the faults to inject. Also validates the options of those faults."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Self

from sage_lab import LabError
from sage_lab.faults import FaultKind, kind_of
from sage_lab.faults.families.process import ACTOR_KINDS, ACTOR_OPTION
from sage_lab.faults.options import resolve_options
from SageLibrary.arguments.target import AND, Target
from SageLibrary.arguments.vocabulary import format_suggestion, make_enum_converter, normalise_name

ROLLING_RESTART = "rolling restart"
NO_FAULT = "no fault"
PSEUDO_FAULT_NAMES = (ROLLING_RESTART, NO_FAULT)
"""Values that a suite may give instead of a fault. They are not in the lab's fault catalogue."""
POWER_LOSS_FAULTS = frozenset({"power cut", "evicted", "lost for good", "head lost"})
NODE_KILLING_FAULTS = POWER_LOSS_FAULTS | {"reboot", "reset", "kernel panic"}
"""The faults that kill every process on a node."""
ACTOR_FAULTS = frozenset(kind.name for kind in ACTOR_KINDS)
"""The faults that hit one actor, and spare the rest of its node."""
_parse_fault_kind = make_enum_converter(FaultKind, "fault")


class Faults(str):
    """A fault, several simultaneous faults (``power cut + frozen``), ``rolling restart`` or ``no fault``."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse faults joined by ``+``. Raises ValueError for an unknown one."""
        names = []
        for part in re.split(r"\s*[+\uff0b]\s*", text.strip()):
            hint = format_suggestion(part, [*PSEUDO_FAULT_NAMES, *(kind.value for kind in FaultKind)])
            if normalise_name(part) in PSEUDO_FAULT_NAMES:
                names.append(normalise_name(part))
            elif any(name in hint for name in PSEUDO_FAULT_NAMES):
                raise ValueError(f"unknown fault '{part}'{hint}")
            else:
                names.append(_parse_fault_kind(part).value)
        if NO_FAULT in names and len(names) > 1:
            raise ValueError(f"'{NO_FAULT}' cannot be combined with a fault; remove it from '{text}'")
        return cls(AND.join(names))

    @property
    def names(self) -> list[str]:
        return self.split(AND)

    def pair_with_targets(self, target: Target) -> list[tuple[str, Target]]:
        """Pair each fault with its target.

        Raises ValueError if there are several faults and several targets, and their numbers differ.
        """
        names, targets = self.names, target.parts
        if len(names) == 1 or len(targets) == 1:
            return [(name, target) for name in names]
        if len(names) != len(targets):
            raise ValueError(f"{len(names)} faults have {len(targets)} targets; name one target, or one for each fault")
        return list(zip(names, targets, strict=True))

    @property
    def hits_one_actor(self) -> bool:
        return ACTOR_FAULTS.issuperset(self.names)

    def add_actor_option(self, target: Target, options: Mapping[str, object]) -> Mapping[str, object]:
        """Return ``options`` with the actor that the target names, if a fault needs one and has none.

        Raises ValueError if the target names several.
        """
        if ACTOR_FAULTS.isdisjoint(self.names) or options.get(ACTOR_OPTION.name):
            return options
        actors = {actor for name, own in self.pair_with_targets(target) if name in ACTOR_FAULTS for actor in own.actors}
        if len(actors) > 1:
            raise ValueError(f"'{self}' hits one actor, but '{target}' names several; write a row for each")
        return {**options, ACTOR_OPTION.name: actors.pop()} if actors else options

    def always_kills_head(self, target: Target) -> bool:
        """Return whether the faults kill the head in any lab. Raises ValueError as `pair_with_targets` does."""
        return any(
            name in NODE_KILLING_FAULTS and {"head", "the head", "every node"}.intersection(own_target.parts)
            for name, own_target in self.pair_with_targets(target)
        )


def group_options_by_fault(
    faults: Sequence[str], options: Mapping[str, object], other_argument_names: Sequence[str] = ()
) -> dict[str, dict[str, object]]:
    """Group ``options`` by the name of the fault that accepts them. One option can apply to several faults.

    Raises ValueError if an option has an invalid value or an unknown name. For an unknown name, the error suggests a
    similar one. The suggestion may also come from ``other_argument_names``, which lists the Robot keyword's other
    arguments.
    """
    fault_kinds_by_name = {name: kind_of(name) for name in faults if name not in PSEUDO_FAULT_NAMES}
    option_names_by_fault = {
        name: [option.name for option in kind.options] for name, kind in fault_kinds_by_name.items()
    }
    valid_option_names = list(
        dict.fromkeys(option for fault_options in option_names_by_fault.values() for option in fault_options)
    )
    for name in options:
        if name not in valid_option_names:
            hint = format_suggestion(name, [*valid_option_names, *other_argument_names], keep_separators=True)
            raise ValueError(
                f"unknown argument '{name}'{hint} Options of '{AND.join(faults)}': "
                f"{', '.join(valid_option_names) or 'none'}"
            )
    options_by_fault = {
        name: {option: value for option, value in options.items() if option in option_names_by_fault[name]}
        for name in fault_kinds_by_name
    }
    for name, fault_options in options_by_fault.items():
        try:
            resolve_options(fault_kinds_by_name[name], fault_options)
        except LabError as error:
            raise ValueError(str(error)) from error
    return options_by_fault
