"""Keeps a test from passing on steps that ran after its fault's lease had ended the fault."""

from __future__ import annotations

import time
from collections.abc import Iterable

from sage_harness.context import Context
from sage_harness.vocabulary.faults import get_traits
from sage_lab.faults import Fault
from sage_results.recording.advice import append_advice
from sage_results.recording.verdict import InconclusiveError


class FaultExpiryCheck:
    """Tracks the faults that a suite has left active, until it heals them or their test or suite ends."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._faults: set[Fault] = set()

    def track(self, faults: Iterable[Fault]) -> None:
        lasting_faults = {fault for fault in faults if not get_traits(fault.kind).is_instant}
        if lasting_faults:
            self._faults |= lasting_faults
            self._context.background_failures.append(self._report_expired)
            self._context.cleanups.add(lambda: self._faults.difference_update(lasting_faults))

    def finish(self) -> None:
        """Report the faults that have expired, and forget all. Call this just before they are healed."""
        self._report_expired()
        self._faults.clear()

    def _report_expired(self) -> None:
        for fault in self._faults:
            if time.monotonic() - min(fault.injected_at.values()) > fault.record.lease:
                message = append_advice(
                    f"'{fault.kind.value}' ended by itself after {fault.record.lease:g} s, before the test healed it",
                    "run 'Heal Every Fault' earlier, or give a fault table a longer 'lasting'",
                )
                self._context.omissions.add(InconclusiveError(message))
