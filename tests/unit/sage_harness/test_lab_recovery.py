"""A lab gets its own configuration back, however the runs on it end."""

from unittest.mock import Mock

import pytest

from sage_harness.labs import lab_recovery
from sage_harness.labs.lab_recovery import ConfigBackup, recover_lab
from sage_lab import LabError


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A lab whose ``stops`` lists the configuration at each stop of its cluster."""
    path = tmp_path / "config.yaml"
    path.write_text("own")
    lab = Mock(config_path=path, directory=tmp_path, slowdown=1, nodes=[], stops=[], inside=lambda work, **_: work())

    def stop(_):
        lab.stops.append(path.read_text())
        return "invalid" if lab.stops[-1] == "broken" else ""

    monkeypatch.setattr(lab_recovery, "_stop_cluster", stop)
    return lab


def start_run(lab, config):
    backup = ConfigBackup(lab.config_path)
    lab.config_path.write_text(config)
    return backup


@pytest.mark.parametrize("stops", [["lean"], ["broken", "own"]])
def test_an_abandoned_cluster_is_stopped_once_and_the_configuration_restored(lab, stops):
    start_run(lab, stops[0]).leave_to_next_run()
    recover_lab(lab)
    recover_lab(lab)
    assert (lab.stops, lab.config_path.read_text()) == (stops, "own")
    assert (lab.directory / lab_recovery.LEFT_CONFIG_FILE_NAME).read_text() == stops[0]


def test_runs_that_go_on_are_left_alone_and_the_last_one_restores(lab):
    first = start_run(lab, "first")
    recover_lab(lab)
    second = start_run(lab, "second")
    first.restore()
    second.restore()
    recover_lab(lab)
    assert (lab.stops, lab.config_path.read_text()) == ([], "own")


def test_a_failed_recovery_is_repeated(lab):
    start_run(lab, "lean").leave_to_next_run()
    lab.check_ready.side_effect = [LabError("head is paused", where="lab"), None]
    with pytest.raises(LabError):
        recover_lab(lab)
    recover_lab(lab)
    assert (lab.stops, lab.config_path.read_text()) == (["lean"], "own")
