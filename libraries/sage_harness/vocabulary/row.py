"""One row of a table-driven fault test. Tests of workloads, jobs and services all use this type."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from sage_harness.vocabulary.cell import escape_robot_cell
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.target import Target
from sage_lab.faults.families.process import ACTOR_OPTION


@dataclass(frozen=True)
class ScenarioRow:
    """One row of a table-driven fault test.

    A row specifies which faults to inject, where, when and for how long. It may also have fault options and extra
    checks.
    """

    faults: Faults
    target: Target
    fault_duration: timedelta
    concurrent_operation: str
    trigger: Moment
    options: Mapping[str, object]
    check_after_recovery: str = ""
    """A shell command that must succeed after the cluster has recovered from the fault."""
    check_during_fault: str = ""
    upgrade_version: str = ""
    """The version of the service to deploy while the fault is being tested."""
    request_rate: float | None = None
    """The requests per second for a service, instead of its own rate."""
    times: int = 1
    """The number of injections during one run of a job."""

    @property
    def is_moment_chosen(self) -> bool:
        return bool(self.concurrent_operation) or self.trigger != Moment()

    @property
    def actor(self) -> str:
        """The actor class or deployment that the row's options name, if any."""
        return str(self.options.get(ACTOR_OPTION.name, ""))

    def aim_at_actor(self, name: str = "") -> ScenarioRow:
        """Return the row with ``name``, or else its target's actor, as an option of the faults that hit one actor.

        Call this before the target is resolved, which leaves only the nodes.
        """
        if name and self.faults.needs_actor:
            return replace(self, options={**self.options, ACTOR_OPTION.name: name})
        return replace(self, options=self.faults.add_actor_option(Target(self.target), self.options))

    def format_cells(self, *extra_cells: object) -> list[str]:
        """Format the row as a list of escaped cells for a Robot suite.

        For example: ``["power cut", "worker-1", "5 s", *extra_cells, "when=2 s"]``. ``extra_cells`` holds the cells
        that name the workload and the conditions that the workload must meet.
        """
        trigger = self.trigger if self.is_moment_chosen else ""
        named_arguments: dict[str, object] = {
            "during": self.concurrent_operation,
            "when": trigger,
            "upgrade": self.upgrade_version,
            "check": self.check_after_recovery,
            "rate": f"{self.request_rate:g}" if self.request_rate else "",
            "times": self.times if self.times > 1 else "",
        }
        named_arguments |= {"check_during": self.check_during_fault, **self.options}
        cells = [self.faults, self.target, f"{self.fault_duration.total_seconds():g} s", *extra_cells]
        cells += [f"{name}={value}" for name, value in named_arguments.items() if str(value)]
        return [escape_robot_cell(str(cell)) for cell in cells]
