"""A job does not pass if it finishes while a fault is still filling a disk or the memory."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.hits import FaultHits
from sage_apps.session import ApplicationSession
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError


def check_hit(kind, spans):
    """Judge a fault on worker-1 that begins at 105 s and is in full effect at 113 s."""
    injection = SimpleNamespace(faults=[Fault("f1", kind, ("worker-1",), injected=105.0, effective=113.0)])
    run = SimpleNamespace(activity=NodeActivity(spans))
    hits = FaultHits(ApplicationSession(MagicMock()), SimpleNamespace(faults=kind), injection, run, run)
    hits.check_targets_were_busy()
    return hits.were_targets_busy(injection.faults)


@pytest.mark.parametrize("kind", ["memory hog", "disk full", "shared directory full", "isolated"])
def test_work_that_ends_during_the_fill_is_inconclusive(kind):
    with pytest.raises(InconclusiveError, match=f"'{kind}' took 8.0 s to reach its full effect"):
        check_hit(kind, {"worker-1": [(100.0, 110.0)]})


def test_work_that_outlasts_the_fill_is_hit():
    assert check_hit("disk full", {"worker-1": [(100.0, 114.0)]})


def test_work_that_ray_moves_away_during_the_fill_is_hit():
    assert check_hit("memory hog", {"worker-1": [(100.0, 111.0)], "worker-2": [(112.0, 120.0)]})


@pytest.mark.parametrize("kind", ["raylet killed", "power cut", "reboot", "reset", "kernel panic"])
def test_a_sudden_fault_hits_work_however_late_its_effect_is_verified(kind):
    assert check_hit(kind, {"worker-1": [(100.0, 105.0)]})
