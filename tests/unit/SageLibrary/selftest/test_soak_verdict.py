"""A soak passes only if its faults did something."""

from contextlib import nullcontext
from datetime import timedelta
from itertools import count
from unittest.mock import MagicMock, Mock

import pytest

from sage_lab.faults import FaultNotEffectiveError
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.selftest.keywords import soak


@pytest.mark.parametrize("has_effect", [True, False])
def test_a_soak_whose_faults_had_no_effect_is_inconclusive(monkeypatch, has_effect):
    for name in ("ClusterManagerSubprocess", "psutil", "require_supervisor_pid", "wait_for_value", "logger"):
        monkeypatch.setattr(soak, name, MagicMock())
    monkeypatch.setattr(soak, "time", Mock(monotonic=count().__next__))
    monkeypatch.setattr(soak, "list_configured_workers", lambda *_: ["worker-1", "worker-2"])
    monkeypatch.setattr(soak, "kind_of", lambda _: Mock(unsupported_reason=lambda _: ""))
    monkeypatch.setattr(soak, "sample_resource_usage", lambda *_: {})
    monkeypatch.setattr(soak, "get_growth_limits", lambda _: {})
    error = None if has_effect else FaultNotEffectiveError("it still answers")
    monkeypatch.setattr(soak, "inject_on_nodes", MagicMock(side_effect=error))
    with nullcontext() if has_effect else pytest.raises(InconclusiveError, match="had an effect were 0"):
        soak.SoakKeywords(Mock()).soak_test_should_find_no_leak(timedelta(seconds=60), "1")
    assert soak.inject_on_nodes.call_count > soak.MIN_SAMPLES
