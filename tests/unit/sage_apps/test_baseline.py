"""One starved measurement of a service does not decide all later rows."""

from unittest.mock import MagicMock, Mock

import pytest

from sage_apps.services import survival as service
from sage_results.recording.verdict import InconclusiveError


def test_an_overloaded_baseline_is_measured_again(monkeypatch):
    monkeypatch.setattr(service.ServedApplication, "_measure_baseline", Mock(side_effect=["first", "second"]))
    monkeypatch.setattr(service, "describe_overload", lambda measurement, _: measurement)
    served = object.__new__(service.ServedApplication)
    served._request_mix, served._baselines_by_rate, served._deployment = Mock(), {}, MagicMock()
    for measurement in ("first", "second"):
        with pytest.raises(InconclusiveError, match=measurement):
            served._check_baseline([])
