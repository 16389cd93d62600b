"""Find anything that a test leaves behind on the nodes, by comparing snapshots from before and after the test."""

from __future__ import annotations

from sage_cli.waiting import Deadline, wait_while
from sage_lab import Lab, LabError
from sage_lab.faults import Leak, Origin, Residue, active, compare, heal_all, snapshot

RESIDUE_GRACE_PERIOD_SECONDS = 3.0  # a login that is just ending is not residue
LEAK_RECHECK_INTERVAL_SECONDS = 0.2


class ResidueCheck:
    """Detects resources that a test leaks, by comparing snapshots of the nodes.

    A snapshot of all nodes is taken before a suite's first test and after each test.
    """

    def __init__(self) -> None:
        self._snapshot_lab_and_suite = ("", "")
        self._last_snapshot: Residue | LabError | None = None
        self.allows_files = False
        """Whether to ignore new files. Set while a user's application keeps packages, logs and data on the nodes."""

    def take_initial_snapshot(self, lab: Lab, suite: str) -> None:
        """Take the suite's initial snapshot of the nodes, unless it already exists.

        If the snapshot fails, the error is raised later, by `heal_and_find_leaks`.
        """
        if self._snapshot_lab_and_suite == (lab.name, suite) and not isinstance(self._last_snapshot, LabError):
            return
        self._snapshot_lab_and_suite = lab.name, suite
        try:
            self._last_snapshot = snapshot(lab)
        except LabError as error:
            self._last_snapshot = error

    def heal_and_find_leaks(self, lab: Lab) -> list[Leak]:
        """Heal any active faults, and return everything that the test left behind on the nodes.

        Raises LabError if the nodes cannot be inspected.
        """
        previous_snapshot = self._last_snapshot
        if isinstance(previous_snapshot, LabError):
            raise previous_snapshot
        unhealed_fault_leaks = [
            Leak(", ".join(fault.targets), f"'{fault.kind.value}' was not healed", Origin.TEST) for fault in active(lab)
        ]
        heal_all(lab)

        def find_leaks() -> list[Leak]:
            self._last_snapshot = snapshot(lab)
            return (
                compare(previous_snapshot, self._last_snapshot, disk_usage=not self.allows_files)
                if previous_snapshot
                else []
            )

        return unhealed_fault_leaks + wait_while(
            find_leaks, Deadline(RESIDUE_GRACE_PERIOD_SECONDS), interval_seconds=LEAK_RECHECK_INTERVAL_SECONDS
        )
