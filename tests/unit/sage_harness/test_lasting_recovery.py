"""A recovery counts only if it lasts, because a fault's damage can show after its end."""

from datetime import timedelta
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from sage_cluster import NodeState
from sage_harness.steps import health

RUNNING, STOPPED = NodeState.RUNNING, NodeState.STOPPED


@pytest.fixture
def recover(monkeypatch):
    def run(*states):
        answers = chain(states, repeat(states[-1]))
        monkeypatch.setattr(health, "POLL_SECONDS", 0)
        monkeypatch.setattr(health, "get_detection_seconds", lambda _: 0.5)
        monkeypatch.setattr(
            health, "query_status", lambda _: SimpleNamespace(nodes=[SimpleNamespace(name="w", state=next(answers))])
        )
        return health.await_lasting_recovery(SimpleNamespace(is_supervised=False), "it", timedelta(seconds=1))

    return run


def test_late_damage_that_stays_fails(recover):
    with pytest.raises(AssertionError, match=r"stopped.* after all had run"):
        recover(RUNNING, STOPPED)


@pytest.mark.parametrize("states", [[RUNNING], [RUNNING, STOPPED, RUNNING]], ids=["none", "repaired"])
def test_late_damage_may_be_repaired_in_time(recover, states):
    assert recover(*states) == {"w": "running"}
