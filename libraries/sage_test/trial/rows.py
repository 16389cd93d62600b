"""Choose the faults to inject in `sage-test try`, based on the command's options."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache

from robot import running

from sage_cli.data import get_bundled_path
from sage_harness.vocabulary.cell import escape_robot_cell
from sage_harness.vocabulary.faults import NO_FAULT, Faults, get_traits
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.target import DEPENDENCY_TARGET_PREFIX, EACH_COMPONENT, Target
from sage_lab.faults import FaultKind, Place, kind_of

DEFAULT_SERVICE_GUARANTEES = ("answer at least 95 %", "stall at most 5 s")
DEFAULT_FAULTS_PER_DEPENDENCY = ("dependency killed", "power cut", "frozen", "isolated")
OPTIONAL_FAULTS = ("lost for good", "head lost")
"""The faults of production that are tried only on request. A job cannot outlive its head."""
DEFAULT_FAULT_DURATION = "8 s"
"""Well above the default stall limit, so that chance does not judge a service that waits for the fault to end."""
DEPENDENCY_FAULT_DURATION = "5 s"
SERVICE_NOTICE_SECONDS = "30"
"""The notice of a service's eviction, as from Kubernetes or a spot VM.

Serve stops a replica 20 s before the deadline at the latest. After a shorter notice, a single replica is therefore away
for as long as its successor takes to start, and the host's speed would decide the verdict.
"""


@dataclass(frozen=True)
class FaultTestRow:
    """One row of the test table that `sage-test try` generates. Each row tests one fault."""

    name: str
    fault: str
    target: str
    duration: str
    upgraded_application: str = ""
    notice: str = ""
    option_cells: tuple[str, ...] = ()
    """The fault's options, each as ``name=value``."""

    def to_robot_cells(
        self,
        requested_guarantees: Sequence[str],
        check_commands: Mapping[str, str],
        availability_guarantees: Sequence[str],
    ) -> list[str]:
        """Return the cells of this row for a Robot test table.

        The row checks both ``requested_guarantees`` and ``availability_guarantees``. ``availability_guarantees`` are
        left out if the fault targets a dependency such as a database, because an outage is then expected.
        """
        guarantees = [*(() if Target(self.target).dependencies else availability_guarantees), *requested_guarantees]
        return [
            *map(escape_robot_cell, (self.fault, self.target, self.duration, *guarantees)),
            *format_named_arguments({**check_commands, "upgrade": self.upgraded_application, "notice": self.notice}),
            *self.option_cells,
        ]


def format_named_arguments(arguments: Mapping[str, str]) -> list[str]:
    return [f"{name}={escape_robot_cell(value)}" for name, value in arguments.items() if value]


def add_timing(rows: Sequence[FaultTestRow], when: str, times: str) -> list[FaultTestRow]:
    """Give each row that has a fault its moment and its number of injections. Raises ValueError."""
    if when and Moment.parse(when).progress_message:
        raise ValueError(
            f"--when '{when}' needs a cluster operation, which only a suite has; name a delay or a log text"
        )
    cells = tuple(format_named_arguments({"when": when, "times": times}))
    if cells and all(row.fault == NO_FAULT for row in rows):
        raise ValueError(f"--{'when' if when else 'times'} does not apply to '{NO_FAULT}'; add a fault with --fault")
    return [row if row.fault == NO_FAULT else replace(row, option_cells=row.option_cells + cells) for row in rows]


def add_service_notice(rows: Sequence[FaultTestRow]) -> list[FaultTestRow]:
    """Give a service's evictions their default notice, unless they have one."""
    return [
        replace(row, notice=row.notice or SERVICE_NOTICE_SECONDS)
        if FaultKind.EVICTED in Faults(row.fault).names
        else row
        for row in rows
    ]


