"""Defines `Faults`, the argument type that names the faults to inject. Also validates the options of those faults."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Self

from sage_cli.chinese_words import translate_name
from sage_harness.vocabulary.choices import format_suggestion, make_enum_converter, normalise_name
from sage_harness.vocabulary.target import AND, Target
from sage_lab import LabError
from sage_lab.faults import FaultKind, Kills, Place, Traits, UnknownFaultError, kind_of
from sage_lab.faults.families.process import ACTOR_OPTION
from sage_lab.faults.options import resolve_options
from sage_lab.faults.targets import pair_faults_with_targets, split_at_plus

ROLLING_RESTART = "rolling restart"
NO_FAULT = "no fault"
PSEUDO_FAULT_NAMES = (ROLLING_RESTART, NO_FAULT)
"""Values that a suite may give instead of a fault. They are not in the lab's fault catalogue."""
_PSEUDO_FAULT_TRAITS = {ROLLING_RESTART: Traits(is_instant=True, place=Place.RAY_NODE), NO_FAULT: Traits()}
_parse_fault_kind = make_enum_converter(FaultKind, "fault")


def get_traits(name: str) -> Traits:
    """Return a fault's traits. A history may name a fault whose plugin is gone, which then has the defaults."""
    try:
        return _PSEUDO_FAULT_TRAITS.get(name) or kind_of(name).traits
    except UnknownFaultError:
        return Traits()


def _parse_fault_name(text: str) -> str:
    try:
        return _parse_fault_kind(text).value
    except ValueError:
        hint = format_suggestion(text, [*PSEUDO_FAULT_NAMES, *(kind.value for kind in FaultKind)])
        if any(name in hint for name in PSEUDO_FAULT_NAMES):
            raise ValueError(f"unknown fault '{text}'{hint}") from None
        raise


class Faults(str):
    """A fault, several simultaneous faults (``power cut + frozen``), ``rolling restart`` or ``no fault``."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse faults joined by ``+``. Raises ValueError for an unknown one."""
        names = []
        for part in (translate_name(each, "faults", "operations") for each in split_at_plus(text)):
            is_pseudo_fault = normalise_name(part) in PSEUDO_FAULT_NAMES
            names.append(normalise_name(part) if is_pseudo_fault else _parse_fault_name(part))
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
        pairs = pair_faults_with_targets(self.names, target.parts)
        return [(name, Target(AND.join(parts))) for name, parts in pairs]

    @property
    def traits(self) -> list[Traits]:
        return [get_traits(name) for name in self.names]

    @property
    def is_instant(self) -> bool:
        """Whether none of the faults lasts, so that a duration means nothing."""
        return all(each.is_instant for each in self.traits)

    @property
    def hits_one_actor(self) -> bool:
        return all(each.hits_one_actor for each in self.traits)

    @property
    def needs_actor(self) -> bool:
        return any(each.hits_one_actor for each in self.traits)

    @property
    def kills_children(self) -> bool:
        return any(each.kills is Kills.CHILDREN for each in self.traits)

    @property
    def silences_node(self) -> bool:
        return any(each.silences_node for each in self.traits)

    @property
    def stays_down(self) -> bool:
        return any(each.stays_down for each in self.traits)

    @property
    def needs_dependency(self) -> bool:
        return any(each.place is Place.DEPENDENCY for each in self.traits)

    @property
    def hits_shared_directory(self) -> bool:
        return any(each.place is Place.SHARED_DIRECTORY for each in self.traits)

    def check_duration(self, duration: timedelta) -> None:
        """Raise ValueError if the faults would be healed at once, and leave nothing to recover from."""
        has_effect = any(each.is_instant or each.kills is not Kills.NOTHING for each in self.traits)
        if not (duration or has_effect or {*self.names} & {*PSEUDO_FAULT_NAMES, FaultKind.DEPENDENCY_KILLED.value}):
            raise ValueError(f"'{self}' kills nothing, so 0 s of it test nothing; give it a time, such as 8 s")

    def find_implied_target(self) -> str:
        """Return the one target that suits all these faults, or an empty string if there is a choice.

        Raises ValueError if no machine suits them all.
        """
        if self in PSEUDO_FAULT_NAMES:
            return "all workers" if self == ROLLING_RESTART else "every node"
        places = {each.place for each in self.traits} | ({Place.WORKER} if ROLLING_RESTART in self.names else set())
        needs_head = bool(places & {Place.HEAD, Place.HEAD_PROCESS})
        needs_ray = needs_head or bool(places & {Place.RAY_NODE, Place.WORKER})
        if (needs_head and Place.WORKER in places) or (needs_ray and Place.DEPENDENCY in places):
            raise ValueError(f"'{self}' cannot all hit one machine; give each a target, joined by '{AND.strip()}'")
        return "the head" if needs_head or places == {Place.SHARED_DIRECTORY} else ""

    def add_actor_option(self, target: Target, options: Mapping[str, object]) -> Mapping[str, object]:
        """Return ``options`` with the actor that the target names, if a fault needs one and has none.

        Raises ValueError if the target names several.
        """
        if not self.needs_actor or options.get(ACTOR_OPTION.name):
            return options
        pairs = self.pair_with_targets(target)
        actors = {actor for name, own in pairs if get_traits(name).hits_one_actor for actor in own.actors}
        if len(actors) > 1:
            raise ValueError(f"'{self}' hits one actor, but '{target}' names several; write a row for each")
        return {**options, ACTOR_OPTION.name: actors.pop()} if actors else options

    def always_kills_head(self, target: Target) -> bool:
        """Return whether the faults kill the head in any lab. Raises ValueError as `pair_with_targets` does."""
        return any(
            get_traits(name).kills is Kills.NODE and {"head", "the head", "every node"}.intersection(own_target.parts)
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
