"""The execution log on a node with little space."""

import os
from types import SimpleNamespace

import pytest

from sage_apps.workloads.on_node import executions


def test_a_short_write_to_every_directory_raises(tmp_path, monkeypatch):
    (tmp_path / "memory").mkdir()
    monkeypatch.setattr(executions, "LOG_DIRECTORIES", (tmp_path, tmp_path / "memory"))
    monkeypatch.setattr(executions, "os", SimpleNamespace(open=os.open, close=os.close, write=lambda *_: 1))
    with pytest.raises(OSError, match="memory/sage-work-run"):
        executions.write("run", "alive")