def make_fault_rows(
    faults: Sequence[str],
    dependencies: Sequence[str],
    *,
    target: str = "",
    duration: str = "",
    upgraded_application: str = "",
    notice: str = "",
) -> list[FaultTestRow]:
    """Return the test table rows for the given faults, or the default rows if no faults are given.

    Raises ValueError if a fault or the target is invalid.
    """
    default_row_by_fault = _read_default_rows()
    dependency_targets = [f"{DEPENDENCY_TARGET_PREFIX} {name.lower()}" for name in dependencies]
    rows: list[FaultTestRow] = []
    for fault in dict.fromkeys(map(Faults.parse, faults)):
        needs_dependency = not target and not fault.find_implied_target() and fault.needs_dependency
        targets = [Target.parse(target)] if target else dependency_targets if needs_dependency else [""]
        if not targets or any(
            f"{DEPENDENCY_TARGET_PREFIX} {name}" not in dependency_targets for name in Target(targets[0]).dependencies
        ):
            raise ValueError(f"'{fault}' targets a dependency that is not started; name it with --dependency")
        fault_rows = (
            default_row_by_fault[fault]
            if fault in default_row_by_fault and not row_target
            else _make_row(fault, row_target)
            for row_target in targets
        )
        rows += [replace(row, upgraded_application=upgraded_application) for row in fault_rows]
    if not faults:
        if target:
            raise ValueError("--target applies to the faults of --fault; name at least one")
        rows = [
            *default_row_by_fault.values(),
            *(
                _make_row(fault, dependency_target)
                for dependency_target in dependency_targets
                for fault in DEFAULT_FAULTS_PER_DEPENDENCY
            ),
        ]
        rows += [FaultTestRow("The Service Is Upgraded", NO_FAULT, "every node", "0 s", upgraded_application)] * bool(
            upgraded_application
        )
    evictions = [row for row in rows if FaultKind.EVICTED in Faults(row.fault).names]
    if notice and not evictions:
        raise ValueError(f"--notice applies to the fault '{FaultKind.EVICTED}'; add it with --fault")
    return [replace(row, duration=duration or row.duration, notice=notice if row in evictions else "") for row in rows]


def list_untried_faults(rows: Sequence[FaultTestRow], *, is_service: bool) -> list[str]:
    """Return the default and optional faults that these rows do not inject."""
    tried_faults = {name for row in rows for name in Faults(row.fault).names}
    known_faults = [*(row.fault for row in make_fault_rows((), ())), *OPTIONAL_FAULTS]
    possible_faults = (fault for fault in known_faults if is_service or get_traits(fault).place is not Place.HEAD)
    return [fault for fault in possible_faults if fault not in tried_faults]


def list_optional_faults(default_rows: Sequence[FaultTestRow]) -> list[str]:
    """Return the default faults that some labs lack. The user has not named them, so they may be skipped."""
    faults = dict.fromkeys(row.fault for row in default_rows if row.fault != NO_FAULT)
    return [fault for fault in faults if kind_of(fault).needs or fault == FaultKind.DASHBOARD_KILLED]


@cache
def _read_default_rows() -> Mapping[str, FaultTestRow]:
    rows = {}
    for test in running.TestSuite.from_file_system(get_bundled_path("resources/try.robot")).tests:
        fault, target, duration, *option_cells = test.body[0].args
        rows[fault] = FaultTestRow(test.name, fault, target, duration, option_cells=tuple(option_cells))
    return rows


def _make_row(fault: str, target: str) -> FaultTestRow:
    name = f"{fault} on {target}" if target else fault
    duration = DEPENDENCY_FAULT_DURATION if Target(target).dependencies else DEFAULT_FAULT_DURATION
    faults = Faults(fault)
    default_rows = [row for row in _read_default_rows().values() if row.fault in faults.names]
    return FaultTestRow(
        name.title(),
        fault,
        target or faults.find_implied_target() or EACH_COMPONENT,
        "0 s" if faults.is_instant else duration,
        option_cells=tuple(cell for row in default_rows for cell in row.option_cells),
    )
