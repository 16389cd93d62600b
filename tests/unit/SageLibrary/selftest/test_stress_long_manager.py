"""A manager in a process of its own: it does as it is told for as long as somebody tells it."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import psutil
import pytest

from SageLibrary.selftest.stress.long_manager import ClusterManagerSubprocess
from SageLibrary.selftest.stress.model import Action, Operation
from SageLibrary.selftest.stress.performer import OperationOutcome

CONFIGURE = Operation(Action.CONFIGURE, refresh_interval=7)


def test_a_long_manager_answers_until_it_is_gone(tmp_path: Path) -> None:
    config = tmp_path / "config.yaml"
    config.write_text("head: {host: head}\n")
    with ClusterManagerSubprocess(config) as manager:
        assert manager.run_operation(CONFIGURE) == OperationOutcome(True)
        assert "7" in config.read_text()
        assert [manager.run_operation(Operation(Action.ADD_TO_CONFIG, "w")).success for _ in range(2)] == [True, False]
        assert manager.pid not in {0, os.getpid()}
    assert not psutil.pid_exists(manager.pid)
    with ClusterManagerSubprocess(config) as manager:
        os.kill(manager.pid, signal.SIGKILL)
        with pytest.raises(AssertionError, match="exit status -9, did not answer to 'set"):
            manager.run_operation(CONFIGURE)
