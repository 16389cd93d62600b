"""A fault lasts as long as its row says, however long it takes to build up."""

from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

from sage_harness.steps import faults
from sage_lab.faults import FaultKind


def test_the_time_to_fill_a_disk_is_not_part_of_the_duration(monkeypatch):
    clock = SimpleNamespace(now=106.0)
    heal_times = []

    def sleep(seconds):
        clock.now += seconds

    fault = SimpleNamespace(
        id="f1",
        kind=FaultKind("disk full"),
        targets=("worker-1", "worker-2"),
        injected_at={"worker-1": 100.0, "worker-2": 100.0},
        effective_at={"worker-1": 103.0, "worker-2": 105.0},
        heal=lambda: heal_times.append(clock.now),
    )
    monkeypatch.setattr(faults, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=sleep))
    monkeypatch.setattr(faults, "inject_on_nodes", lambda *_: fault)
    monkeypatch.setattr(faults.Target, "nodes", lambda *_: [*fault.targets])
    for name in ("skip_if_any_fault_unsupported", "restore_after_healing"):
        monkeypatch.setattr(faults, name, lambda *_: [])

    (record,) = faults.inject_and_heal(
        MagicMock(), faults.Faults("disk full"), faults.Target("all workers"), timedelta(seconds=4), {}
    )

    assert heal_times == [109.0]
    assert (record.injected, record.effective) == (100.0, 105.0)
