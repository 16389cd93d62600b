"""What each test left behind on the nodes, compared with how it found them."""

from __future__ import annotations

from sage_cli.waiting import Deadline, wait_while
from sage_lab import Lab, LabError
from sage_lab.faults import Leak, Origin, Residue, active, compare, heal_all, snapshot

SETTLE_SECONDS = 3.0  # a login that is just ending is not residue
POLL_SECONDS = 0.2


class ResidueCheck:
    """Looks at all nodes before a suite's first test and after each test."""

    def __init__(self) -> None:
        self._looked_at = ("", "")
        self._before: Residue | LabError | None = None
        self.allows_files = False
        """Set while a user's application is on the nodes: its packages, logs and files are no residue."""

    def begin(self, lab: Lab, suite: str) -> None:
        """A test of this suite begins. What keeps it from looking is raised by `end`."""
        if self._looked_at == (lab.name, suite) and not isinstance(self._before, LabError):
            return
        self._looked_at = lab.name, suite
        try:
            self._before = snapshot(lab)
        except LabError as error:
            self._before = error

    def end(self, lab: Lab) -> list[Leak]:
        """Each thing that is left after the test; faults that are still active are healed. Raises LabError."""
        before = self._before
        if isinstance(before, LabError):
            raise before
        left = [
            Leak(", ".join(fault.targets), f"'{fault.kind.value}' was not healed", Origin.TEST) for fault in active(lab)
        ]
        heal_all(lab)

        def found() -> list[Leak]:
            self._before = snapshot(lab)
            return compare(before, self._before, disk_usage=not self.allows_files) if before else []

        return left + wait_while(found, Deadline(SETTLE_SECONDS), every=POLL_SECONDS)
